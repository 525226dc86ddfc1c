"""Which writes a tentative head is known to include."""

import pytest

from tidegate.sidecar.core.cluster.tentative import TentativeHeads


@pytest.mark.parametrize(("sent", "forwarders"), [(15, [1]), (20, [1]), (21, [])])
def test_a_head_includes_only_the_writes_that_were_answered_before_it_was_asked_for(sent, forwarders):
    heads = TentativeHeads()
    heads.written(1, 10)
    heads.written(1, 20)
    heads.received(1, sent)
    assert list(heads.forwarders) == forwarders
