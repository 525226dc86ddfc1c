"""Tells systemd that a service of `Type=notify` has started (sd_notify(3)); does nothing elsewhere."""

import contextlib
import os
import socket
from typing import Final

START_TIMEOUT_S: Final = 10.0
"""How long units that are ordered after the sidecar wait for Kafka: without a sidecar, they would start as well."""


def notify_started(status: str) -> None:
    """Reports the start, with one line for `systemctl status`."""
    if address := os.environ.get("NOTIFY_SOCKET"):
        # Containers inherit the variable without the socket.
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notify:
            notify.settimeout(1)
            notify.sendto(f"READY=1\nSTATUS={status}".encode(), f"\0{address[1:]}" if address[0] == "@" else address)
