"""The driver's duties: all actions of an event are carried out before the next event is taken."""

import pytest

from tests.unit.sidecar.net.fakes import Harness
from tests.unit.sidecar.net.string_socket import whole
from tests.unit.sidecar.net.test_fast_path import strings
from tidegate.config.sidecar import Limits
from tidegate.sidecar.core.cluster.events import Address, ProbeClosed
from tidegate.sidecar.core.cluster.ids import NodeId, Seq
from tidegate.sidecar.core.exchanges.events import Tick


async def test_a_new_broker_in_a_response_keeps_event_order() -> None:
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
    driver, story = harness.driver, list[str]()
    harness.probed(1)
    harness.probed(2)

    def probe(node_id: NodeId, sent: Seq) -> None:
        story.append(f"probe {node_id}")
        driver.handle(ProbeClosed(node_id, "closed"))

    handle = driver.core.handle

    def noted(event: object, now_ms: float) -> object:
        story.append(type(event).__name__)
        return handle(event, now_ms)  # type: ignore[arg-type]  # only passes it on

    driver.core.handle = noted  # type: ignore[method-assign,assignment]  # notes what passes
    harness.broker_pool.probe = probe  # type: ignore[method-assign]  # ends at once
    driver.clock_ms += 1000
    driver.responses._assign_ports((Address(NodeId(9), "broker-9", 9092),))  # type: ignore[attr-defined]  # of `Responses`
    assert story == ["BrokersSeen", "probe 1", "probe 2", "ProbeClosed", "ProbeClosed"]
    driver.close()


async def test_an_exception_in_one_action_loses_no_other() -> None:
    with strings():
        harness = Harness(feed=whole, limits=Limits(), carries_state=False, expose_state=False)
    driver, probed = harness.driver, list[NodeId]()
    harness.probed(1)
    harness.probed(2)

    def probe(node_id: NodeId, sent: Seq) -> None:
        probed.append(node_id)
        if node_id == 1:
            raise RuntimeError("a bug")

    harness.broker_pool.probe = probe  # type: ignore[method-assign]  # fails for one
    driver.clock_ms += 1000
    with pytest.raises(RuntimeError):
        driver.handle(Tick())
    assert probed == [1]
    driver.handle(Tick())
    assert probed == [1, 2]
    driver.close()
