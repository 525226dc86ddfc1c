"""Invariants of Metadata requests that may create topics while a client deletes a topic.

As in `tests.simulation.invariants`, each function is one, and its name is that of the `Violation`. A simulation is
shorter than the time for which a deleted topic stays related to later deletions. So the only unrelated topics here are
those that no client ever deletes.
"""

from tests.simulation.requests import READS, RESET, note_of
from tests.simulation.trace import Violation
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.sidecar.core.routing.writes.open_deletions import HeldRecreation

HEAD_START_MS = 100
_DELETED_NOTHING = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.POLICY_VIOLATION)


class Undeleted:
    """The topics whose latest DeleteTopics through one sidecar has deleted nothing, and that no client has asked to
    create since.
    """

    def __init__(self):
        self._names = set()

    def record_request(self, note):
        if _changes(note, ApiKey.DELETE_TOPICS):
            note.is_retry = self._names.issuperset(note.planned.change.names)
        elif _changes(note, ApiKey.CREATE_TOPICS):
            self._names.difference_update(note.planned.change.names)

    def record_response(self, note):
        if _changes(note, ApiKey.DELETE_TOPICS):
            record = (
                self._names.update if note.response.error_code in _DELETED_NOTHING else self._names.difference_update
            )
            record(note.planned.change.names)


def _changes(note, api_key):
    return note.planned.change is not None and note.planned.api_key is api_key


def no_read_creates_a_topic_that_is_being_deleted(driver, read, topics):
    """A Metadata request is sent with automatic creation off while a client waits for its DeleteTopics response, and
    for the head start after that. ``topics`` are those that the request allows the broker to create, or None for
    every topic.

    The retry of a deletion that has deleted nothing is exempt, until the retry is known to have deleted more.
    """
    waiting = [note for client in driver.clients.values() for note in client.expected]
    for note in (*waiting, *driver.acknowledged.changes):
        if not _changes(note, ApiKey.DELETE_TOPICS) or (topics and set(topics).isdisjoint(note.planned.change.names)):
            continue
        if note.is_retry and (note.response is None or note.response.error_code in _DELETED_NOTHING):
            continue
        is_awaited = note in waiting and (note.answered_ms is None or note is note.client.expected[0])
        if is_awaited or not note.has_waited(HEAD_START_MS):
            raise Violation("no_read_creates_a_topic_that_is_being_deleted", f"{read} during {note}")


def unrelated_topics_never_wait_for_a_deletion(driver, _event):
    """No broker's response to a read of unrelated topics is held for a deletion, or waits behind a response that is."""
    for held in driver.core.gate.purgatory.of_kind(HeldRecreation).values():
        first = note_of(held.exchange)
        for note in first.client.expected:
            has_response = note.state == "answered" and note.response is not None and note.planned.api_key in READS
            if has_response and note.number >= first.number and note.topics != (RESET,):
                raise Violation("unrelated_topics_never_wait_for_a_deletion", f"{note} waits for {first}")


def a_read_creates_its_unrelated_topic(exchange, note):
    """When a broker's response is delivered to a request that may create a missing topic which no client deletes, the
    request has allowed a broker to create that topic.
    """
    # A read that the sidecar has refused has no channel, and its `Note` has the response to an earlier attempt.
    is_from_broker = exchange.channel is not None and note.response.rejection is None
    if is_from_broker and note.planned.missing and note.object_name not in note.creatable:
        raise Violation("a_read_creates_its_unrelated_topic", str(note))
