"""What became of the records of a client, and whether the sidecar's count is worse than chance explains. Pure."""

import itertools
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean
from typing import Final, Self, final

ATOMICITY: Final = ("aborted_read", "torn")
HARMS: Final = ("lost", "duplicated", "reordered", "failed", "unread", "memberships_lost", *ATOMICITY)
RATIO_MAX: Final = 1.5
RECORDS_BY_CHANCE: Final = 4.0
"""Those of two seconds: two clients do not notice a dead broker, or its return, at the same moment."""
_WITHOUT_MARGIN: Final = ("memberships_lost", *ATOMICITY)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Counts:
    """Of one client under one event.

    Attributes:
        sent: records handed to the library.
        lost: acknowledged, not aborted, and not in the log. With `acks=0`, a library acknowledges what it has written.
        duplicated: copies in the log beyond the first.
        reordered: records whose first copy comes directly after that of a later record.
        failed: not acknowledged: the library reported an error, or nothing.
        unread: acknowledged and in the log, but the group did not get them.
        memberships_lost: how often the member of the group had to join it again.
        aborted_read: in the log, although the application never asked to commit their transaction.
        torn: transactions of which the log has some records, but not all.
        pause_s: the longest wait for an acknowledgement.
        error: the first that the library reported for a record.
    """

    sent: int = 0
    lost: int = 0
    duplicated: int = 0
    reordered: int = 0
    failed: int = 0
    unread: int = 0
    memberships_lost: int = 0
    aborted_read: int = 0
    torn: int = 0
    pause_s: float = 0.0
    error: str = ""

    @classmethod
    def of(
        cls,
        *,
        sent: range,
        waited_s: Mapping[int, float],
        log: Sequence[int],
        consumed: Collection[int] | None = None,
        joins: int = 0,
        transactions: Collection[range] = (),
        aborted: Collection[int] = (),
        error: str = "",
    ) -> Self:
        """Returns the counts of a client.

        Args:
            sent: the numbers of the records that count.
            waited_s: for each acknowledged record, how long that took.
            log: the committed records of its topic, in order.
            consumed: what its group got; None without a group.
            joins: of that group, since the first record that counts.
            transactions: the records of each transaction, whatever its outcome.
            aborted: the records of the transactions that the client was told to abort.
            error: as the attribute.
        """
        copies = [number for number in log if number in sent]
        written = dict.fromkeys(copies)
        acknowledged = {number for number in waited_s if number in sent}
        return cls(
            sent=len(sent),
            lost=len(acknowledged.difference(written, aborted)),
            duplicated=len(copies) - len(written),
            reordered=sum(after < before for before, after in itertools.pairwise(written)),
            failed=len(sent) - len(acknowledged),
            unread=0 if consumed is None else len(acknowledged.intersection(written).difference(consumed)),
            memberships_lost=joins,
            aborted_read=len(written.keys() & aborted),
            torn=sum(0 < len(written.keys() & records) < len(records) for records in transactions),
            pause_s=max((waited_s[number] for number in acknowledged), default=0.0),
            error=error,
        )


def excesses(direct: Sequence[Counts], sidecar: Sequence[Counts], *, by_chance: Collection[str]) -> dict[str, str]:
    """Returns each harm of which the clients of the sidecar have more than chance explains, with both averages.

    Args:
        direct: equal clients without the sidecar.
        sidecar: the same through it.
        by_chance: the harms that may hit a direct client in one run and spare it in the next, often by hundreds of
            records. For these, each client of the sidecar must also be worse off than each direct one.
    """
    found = {}
    for harm in HARMS:
        without, through = ([getattr(each, harm) for each in route] for route in (direct, sidecar))
        limit = fmean(without) * RATIO_MAX
        if harm in by_chance:
            if min(through) <= max(without):
                continue
            limit += 0 if harm in _WITHOUT_MARGIN else RECORDS_BY_CHANCE
        if fmean(through) > limit:
            found[harm] = f"{harm.replace('_', ' ')} {fmean(without):.4g} → {fmean(through):.4g}"
    return found
