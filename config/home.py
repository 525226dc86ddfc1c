"""Replaces `~` at the start of a path with the home folder, as a shell does.

This applies to Tidegate's YAML and to its command-line options. It does not apply to a client's properties, because
Kafka's clients treat `~` as an ordinary folder name.
"""

from __future__ import annotations

import os
import re
from typing import Final

_FROM_WILDCARD: Final = re.compile(r"/[^/]*[*?\[].*")
"""Matches the end of a pattern such as `~/tls/ca*.crt`, from the first name with a wildcard."""


def expand_home(path: str) -> str:
    """Return `path` with the home folder in place of `~`, if the path is `~` or begins with `~/`.

    Raises:
        ValueError: the user has no home folder, or the path also exists in a folder named `~`. A backend's data might
            be in that folder, and the backend must not start an empty cluster in the home folder instead.
    """
    if path.partition("/")[0] != "~":
        return path
    if os.path.lexists(_FROM_WILDCARD.sub("", path)):
        raise ValueError(
            "may mean the home folder, or the folder named `~` in the working directory; rename that folder "
            "(`mv ./~ NAME`), and correct the path if you mean that folder"
        )
    if (expanded := os.path.expanduser(path)) == path:
        raise ValueError("begins with `~`, but this user has no home folder; write the path out")
    return expanded
