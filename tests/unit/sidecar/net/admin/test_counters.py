"""Connections of clients are counted while they are open, and by why they ended."""

from tidegate.sidecar.net.admin.counters import Counters


def test_a_host_is_forgotten_with_its_last_connection():
    counters = Counters()
    for host in ("a", "a", "b", "c"):
        counters.client_opened(host)
    for host, cause in (("a", "drained"), ("b", "drained"), ("c", "malformed")):
        counters.client_closed(host, cause)
    assert (counters.client_connections, dict(counters.clients_by_host)) == (1, {"a": 1})
    assert counters.opened == {"client": 4}
    assert counters.closed == {("client", "drained"): 2, ("client", "malformed"): 1}
