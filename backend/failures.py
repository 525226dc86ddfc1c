"""Explains the cause and remedy of errors that an operator can repair, such as a port in use or a damaged file."""

import errno

from tidegate.backend.net.controller.active_controller import StaleBrokerEpoch
from tidegate.backend.net.listener.listener import BindError
from tidegate.backend.raft.node import TruncationBelowHighWatermark
from tidegate.backend.storage.errors import LOST_DATA, DiskFailed, StorageError


def explain(error: BaseException) -> str | None:
    """Return a message that tells the operator what has caused `error`, and how to fix the problem. Return None if the
    error is unexpected, which means that it is a bug.
    """
    match error:
        case BindError():
            return f"{error}; free the port or change it in the configuration"
        case StorageError():
            return str(error)
        case TruncationBelowHighWatermark():
            return f"the leader lacks records that this node knows to be committed ({error}). {LOST_DATA}"
        case StaleBrokerEpoch():
            return f"{error}; give each node to only one process with the key `local`"
        case _:
            return None


def is_disk_fault(error: BaseException) -> bool:
    """Return whether `error` means that the disk is full or broken. Other errors of a directory, such as a missing
    permission, are mistakes in the setup.
    """
    return isinstance(error, DiskFailed) and error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EIO)
