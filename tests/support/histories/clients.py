"""Real clients that read, write and use registers at random, each in its own thread, and record what they saw."""

import contextlib
import gc
import itertools
import math
import random
import threading
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from types import TracebackType
from typing import Final, Self

from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient

from tests.support.histories.judge import ABSENT, Operation, Use
from tests.support.histories.registers import KINDS, TIMEOUT_S, Register, login
from tests.support.sidecar_admin import SidecarAdmin

WRITES: Final = 0.03
"""The share of writes in all requests."""
REGISTERS: Final = 12
"""Of each kind, that one client writes."""
USED_REGISTERS: Final = 2
"""The same for a client that uses its changes. It begins by writing them all, which takes a second for each."""
PAUSE_S: Final = 0.05
"""After an error, so that a broker that refuses connections does not cause a busy loop."""
WORK_S: Final = 0.3
"""Between two pauses of all clients, if there are any."""
SETTINGS: Final = {"socket.timeout.ms": int(TIMEOUT_S * 1000), "log_level": 0, **login("alice")}


@dataclass(frozen=True, slots=True, kw_only=True)
class Group:
    """Clients that share a session.

    Attributes:
        name: of the session.
        servers: `bootstrap.servers`, of SASL listeners.
        clients: their number.
        uses_changes: they use each of their changes as soon as it is acknowledged.
        sidecar: the admin listener of their sidecar, if its barrier promises that these uses work.
    """

    name: str
    servers: str
    clients: int
    uses_changes: bool = False
    sidecar: SidecarAdmin | None = None


class Board:
    """The names of the registers that exist now, for all clients."""

    def __init__(self) -> None:
        self._names: dict[type[Register], set[str]] = {kind: set() for kind in KINDS}

    def add(self, register: Register) -> None:
        """The register is about to get its first value."""
        self._names[type(register)].add(register.name)

    def remove(self, register: Register) -> None:
        """Nobody shall read the register any longer."""
        self._names[type(register)].discard(register.name)

    def names(self, kind: type[Register]) -> Sequence[str]:
        """Returns the registers to read."""
        return list(self._names[kind])


class Pauses:
    """The times at which all clients pause together, so that their sidecars are idle.

    Args:
        longest_s: each is at least a quarter of this; 0: there are none.
    """

    def __init__(self, longest_s: float, seed: int) -> None:
        self._longest_s = longest_s
        self._rng = random.Random(f"{seed} pauses")
        self._ends_s = time.monotonic()
        self._lock = threading.Lock()

    def left_s(self) -> float:
        """Returns how long the present pause lasts; 0 or less while the clients work."""
        with self._lock:
            now_s = time.monotonic()
            if now_s > self._ends_s + WORK_S:
                self._ends_s = now_s + self._rng.uniform(self._longest_s / 4, self._longest_s)
            return self._ends_s - now_s


class Client:
    """One client and its records.

    Attributes:
        history: its reads, and all its writes.
        uses: of its writes, as far as brokers answered.
        requests: for reads; each response has the values of all registers of a kind.
        errors: requests for reads that failed, which are not in the history.
    """

    def __init__(self, name: str, group: Group, board: Board, pauses: Pauses, seed: int) -> None:
        self.history: list[Operation] = []
        self.uses: list[Use] = []
        self.requests = self.errors = 0
        self._name = name
        self._group = group
        self._settings = {"bootstrap.servers": group.servers, **SETTINGS}
        self._board = board
        self._pauses = pauses
        self._numbers = itertools.count()
        self._rng = random.Random(f"{seed} {name}")
        registers = USED_REGISTERS if group.uses_changes else REGISTERS
        self._own = [(self._new(kind), ABSENT) for _ in range(registers) for kind in KINDS]
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._run, name=name)
        self._thread.start()

    def stop(self) -> None:
        """Lets the present operation end; `join` waits for that."""
        self._over.set()

    def join(self) -> None:
        """Returns when it is done."""
        self._thread.join()

    def _run(self) -> None:
        admin = AdminClient(self._settings)
        slots = range(len(self._own))
        first = iter(slots)
        while not self._over.is_set():
            slot = next(first, None)
            if slot is None:
                has_paused = (left_s := self._pauses.left_s()) > 0 and not self._over.wait(left_s)
                # The first request after a pause is the one that meets an idle sidecar.
                slot = self._rng.choice(slots) if self._rng.random() < (0.5 if has_paused else WRITES) else None
            if not (self._read(admin) if slot is None else self._write(admin, slot)):
                self._over.wait(PAUSE_S)

    def _new(self, kind: type[Register]) -> Register:
        return kind(f"{self._name}-{kind.kind}-{next(self._numbers)}")

    def _read(self, admin: AdminClient) -> bool:
        kind = self._rng.choice(KINDS)
        names = self._board.names(kind)
        names = self._rng.sample(names, min(kind.read_max, len(names)))
        if not names:
            return False
        called_s = time.monotonic()
        try:
            values = kind.read(admin, names)
        except (KafkaException, TimeoutError):
            self.errors += 1
            return False
        returned_s = time.monotonic()
        self.requests += 1
        for name in names:
            self._record(name, values.get(name, ABSENT), called_s, returned_s, is_write=False)
        return True

    def _write(self, admin: AdminClient, slot: int) -> bool:
        register, before = self._own[slot]
        value = register.next_value(before, self._rng)
        self._board.add(register)
        called_s = time.monotonic()
        try:
            register.write(admin, before, value)
        except (KafkaException, TimeoutError):
            # Whether and when it takes effect is unknown, so no other write may follow.
            self._record(register.name, value, called_s, math.inf, is_write=True)
            self._board.remove(register)
            self._own[slot] = self._new(type(register)), ABSENT
            return False
        self._record(register.name, value, called_s, time.monotonic(), is_write=True)
        self._own[slot] = register, value
        if self._group.uses_changes:
            with contextlib.suppress(KafkaException, TimeoutError):
                has_worked = register.use(self._settings, value)
                self.uses.append(Use(write=self.history[-1], has_worked=has_worked, returned_s=time.monotonic()))
        return True

    def _record(self, register: str, value: int, called_s: float, returned_s: float, *, is_write: bool) -> None:
        self.history.append(
            Operation(
                session=self._group.name,
                register=register,
                is_write=is_write,
                value=value,
                called_s=called_s,
                returned_s=returned_s,
            )
        )


class Clients:
    """Running clients of several groups; the end of its block stops them."""

    def __init__(self, groups: Sequence[Group], prefix: str, seed: int, pause_s: float = 0.0) -> None:
        """Starts them.

        Args:
            groups: of clients, which all use the same registers.
            prefix: of the names of all registers.
            seed: of all random choices.
            pause_s: the longest of the `Pauses`.
        """
        self.board, pauses = Board(), Pauses(pause_s, seed)
        self.by_group: Mapping[str, Sequence[Client]] = {
            group.name: [
                Client(f"{prefix}-{group.name}-{number}", group, self.board, pauses, seed)
                for number in range(group.clients)
            ]
            for group in groups
        }

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        clients = [client for group in self.by_group.values() for client in group]
        for client in clients:
            client.stop()
        for client in clients:
            client.join()
        # The exception of a call may reference a client, whose connections would stay open.
        gc.collect()
