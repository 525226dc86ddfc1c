"""Tells a broker's current requests from late copies of requests that the broker has given up. Pure.

A broker that gets no response closes the connection, and repeats its request. The first copy may still be on its way,
and arrive after the repetition was acknowledged. A late DeleteTopics would delete the topic that was created again, a
late registration would replace the broker's next process, and a late heartbeat would unfence a broker that has stopped.

So each of these requests names its `Attempt`, which `Attempts` issues in the broker. In the active controller,
`LateCopies` recognises a request that is older than what the controller has already seen:

    the repetition went to a later leader      the copy names another leader epoch
    the repetition went to the same leader     the copy has a lower generation
    the broker has been restarted              the copy has a registration offset below the new broker epoch

A refused request has changed nothing. If the broker still waits for the response, it repeats the request with a new
attempt. Nothing is stored, because a controller refuses all attempts from before its own epoch.
"""

import struct
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, final

from tidegate.codec import CodecError

ATTEMPT_TAG: Final = 10_000
"""The tagged field of the request header; far above the tags that Kafka assigns."""
_FIELDS: Final = struct.Struct(">iqq")


@final
class SequenceNumber(NamedTuple):
    """Orders the attempts of a broker id, across its processes. Concurrent requests share one value.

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
    """One transmission of a request, which only the leader of `leader_epoch` may process."""

    leader_epoch: int
    sequence: SequenceNumber


@final
class Attempts:
    """Issues the attempts of one broker process."""

    def __init__(self) -> None:
        self._sequence = _FIRST

    def begin(self, leader_epoch: int) -> Attempt:
        """The attempt of a request that is sent now."""
        return Attempt(leader_epoch=leader_epoch, sequence=self._sequence)

    def give_up(self, attempt: Attempt) -> None:
        """Let all further attempts supersede this attempt."""
        registration_offset, generation = attempt.sequence
        self._sequence = max(self._sequence, SequenceNumber(registration_offset, generation + 1))

    def advance_to(self, registration_offset: int) -> None:
        """Let all further attempts supersede the attempts with a lower registration offset."""
        self._sequence = max(self._sequence, SequenceNumber(registration_offset, 0))


@final
class LateCopies:
    """The latest attempt that the controller has seen of each broker, in one leader epoch."""

    def __init__(self, leader_epoch: int) -> None:
        self._leader_epoch = leader_epoch
        self._latest: dict[int, SequenceNumber] = {}

    def admit(self, broker_id: int, attempt: Attempt | None, highest_offset: int) -> bool:
        """Record an attempt unless it is late; returns whether its request may be processed.

        Args:
            broker_id: The sender.
            attempt: None for Kafka's tools, brokers of this process, and brokers of 0.9.0 or older.
            highest_offset: The end of the log. An offset beyond the end is from another log, and recording that offset
                would lock out the broker's next process.
        """
        if attempt is None:
            return True
        if attempt.leader_epoch != self._leader_epoch or attempt.sequence.registration_offset > highest_offset:
            return False
        if attempt.sequence < self._latest.get(broker_id, _FIRST):
            return False
        self._latest[broker_id] = attempt.sequence
        return True

    def record_registration(self, broker_id: int, broker_epoch: int) -> None:
        """Make all attempts from before a new registration late."""
        self._latest[broker_id] = SequenceNumber(broker_epoch, 0)


def attempt_tags(attempt: Attempt) -> dict[int, bytes]:
    """The tagged fields of a request header that names the attempt."""
    return {ATTEMPT_TAG: _FIELDS.pack(attempt.leader_epoch, *attempt.sequence)}


def read_attempt(tags: Mapping[int, bytes]) -> Attempt | None:
    """The attempt in the tagged fields of a request header, if any. Ignores fields that a later release may append.

    Raises:
        CodecError: The field is too short.
    """
    content = tags.get(ATTEMPT_TAG)
    if content is None:
        return None
    if len(content) < _FIELDS.size:
        raise CodecError(0, "request_header.attempt", f"{_FIELDS.size} bytes wanted, {len(content)} there")
    leader_epoch, registration_offset, generation = _FIELDS.unpack_from(content)
    return Attempt(leader_epoch=leader_epoch, sequence=SequenceNumber(registration_offset, generation))
