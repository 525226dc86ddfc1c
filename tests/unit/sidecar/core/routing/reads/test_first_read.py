"""The first read of a connection needs a probe of its own broker, and no other probe while that broker is prompt."""

from tests.unit.sidecar.core.cluster.probes.running import Running
from tidegate.codec.api_keys import ApiKey


def after_one_read():
    core = Running()
    core.read(core.client(1))
    core.run(10)
    return core


def test_probes_own_broker_only():
    core = after_one_read()
    before = len(core.sent)
    for _ in range(5):
        assert core.read(core.client(1)) <= 3
        core.run(10)
    assert [node_id for _, node_id in core.sent[before:]] == [1] * 5


def test_searches_once_own_broker_is_slow():
    core = after_one_read()
    core.late_ms[1] = None
    core.request(core.client(1), ApiKey.METADATA)
    assert set(core.run(14)) == {2, 3}


def test_searches_at_once_if_own_broker_is_behind():
    core = Running()
    core.late_ms[1] = 5000
    core.run(60_000)
    core.read(core.client(2))
    core.run(10)
    core.request(core.client(1), ApiKey.METADATA)
    assert set(core.run(3)) >= {1, 2, 3}
