"""Short connections of misbehaving clients: incomplete requests, resets, silence, other protocols.

Each function makes one connection to a port of the sidecar, and checks only that it ends. The order is drawn from a
seed.
"""

import random
import socket
import ssl
import struct
import threading
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final, final

from tests.support.address import Address

VISIT_S_MAX: Final = 2.0
BURST: Final = 20
API_VERSIONS: Final = struct.pack(">ihhih", 10, 18, 0, 1, -1)
"""A complete ApiVersions v0 request."""
TLS_HELLO: Final = bytes.fromhex("16030100c8010000c40303") + bytes(32)

Connect = Callable[[], socket.socket]
Act = Callable[[Connect, random.Random], None]


def come_and_go(connect: Connect, chance: random.Random) -> None:
    """Connects and disconnects."""
    connect().close()


def half_a_frame(connect: Connect, chance: random.Random) -> None:
    """Disconnects in the middle of a request."""
    with connect() as visitor:
        visitor.sendall(API_VERSIONS[: chance.randrange(1, len(API_VERSIONS))])


def ask_and_reset(connect: Connect, chance: random.Random) -> None:
    """Sends a request, and resets the connection without reading the response."""
    with connect() as visitor:
        visitor.sendall(API_VERSIONS * chance.randrange(1, 5))
        visitor.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def ask_and_read(connect: Connect, chance: random.Random) -> None:
    """Sends a request and reads the response."""
    with connect() as visitor:
        visitor.sendall(API_VERSIONS)
        visitor.recv(4)


def stay_silent(connect: Connect, chance: random.Random) -> None:
    """Connects and sends nothing for a while."""
    with connect() as visitor:
        visitor.settimeout(chance.uniform(0, VISIT_S_MAX))
        visitor.recv(1)


def speak_tls(connect: Connect, chance: random.Random) -> None:
    """Starts a TLS handshake, and does not finish it."""
    with connect() as visitor:
        visitor.sendall(TLS_HELLO)
        visitor.recv(64)


def speak_http(connect: Connect, chance: random.Random) -> None:
    """Sends an HTTP request."""
    with connect() as visitor:
        visitor.sendall(b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n")
        visitor.recv(64)


def burst(connect: Connect, chance: random.Random) -> None:
    """Connects many times at once."""
    visitors = [connect() for _ in range(BURST)]
    for visitor in visitors:
        visitor.close()


ACTS: Final[Sequence[Act]] = (
    come_and_go,
    half_a_frame,
    ask_and_reset,
    ask_and_read,
    stay_silent,
    speak_tls,
    speak_http,
    burst,
)


@final
class Churn:
    """Makes one connection after the other until `stop`.

    Attributes:
        visits: the number of connections of each kind.
    """

    def __init__(
        self, addresses: Sequence[Address], seed: int, tls: ssl.SSLContext | None, pause_s: float = 0.02
    ) -> None:
        """Starts. With `tls`, every other visitor completes a handshake before it misbehaves."""
        self._tls = tls
        self.visits = {act.__name__: 0 for act in ACTS}
        self._addresses = addresses
        self._chance = random.Random(seed)
        self._pause_s = pause_s
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name="churn")
        self._thread.start()

    def stop(self) -> None:
        """Returns when the last connection has ended."""
        self._over.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._over.wait(self._pause_s):
            act = self._chance.choice(ACTS)
            address, tls = self._chance.choice(self._addresses), self._chance.choice((None, self._tls))
            try:
                act(partial(_connect, address, tls), self._chance)
            except OSError:
                # Refusals, timeouts and resets are expected.
                continue
            finally:
                self.visits[act.__name__] += 1


def _connect(address: Address, tls: ssl.SSLContext | None) -> socket.socket:
    plain = socket.create_connection((address.host, address.port), timeout=VISIT_S_MAX)
    return plain if tls is None else tls.wrap_socket(plain, server_hostname=address.host)
