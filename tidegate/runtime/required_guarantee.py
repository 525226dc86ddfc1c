"""The guarantee that a probe or a command may require, and whether a reported guarantee is enough.

It knows guarantees only by their names at `/readyz`. A requirement changes nothing about how requests are handled.
"""

from collections.abc import Iterable
from typing import Final

from tidegate.runtime.printable import one_line

_MET_BY: Final = {"full": ("full",), "degraded": ("full", "degraded")}
REQUIRABLE: Final = tuple(_MET_BY)


class GuaranteeTooLow(RuntimeError):
    """The login gets less than the required guarantee; the message has the reasons."""


def parse_required(text: str) -> str:
    """Returns the name of a guarantee that can be required, in lower case.

    Raises:
        ValueError: the text is no such name.
    """
    if (name := str(text).lower()) not in REQUIRABLE:
        raise ValueError(f"require_guarantee must be {' or '.join(REQUIRABLE)}")
    return name


def is_enough(guarantee: object, required: str) -> bool:
    """Returns whether a reported guarantee is at least the required one; an unknown guarantee never is."""
    return guarantee in _MET_BY[required]


def shortfall(guarantee: object, required: str, reasons: Iterable[object] = ()) -> str:
    """Returns the line that says what is required, what there is instead, and why."""
    if is_enough(guarantee, required):
        line = f"guarantee {required} is required, but the sidecar is not ready"
    else:
        line = f"guarantee {required} is required, but it is {guarantee}"
    why = "; ".join(map(str, reasons))
    return one_line(f"{line}: {why}" if why else line)
