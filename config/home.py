"""Replaces `~` at the start of a path by the home folder, as a shell does.

This is for Tidegate's YAML and the options of its commands. A client's properties do not pass through here, because
Kafka's clients take `~` as the name of a folder.
"""

from __future__ import annotations

import os
from pathlib import Path

from tidegate.config.faults import ConfigError
from tidegate.config.file_patterns import matching_files


def starts_at_home(path: str) -> bool:
    """Whether the path is `~`, or begins with `~/`."""
    return path.partition("/")[0] == "~"


def expand_home(path: str) -> tuple[str, str | None]:
    """Return the path to use, and a warning if its `~` stays the name of a folder.

    Earlier releases took `~` as a name, so a backend's data may be in such a folder. A path that exists as it is
    written therefore keeps that meaning.
    """
    if not starts_at_home(path):
        return path, None
    if _exists_as_written(path):
        return path, (
            "exists in a folder named `~` in the working directory, which is used instead of the home folder; "
            "rename that folder (`mv ./~ NAME`), and correct the path"
        )
    expanded = os.path.expanduser(path)
    if expanded == path:
        return path, "is taken as a folder named `~`, because this user has no home folder; write the path out"
    return expanded, None


def _exists_as_written(path: str) -> bool:
    try:
        return any(os.path.lexists(str(file)) for file in matching_files(Path(path), "path"))
    except ConfigError:
        return False
