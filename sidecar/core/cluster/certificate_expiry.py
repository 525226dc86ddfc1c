"""When to warn of the end of a broker's certificate, and when to look for a renewal. Times are seconds since 1970."""

from dataclasses import dataclass
from typing import Final

WARNING_S_MAX: Final = 7 * 86_400.0
WARNING_SHARE: Final = 0.1
"""A short-lived certificate is always near its end, and is normally renewed before this share of its life is left."""
HANDSHAKES: Final = 10
"""How often a renewal is looked for within the time of the warning, as far as the next two limits allow."""
PAUSE_S_MIN: Final = 5.0
PAUSE_S_MAX: Final = 600.0


@dataclass(frozen=True, slots=True, kw_only=True)
class Validity:
    """The time in which a certificate is valid."""

    begins_s: float
    ends_s: float

    @property
    def _warning_s(self) -> float:
        return min(WARNING_S_MAX, WARNING_SHARE * (self.ends_s - self.begins_s))

    def ends_soon(self, now_s: float) -> bool:
        """Returns whether the operator should be warned; also after the end."""
        return self.ends_s - now_s < self._warning_s

    def pause_s(self, now_s: float) -> float:
        """Returns the time until the next check. No pause is long, because the wall clock may jump."""
        left_s = self.ends_s - now_s
        pause_s = self._warning_s / HANDSHAKES if self.ends_soon(now_s) else left_s - self._warning_s
        if left_s >= 0:
            # New connections fail from the end on, and a handshake at that time reports the failure.
            pause_s = min(pause_s, left_s)
        return min(max(pause_s, PAUSE_S_MIN), PAUSE_S_MAX)
