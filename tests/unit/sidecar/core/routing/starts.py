"""Settings, requests and first steps of a `Conversation` about routing."""

from tests.unit.sidecar.core.conversation import Conversation, quorum
from tidegate.codec.api_keys import ApiKey
from tidegate.config.sidecar import SidecarConfig


def config_of(**consistency):
    return SidecarConfig.model_validate({"cluster": {"bootstrap_servers": "k:9092"}, "consistency": consistency})


METADATA, CREATE, ACLS = ApiKey.METADATA, ApiKey.CREATE_TOPICS, ApiKey.CREATE_ACLS


def at_rest(talk: Conversation, *node_ids: int, at: int = 10) -> None:
    """Brokers are up and caught up, and the session of the service has one number and no promise."""
    talk.up(*node_ids, at=at)
    client = talk.client(node_ids[0])
    talk.request(client, METADATA)
    talk.head(quorum(at))
    talk.probe_soon(*node_ids[1:])
    talk.shows(node_ids[0], at)
    talk.respond(talk.last[-1])
    talk.close(client)
    for node_id in node_ids:
        talk.shows(node_id, at)
    talk.no_channels()
    talk.last.clear()
