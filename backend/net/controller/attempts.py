"""Lets the controller refuse a broker's request that arrives after the broker has abandoned or repeated it. Each
transmission of a request is called an attempt (`Attempt`). An attempt is late if a newer attempt has replaced it.

A broker that gets no response closes the connection, and repeats its request. The first copy may still be on its way,
and arrive after the repetition was acknowledged. A late DeleteTopics would delete the topic that was created again, a
late registration would replace the broker's next process, and a late heartbeat would unfence a broker that has stopped.

So each of these requests carries its `Attempt`, which `Attempts` issues in the broker. In the active controller,
`LateCopies` recognises a request that is older than what the controller has already seen:

    the repetition went to a later leader      the copy has another leader epoch
    the repetition went to the same leader     the copy has a lower generation
    the broker has been restarted              the copy has a registration offset below the new broker epoch

A new generation must not stop the broker's other requests: a large write on a slow link would never arrive between two
timeouts of other clients. So an attempt also lists the attempts of earlier generations that the broker still awaits.

A refused request has changed nothing. If the broker still waits for the response, it repeats the request with a new
attempt. Nothing is stored, because a controller refuses all attempts from before its own epoch.

On the wire, Envelope (a forwarded write), BrokerRegistration and BrokerHeartbeat carry their attempt in the request
header, as the tagged field `ATTEMPT_TAG`:

    leader_epoch          int32    the epoch of the leader that the request is sent to
    registration_offset   int64    the broker epoch; while the broker registers, the last committed offset that it knows
    generation            int64    rises whenever the broker gives a request up, and starts at 0 with each new offset
    id                    int64    unique among the attempts of the broker's process
    awaited               a uint8 count, and as many int64: the ids of at most `AWAITED_MAX` attempts from earlier
                          generations that the broker has not given up

The controller responds with NOT_CONTROLLER if the epoch is not its own, or if it has seen a higher pair of offset and
generation from that broker id. A new registration counts as the pair of its broker epoch and 0. A request is still
processed if the attempt with the highest pair has the same offset, and lists the request as awaited.

What a late copy can still do:

    a forwarded write       nothing after its repetition, or after any later write or heartbeat of that broker
    a registration          nothing after its repetition, or after the registration of another process
    a heartbeat             nothing after a later attempt, such as the heartbeat that announces a shutdown. The last
                            heartbeat of a crashed broker can unfence that broker for one more session
    a shutdown heartbeat    fences the broker that has stopped, but never the broker's next process
    a quorum's request      nothing in a later epoch. Within its epoch, the quorum tolerates delays and duplicates
                            (tests/simulation/quorum/README.md)

A write that a tool sends straight to a controller lacks the field, so a late copy of that write is not refused.

This module does no I/O.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import count
from typing import Final, NamedTuple, final

from tidegate.codec import CodecError

ATTEMPT_TAG: Final = 10_000
"""The tagged field of the request header; far above the tags that Kafka assigns."""
AWAITED_MAX: Final = 64
"""The maximum length of `Attempt.awaited`, which equals the maximum number of a broker's connections to a controller.

