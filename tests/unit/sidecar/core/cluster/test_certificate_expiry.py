"""The time of the warning, and of the handshakes that look for a renewal."""

import pytest

from tidegate.sidecar.core.cluster.certificate_expiry import Validity

DAY_S = 86_400


@pytest.mark.parametrize(("lifetime_s", "warning_s"), [(365 * DAY_S, 7 * DAY_S), (30 * DAY_S, 3 * DAY_S), (3600, 360)])
def test_warning_begins(lifetime_s, warning_s):
    validity = Validity(begins_s=-lifetime_s, ends_s=0)
    assert not validity.ends_soon(-warning_s - 1)
    assert validity.ends_soon(-warning_s + 1)
    assert validity.ends_soon(DAY_S)


@pytest.mark.parametrize(("left_s", "pause_s"), [(3000, 600), (400, 40), (360, 5), (300, 36), (20, 20), (-100, 36)])
def test_pause(left_s, pause_s):
    assert Validity(begins_s=-3600, ends_s=0).pause_s(-left_s) == pytest.approx(pause_s)
