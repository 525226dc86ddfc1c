"""Steps of a `Conversation` about writes and their uses."""

from dataclasses import replace
from typing import Any

from tests.unit.sidecar.core.conversation import PROBE_SETTINGS, Conversation, quorum, topics
from tests.unit.sidecar.core.routing.starts import ACLS, CREATE, at_rest
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.exchanges.connection import ClientConnection
from tidegate.sidecar.core.routing.settings import Barrier, GateSettings


def creates(talk, client, *, after_ms=0, **facts):
    """A client sends a request with these facts, and its broker responds after this time."""
    talk.request(client, CREATE)
    for name, value in facts.items():
        setattr(talk.last[-1].request, name, value)
    talk.wait(after_ms)
    return talk.respond(talk.last[-1])


def recorded(talk, kind):
    """Returns a list that gets the core's actions of this kind."""
    found, handle = [], talk.core.handle

    def record(event, now_ms):
        actions = handle(event, now_ms)
        found.extend(action for action in actions if isinstance(action, kind))
        return actions

    talk.core.handle = record
    return found


def heads(talk: Conversation, offset: int) -> None:
    """The first was requested before the last write, the second after it."""
    talk.head(quorum(offset))
    talk.settle()
    talk.head(quorum(offset))
    talk.settle()


PRODUCE, COMMIT = ApiKey.PRODUCE, ApiKey.OFFSET_COMMIT
ORDERS, OLD = topics("orders"), topics("old")


def resumed(outcome="proven", api="Produce"):
    return [f"release {api}: {outcome} (first use)", "resume"]


def configures(talk, client, name="orders"):
    return talk.write(client, CONFIGS, {"resources": [{"resource_type": 2, "resource_name": name}]}, {})


CONFIGS = ApiKey.INCREMENTAL_ALTER_CONFIGS
PROVEN = ["release CreateTopics: proven (write barrier)", "deliver"]
GIVEN_UP = ["release CreateTopics: given_up (write barrier)", "deliver"]


def conversation(
    barrier: Barrier = Barrier.VISIBLE, *, brokers: int = 2, stall_limit_ms: int | None = 100, held_requests: int = 100
) -> Conversation:
    """Brokers at offset 10, and a barrier."""
    settings = GateSettings(write_barrier=barrier, stall_limit_ms=stall_limit_ms, held_requests_max=held_requests)
    talk = Conversation(brokers=brokers, settings=settings)
    at_rest(talk, *range(1, brokers + 1))
    return talk


def patient(barrier=Barrier.EFFECTIVE, *, brokers=2, **settings):
    """The same where a probe may take minutes, so that time can pass without a broker counting as down."""
    probes = replace(PROBE_SETTINGS, timeout_ms=600_000)
    talk = Conversation(
        brokers=brokers, settings=GateSettings(write_barrier=barrier, **settings), probe_settings=probes
    )
    at_rest(talk, *range(1, brokers + 1))
    return talk


def wait_until(talk, now_ms):
    """Time passes until then."""
    assert now_ms >= talk.now_ms
    return talk.wait(now_ms - talk.now_ms)


def writes(talk: Conversation, client: ClientConnection, name: str = "orders") -> list[str]:
    """A client creates a topic, and its broker responds."""
    return talk.write(client, CREATE, {"topics": [{"name": name}]}, {"topics": [{"name": name}]})


def shows_topic(talk: Conversation, node_id: int) -> list[str]:
    """A broker that is asked for that topic shows it; broker 2 leads it."""
    return talk.answers(node_id, {"topics": [{"name": "orders", "partitions": [{"leader_id": 2}]}]})


def serves_topic(talk: Conversation, error_code: int = 0) -> list[str]:
    """Broker 2 responds to ListOffsets for it."""
    return talk.answers(2, {"topics": [{"name": "orders", "partitions": [{"error_code": error_code}]}]})


def written(talk: Conversation, *, at: int = 11) -> ClientConnection:
    """The same, and the head is known: the brokers have to reach this offset."""
    client = talk.client(1)
    assert writes(talk, client) == []
    assert talk.head(quorum(at)) == []
    return client


def grants(talk: Conversation, client: ClientConnection) -> list[str]:
    return talk.write(client, ACLS, {"creations": [{"resource_name": "orders"}]}, {"results": [{}]})


def reload(talk: Conversation, **changes: Any) -> None:
    talk.core.reconfigure(
        replace(talk.core.gate.purgatory.settings, **changes), sessions_max=100, session_idle_ms=60_000
    )


def cluster_at(*positions, barrier=Barrier.VISIBLE):
    talk = Conversation(brokers=max(len(positions), 2), settings=GateSettings(write_barrier=barrier))
    for node_id, position in enumerate(positions, start=1):
        talk.up(node_id, at=position)
    if any(positions):
        talk.all_refuse_head()
    return talk


def found(talk, node_id):
    """A broker answers all that it was asked, and shows the topic."""
    return [line for _ in range(asked(talk).count(node_id)) for line in shows_topic(talk, node_id)]


def asked(talk):
    return [question.node_id for question in talk.questions]