The controller refuses older requests that do not fit into the list, and the broker repeats them.
"""
_FIELDS: Final = struct.Struct(">iqqqB")
_ID: Final = struct.Struct(">q")


@final
class SequenceNumber(NamedTuple):
    """A pair of numbers that orders the attempts of one broker, even across restarts of that broker. A higher pair
    means a newer attempt. Concurrent attempts can have the same pair.

    Attributes:
        registration_offset: The broker epoch, or the last committed offset known to a broker that registers.
        generation: Rises whenever the broker gives a request up.
    """

    registration_offset: int
    generation: int


_FIRST: Final = SequenceNumber(-1, 0)


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """One transmission of a broker's request. Only the controller that leads in `leader_epoch` is allowed to process
    it.

    Attributes:
        id: Unique within the broker's process.
        awaited: The ids of attempts from earlier generations that the broker has not given up.
    """

    leader_epoch: int
    sequence: SequenceNumber
    id: int
    awaited: tuple[int, ...]


@final
class Attempts:
    """Creates the `Attempt` for each request that one broker process sends to the controller."""

    def __init__(self) -> None:
        self._sequence = _FIRST
        self._ids = count()
        self._in_flight: set[int] = set()
        self._awaited: list[int] = []

    def begin(self, leader_epoch: int) -> Attempt:
        """Return a new `Attempt` for a request that is about to be sent. The caller must later pass the attempt to
        `finish` or `give_up`.
        """
        attempt = Attempt(
            leader_epoch=leader_epoch, sequence=self._sequence, id=next(self._ids), awaited=tuple(self._awaited)
        )
        self._in_flight.add(attempt.id)
        return attempt

    def finish(self, attempt: Attempt) -> None:
        """Stop tracking `attempt`, because the controller has responded to it."""
        self._in_flight.discard(attempt.id)
        if attempt.id in self._awaited:
            self._awaited.remove(attempt.id)

    def give_up(self, attempt: Attempt) -> None:
        """Record that the broker no longer waits for the response to `attempt`. The controller will refuse `attempt` if
        a newer attempt of this broker reaches the controller first.
        """
        self._in_flight.discard(attempt.id)
        if attempt.sequence == self._sequence or attempt.id in self._awaited:
            self._sequence = self._sequence._replace(generation=self._sequence.generation + 1)
            self._awaited = sorted(self._in_flight)[:AWAITED_MAX]

    def advance_to(self, registration_offset: int) -> None:
        """Store `registration_offset` for use in all future attempts, unless the stored offset is already as high. From
        this offset, the controller can tell whether an attempt was sent before the broker's latest registration.

        The offset is the broker epoch. While the broker is still registering, it is the last committed offset that the
        broker knows.

        The controller then refuses attempts that have a lower offset.
        """
        if registration_offset > self._sequence.registration_offset:
            self._sequence = SequenceNumber(registration_offset, 0)
            self._in_flight.clear()
            self._awaited.clear()


@final
class LateCopies:
    """Lets the active controller detect late attempts, by remembering the newest attempt of each broker. Each leader
    epoch has its own instance.
    """

    def __init__(self, leader_epoch: int) -> None:
        self._leader_epoch = leader_epoch
        self._latest: dict[int, tuple[SequenceNumber, tuple[int, ...]]] = {}

    def admit(self, broker_id: int, attempt: Attempt | None, highest_offset: int) -> bool:
        """Return whether the controller is allowed to process the request that carries `attempt`. If `attempt` is the
        broker's newest attempt so far, also remember it.

        Args:
            broker_id: The sender.
            attempt: None for Kafka's tools, and for brokers of this process.
            highest_offset: The end of the log. An offset beyond the end is from another log, and recording that offset
                would lock out the broker's next process.
        """
        if attempt is None:
            return True
        if attempt.leader_epoch != self._leader_epoch or attempt.sequence.registration_offset > highest_offset:
            return False
        latest, awaited = self._latest.get(broker_id, (_FIRST, ()))
        if attempt.sequence < latest:
            # Each process of a broker numbers its attempts from 0. An attempt with a lower registration offset may be
            # from the former process, so its id says nothing about what the current process awaits.
            return attempt.sequence.registration_offset == latest.registration_offset and attempt.id in awaited
        self._latest[broker_id] = (attempt.sequence, attempt.awaited)
        return True

    def record_registration(self, broker_id: int, broker_epoch: int) -> None:
        """Record a broker's new registration, so that `admit` refuses all attempts from before the registration."""
        self._latest[broker_id] = (SequenceNumber(broker_epoch, 0), ())


def attempt_tags(attempt: Attempt) -> dict[int, bytes]:
    """Encode an attempt as the tagged fields of a request header."""
    fields = _FIELDS.pack(attempt.leader_epoch, *attempt.sequence, attempt.id, len(attempt.awaited))
    return {ATTEMPT_TAG: fields + b"".join(map(_ID.pack, attempt.awaited))}


def read_attempt(tags: Mapping[int, bytes]) -> Attempt | None:
    """Decode the `Attempt` from the tagged fields of a request header. Return None if the header has no attempt.

    Extra bytes at the end are ignored, so that a later release can append fields.

    Raises:
        CodecError: The field is too short.
    """
    content = tags.get(ATTEMPT_TAG)
    if content is None:
        return None
    try:
        leader_epoch, registration_offset, generation, attempt_id, awaited_count = _FIELDS.unpack_from(content)
        awaited = struct.unpack_from(f">{awaited_count}q", content, _FIELDS.size)
    except struct.error:
        raise CodecError(0, "request_header.attempt", f"{len(content)} bytes are too few") from None
    sequence = SequenceNumber(registration_offset, generation)
    return Attempt(leader_epoch=leader_epoch, sequence=sequence, id=attempt_id, awaited=awaited)
