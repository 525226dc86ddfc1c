"""A store and a child sidecar that may reach the cluster long after its start: `Factory(wait_for_brokers=False)`.

Until that sidecar is ready, the store keeps its own value. No client can read anything older meanwhile, because a new
session begins at the head. What the brokers reveal later has no caller to be raised to, so it is logged.
"""

import logging
from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Any, final

from tidegate.child_sidecar import ChildSidecar
from tidegate.context import ConsistencyContext
from tidegate.factory.routes import warn_of_no_head
from tidegate.sidecar_admin import SidecarAdmin
from tidegate.store import ConsistencyContextStore

log = logging.getLogger("tidegate.factory")


@final
class LateSidecar:
    """The child, as the store sees it."""

    def __init__(self, child: ChildSidecar) -> None:
        self._child = child
        self._admin = SidecarAdmin(child.admin)
        self._has_joined = False

    def join(self, store: ConsistencyContextStore) -> None:
        """Adds the child to the store without asking the child, so that a program's start neither waits nor fails."""
        store.add(self)
        self._has_joined = True

    def context(self, *, merged: ConsistencyContext | None = None) -> ConsistencyContext | None:
        """As `SidecarAdmin.context`, but returns None at once if the child has never been ready."""
        if not self._has_joined:
            return None
        if self._child.has_been_ready:
            return self._admin.context(merged=merged)
        # The child is asked all the same, because its clients may be faster than its report.
        with suppress(TimeoutError, ConnectionError):
            status, _ = self._admin.request("/readyz")
            if status == HTTPStatus.OK:
                return self._admin.context(merged=merged)
        return None

    def leave(self, store: ConsistencyContextStore) -> None:
        """Removes the child from the store; raises as `remove` only if the child's process has reached the cluster."""
        try:
            store.remove(self)
        except ValueError as error:
            _warn_of_store(error)
        except (TimeoutError, ConnectionError):
            if self._child.is_ready:
                raise
            log.warning("the sidecar has not reached the cluster since its restart: the store keeps its last value")


def handle_report(
    store: ConsistencyContextStore, child: ChildSidecar, report: Mapping[str, Any], *, is_borrowed: bool
) -> None:
    """Logs what the brokers have revealed; see `on_report` of `ChildSidecar`.

    Args:
        is_borrowed: the child has the login of the factory's first client.
    """
    if why := report.get("rejected_login"):
        remedy = "create a client with the right secret" if is_borrowed else "correct security or command_config"
        log.warning("the sidecar cannot log in, so its clients have no guarantee: %s; %s", why, remedy)
    if why := report.get("why_no_head"):
        warn_of_no_head(why, is_borrowed=is_borrowed)
    if report.get("is_ready"):
        admin = SidecarAdmin(child.admin)
        try:
            # The session begins now, also if the store has nothing to tell.
            admin.context()
            store.tell(admin)
        except ValueError as error:
            _warn_of_store(error)
        except (TimeoutError, ConnectionError):
            pass  # Each `read` tells the child again.


def _warn_of_store(error: ValueError) -> None:
    log.warning("the store does not belong to this cluster, which needs a new store: %s", error)
