"""Which node ids are shown to people."""

from tidegate.sidecar.core.cluster.ids import without_stand_ins


def test_bootstrap_servers_are_named_only_for_want_of_brokers():
    assert without_stand_ins([-3, -2, 0, 1]) == [0, 1]
    assert without_stand_ins([-3, -2]) == [-3, -2]
