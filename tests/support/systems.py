"""What differs between the systems on which the tests run."""

import socket
from typing import Final

import pytest

OTHER_HOST: Final = "127.0.0.2"


def _can_bind(host):
    with socket.socket() as probe:
        try:
            probe.bind((host, 0))
        except OSError:
            return False
    return True


needs_other_host = pytest.mark.skipif(
    not _can_bind(OTHER_HOST), reason=f"no second loopback address; on macOS: sudo ifconfig lo0 alias {OTHER_HOST}"
)
