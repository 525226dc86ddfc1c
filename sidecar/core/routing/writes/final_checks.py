"""Builds the checks that `FinalWait` sends for a write, when the program has ended.

They differ from the checks of a held write (`broker_checks`) in two ways. They cover a write of any size, in parts. And
they leave out each object that the program has changed again, because no broker would show the older state. The checks
of the later write take their place, because a broker gets the changes of one object in order.
"""

from collections.abc import Mapping
from typing import Any, Final

from tidegate.codec import CodecError
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.headers import request_body_offset, response_body_offset
from tidegate.codec.pausing import Pausing
from tidegate.codec.piecewise import read_piecewise
from tidegate.codec.registry import request_table, response_table
from tidegate.sidecar.core.cluster.checks.write_checks import Check, CheckResult, Describe
from tidegate.sidecar.core.cluster.checks.write_table import WRITES
from tidegate.sidecar.core.exchanges.actions import AskBroker
from tidegate.sidecar.core.exchanges.events import NoAnswer
from tidegate.sidecar.core.exchanges.exchange import Request
from tidegate.sidecar.core.exchanges.names import Names
from tidegate.sidecar.core.routing.writes.broker_checks import BrokerVerifier

PART_ITEMS: Final = 200
"""The largest number of topics that one check asks for."""
_CONFIGS: Final = (ApiKey.ALTER_CONFIGS, ApiKey.INCREMENTAL_ALTER_CONFIGS)
_ITEMS: Final[Mapping[int, tuple[str, str]]] = {
    ApiKey.CREATE_TOPICS: ("topics", "name"),
    ApiKey.CREATE_PARTITIONS: ("results", "name"),
    ApiKey.DELETE_TOPICS: ("responses", "name"),
    ApiKey.ELECT_LEADERS: ("replica_election_results", "topic"),
    ApiKey.ALTER_PARTITION_REASSIGNMENTS: ("responses", "name"),
    **dict.fromkeys(_CONFIGS, ("responses", "resource_name")),
}
"""For each write that names topics: the list of results in its response, and the field that has a result's name."""
_TOKENS: Final = (ApiKey.CREATE_DELEGATION_TOKEN, ApiKey.RENEW_DELEGATION_TOKEN, ApiKey.EXPIRE_DELEGATION_TOKEN)
_LEADERS: Final = (ApiKey.ELECT_LEADERS, ApiKey.ALTER_PARTITION_REASSIGNMENTS)
_OVERWRITES: Final[Mapping[int, tuple[int, ...]]] = {
    ApiKey.CREATE_TOPICS: (ApiKey.DELETE_TOPICS,),
    ApiKey.CREATE_PARTITIONS: (),
    ApiKey.DELETE_TOPICS: (ApiKey.CREATE_TOPICS, ApiKey.CREATE_PARTITIONS, *_LEADERS, *_CONFIGS),
    ApiKey.CREATE_ACLS: (ApiKey.DELETE_ACLS,),
    ApiKey.DELETE_ACLS: (ApiKey.CREATE_ACLS,),
    **dict.fromkeys(_CONFIGS, _CONFIGS),
    **dict.fromkeys(_LEADERS, _LEADERS),
    **dict.fromkeys(_TOKENS[1:], _TOKENS),
}
_PERMISSIONS: Final[Mapping[int, str]] = {
    ApiKey.METADATA: "Describe on the changed topics",
    ApiKey.DESCRIBE_CONFIGS: "DescribeConfigs on the changed resources",
    ApiKey.DESCRIBE_CLIENT_QUOTAS: "DescribeConfigs on the cluster",
}
"""The permission that a check needs. The checks that are not listed need Describe on the cluster."""


def overwritten_by(api_key: int) -> tuple[int, ...]:
    """Returns the APIs of the earlier writes whose checks may fail for good after a write of this API."""
    return _OVERWRITES.get(api_key, (api_key,))


class FinalChecks:
    """Keeps a write's request and response, and builds the checks from them in small steps.

    Attributes:
        checks: an entry of None stands for a part of the write that cannot be checked.
        shows_effect: a broker that passes the checks has also applied the write.
        is_readable: False if the request or the response could not be decoded.
    """

    def __init__(self, request: Request, response: bytes, names: Names, *, is_repeat: bool) -> None:
        self.api_key = request.api_key
        self.size = len(request.payload) + len(response)
        self.checks: list[Check] = [None]
        self.shows_effect = False
        self.is_readable = True
        self._names = names
        self._is_repeat = is_repeat
        self._overwritten: set[str] = set()
        self._is_overwritten = False
        self._messages = request.api_version, request.payload, response
        self._building: Pausing[None] | None = None

    def leave_out(self, later: Names) -> bool:
        """Leaves out the objects that a later write has changed. Returns whether there are any."""
        if self.api_key not in _ITEMS or (self._names.prefixes and later.prefixes):
            overlaps = self._names.overlaps(later)
            self._is_overwritten |= overlaps
            return overlaps
        shared = self._names.exact & later.exact
        self._overwritten.update(text for _, text in shared)
        return bool(shared)

    def build_next_part(self) -> bool:
        """Does the next step of building `checks`. Returns True once they are complete."""
        # The generator refers to this object. If it were created earlier, that cycle would keep the bytes of every
        # confirmed write until the next garbage collection.
        self._building = self._building or self._build(*self._messages)
        return next(self._building, True) is True

    def _build(self, version: int, request: bytes, response: bytes) -> Pausing[None]:
        key = self.api_key
        try:
            written, _ = yield from read_piecewise(request, request_body_offset(request), request_table(key), version)
            start = response_body_offset(response, key, version)
            results, _ = yield from read_piecewise(response, start, response_table(key), version)
        except CodecError:
            self.is_readable = False
            return
        row = WRITES[key]
        checks: list[Check] = []
        for part in [] if self._is_overwritten else self._parts(results):
            checks += row.checks(written, part)
            yield
        if self._is_repeat and not (checks or self._is_overwritten or self._overwritten):
            # The client relies on somebody else's change, and the response does not describe that change.
            return
        self.checks = checks
        self.shows_effect = not checks or row.shows_effect(written)

    def _parts(self, response: Mapping[str, Any]) -> list[Mapping[str, Any]]:
        if self.api_key not in _ITEMS:
            return [response]
        field, name = _ITEMS[self.api_key]
        items = [item for item in response[field] if item[name] not in self._overwritten]
        return [{**response, field: items[at : at + PART_ITEMS]} for at in range(0, len(items), PART_ITEMS)]


class FinalVerifier(BrokerVerifier):
    """A `BrokerVerifier` that retries after a refused login, and remembers a missing permission.

    Attributes:
        denied: the permission for which the broker has refused a check; None if it has refused none.
    """

    denied: str | None = None

    def answered(self, place: int, request: AskBroker, answer: Mapping[str, object] | NoAnswer) -> None:
        """Evaluates the broker's response to one check."""
        check = request.check
        if answer is NoAnswer.LOGIN_REFUSED:
            # A late broker may not know the sidecar's user yet.
            answer = NoAnswer.UNREACHABLE
        if isinstance(check, Describe) and isinstance(answer, Mapping) and check.judge(answer) is CheckResult.REFUSED:
            if check.api_key == ApiKey.CREATE_TOPICS:
                # This check only asks whether a deleted topic's name is free again. The broker no longer lists the
                # topic, which confirms the deletion, so a job that cleans up does not need the permission Create.
                answer = {"topics": []}
            else:
                self.denied = _PERMISSIONS.get(check.api_key, "Describe on the cluster")
        super().answered(place, request, answer)
