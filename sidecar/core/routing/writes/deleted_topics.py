"""The topics whose deletion some broker may not show yet.

If one of them is created again, that write has to be held even with `on_use`. Otherwise a running producer goes on
after it, and the former leader acknowledges records for the deleted topic, which are then lost.
"""

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

from tidegate.codec import CodecError, decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import response_body_offset
from tidegate.codec.pausing import PAUSE_BYTES
from tidegate.sidecar.core.cluster.ids import Seq
from tidegate.sidecar.core.cluster.known_topics import KnownTopics
from tidegate.sidecar.core.cluster.view import Broker, Head
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.messages.requests import request_body
from tidegate.sidecar.core.sessions.bounds import Bound, WaitReason

NAMES_MAX: Final = 10_000


class DeletedTopics:
    """Their names, and the bound of the latest deletion. Where a name is not known, any topic may be among them."""

    def __init__(self, known_topics: KnownTopics) -> None:
        self._known_topics = known_topics
        self._names: set[str] | None = set()
        self._bound = Bound()

    def add(self, request: Request, response: bytes, seq: Seq, brokers: Iterable[Broker]) -> None:
        """Takes the response to DeleteTopics, which has the names also of topics that were deleted by id."""
        self._forget_if_shown(brokers)
        self._bound.after_head(seq, WaitReason.OWN_WRITE)
        known, self._names = self._names, None
        if len(response) <= PAUSE_BYTES:
            with suppress(CodecError):
                start = response_body_offset(response, request.api_key, request.api_version)
                results = decode_response(request.api_key, request.api_version, response, start)["responses"]
                names = [result["name"] for result in results]
                self._known_topics.note_deleted(names)
                if known is not None and len(known) < NAMES_MAX and all(names):
                    known.update(names)
                    self._names = known

    def head_confirmed(self, head: Head) -> None:
        """Resolves the promise of the latest deletion."""
        self._bound.resolve_confirmed_head(head)

    def reset(self) -> None:
        """The log is another one."""
        self._names, self._bound = set(), Bound()

    def are_created_by(self, request: Request, brokers: Iterable[Broker]) -> bool:
        """Returns whether a write may create a topic that one of these brokers still has from before."""
        if request.api_key != ApiKey.CREATE_TOPICS:
            return False
        self._forget_if_shown(brokers)
        if self._names is not None and (not self._names or len(request.payload) <= PAUSE_BYTES):
            with suppress(CodecError):
                return bool(self._names) and any(
                    each["name"] in self._names for each in request_body(request)["topics"]
                )
        return True

    def _forget_if_shown(self, brokers: Iterable[Broker]) -> None:
        if all(map(self._bound.is_shown_by, brokers)):
            self._names = set()
