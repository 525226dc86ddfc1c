"""The start of a `Conversation` with brokers that implement ConsistencyState."""

from tests.unit.sidecar.core.conversation import CLUSTER, Conversation, quorum
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import ConsistencyState
from tidegate.sidecar.core.routing.settings import GateSettings

METADATA, CREATE, ACLS = ApiKey.METADATA, ApiKey.CREATE_TOPICS, ApiKey.CREATE_ACLS
FLEXIBLE = 12


def resting(brokers: int = 2, settings: GateSettings | None = None) -> Conversation:
    """Brokers that carry states, at 10, and a session that requires just that."""
    talk = Conversation(brokers=brokers, carries_state=True, settings=settings)
    talk.up(*range(1, brokers + 1), at=10)
    client = talk.client(1)
    talk.request(client, METADATA, api_version=FLEXIBLE)
    talk.head(quorum(10))
    talk.shows(1, 10)
    talk.respond(talk.last[-1], token=10)
    talk.close(client)
    for node_id in range(1, brokers + 1):
        talk.shows(node_id, 10)
    talk.no_channels()
    talk.last.clear()
    return talk


def token(offset: int, cluster_id: str | None = CLUSTER) -> ConsistencyState:
    return ConsistencyState(cluster_id=cluster_id, consistency_token=offset)
