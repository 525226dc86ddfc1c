"""Which of the brokers in a response the sidecar may connect to."""

import pytest

from tidegate.sidecar.core.cluster.events import Address
from tidegate.sidecar.core.messages.responses import addresses_of

LIVE = {"node_id": 0, "host": "a", "port": 1, "rack": "r"}


@pytest.mark.parametrize("unusable", [{"node_id": -1}, {"port": -1}, {"port": 0}, {"is_fenced": True}], ids=str)
def test_a_broker_without_id_or_port_or_a_fenced_one_has_no_address(unusable):
    assert addresses_of([LIVE, LIVE | {"node_id": 2} | unusable]) == (Address(0, "a", 1, "r"),)
