"""With this folder on PYTHONPATH, Python on Linux lacks what macOS lacks, and Tidegate takes it for macOS.

The kernel remains Linux: this finds missing names and files, not calls that behave differently.
"""

import fcntl
import importlib
import os
import re
import select
import socket
import sys


class Platform(str):
    """Is "darwin" to Tidegate only: libraries would look for modules that exist only there."""

    __hash__ = str.__hash__

    def __eq__(self, other):
        is_ours = sys._getframe(1).f_globals.get("__name__", "").startswith("tidegate.")
        return other == ("darwin" if is_ours else "linux")


def hide_files(event, arguments):
    if event in ("open", "os.listdir", "os.scandir") and re.match("/(proc|dev/shm)", str(arguments[0])):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])


if sys.platform == "linux":
    socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
    fcntl.F_FULLFSYNC = 51
    for module, names in {
        socket: "TCP_KEEPIDLE TCP_CORK TCP_INFO TCP_QUICKACK TCP_USER_TIMEOUT MSG_MORE SOCK_NONBLOCK SO_PEERCRED",
        select: "POLLRDHUP epoll",
        os: "O_TMPFILE eventfd fdatasync memfd_create pidfd_open pipe2 posix_fallocate sched_getaffinity splice",
    }.items():
        for name in names.split():
            vars(module).pop(name, None)
    importlib.import_module("uvloop")  # It takes no subclass of str.
    sys.platform = Platform(sys.platform)
    sys.addaudithook(hide_files)
