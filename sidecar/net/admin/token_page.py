"""`/token`: what a session requires, for other processes, and what they have seen, for this session.

A token binds the session that is named, and no other; by default that of all clients, `service`.
"""

from collections.abc import Awaitable, Callable
from http import HTTPStatus
from typing import Final, TypeAlias

from tidegate.context import ConsistencyContext
from tidegate.sidecar.core.cluster.ids import UNKNOWN_OFFSET, Offset
from tidegate.sidecar.core.exchanges.actions import TokenRefusal
from tidegate.sidecar.core.sessions.session import Scope
from tidegate.sidecar.core.sidecar import Sidecar
from tidegate.sidecar.net.admin.reports import Row

RequestToken: TypeAlias = Callable[[str, Offset], Awaitable[Offset | TokenRefusal]]

_STATUS: Final = {
    TokenRefusal.UNREACHED: HTTPStatus.CONFLICT,
    TokenRefusal.UNCONFIRMED: HTTPStatus.SERVICE_UNAVAILABLE,
}


class TokenPage:
    """The responses at `/token`.

    Args:
        scope: which sessions there can be.
        request_token: returns the offset that a session requires, once it has gained another.
    """

    def __init__(self, core: Sidecar, scope: Scope, request_token: RequestToken) -> None:
        self._core = core
        self._scope = scope
        self._request_token = request_token

    async def respond(self, session_name: str, text: str | None) -> tuple[HTTPStatus, Row]:
        """Returns the token of a session.

        Args:
            text: a token from elsewhere, which the session gains first; None: there is none.
        """
        cluster_id = self._core.cluster.members.cluster_id
        if cluster_id is None:
            return HTTPStatus.SERVICE_UNAVAILABLE, {"error": "the cluster has not been described yet: see /readyz"}
        if not self._can_exist(session_name):
            return HTTPStatus.NOT_FOUND, {"error": "there is no such session: /sessions has their names"}
        merged = UNKNOWN_OFFSET
        if text is not None:
            try:
                context = ConsistencyContext.parse(text)
            except ValueError as error:
                return HTTPStatus.BAD_REQUEST, {"error": str(error)}
            if context.cluster_id != cluster_id:
                reason = f"the token is of the cluster {context.cluster_id!r}, and this one is {cluster_id!r}"
                return HTTPStatus.CONFLICT, {"error": reason}
            merged = Offset(context.offset)
        result = await self._request_token(session_name, merged)
        if isinstance(result, TokenRefusal):
            return _STATUS[result], {"error": result.value}
        return HTTPStatus.OK, ConsistencyContext(cluster_id, result).to_json()

    def _can_exist(self, name: str) -> bool:
        """Returns whether a client has this session, or the next one may have it."""
        kind = name.partition(":")[0]
        return self._core.sessions.find(name) is not None or kind == self._scope.value != Scope.CONNECTION.value
