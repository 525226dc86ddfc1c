"""Reads JSON documents and metrics from the admin listener of a sidecar. Blocking."""

import json
import time
import urllib.error
import urllib.request
from collections.abc import Callable
from typing import Any

from prometheus_client.parser import text_string_to_metric_families

from tests.support.address import Address

TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.02


class SidecarAdmin:
    """The admin listener of one sidecar."""

    def __init__(self, address: Address) -> None:
        self.address = address

    def get(self, path: str) -> tuple[int, Any]:
        """Returns the status and the parsed document of a path.

        Raises:
            OSError: if the request fails.
        """
        try:
            with urllib.request.urlopen(f"http://{self.address}{path}", timeout=TIMEOUT_S) as response:
                return response.status, json.load(response)
        except urllib.error.HTTPError as error:
            with error:
                return error.code, json.load(error)

    def rows(self, path: str) -> list[dict[str, Any]]:
        """Returns a document that is a list of rows; the status must be 200."""
        status, document = self.get(path)
        assert (status, type(document)) == (200, list), (path, status, document)
        return list(document)

    def broker(self, node_id: int) -> dict[str, Any] | None:
        """Returns the row of a broker; None if it is unknown."""
        return next((row for row in self.rows("/brokers") if row["node_id"] == node_id), None)

    def metric(self, sample: str, **labels: str) -> float:
        """Returns the sum of all samples with this full name and these labels; 0 if there are none."""
        with urllib.request.urlopen(f"http://{self.address}/metrics", timeout=TIMEOUT_S) as response:
            text = response.read().decode()
        return sum(
            found.value
            for family in text_string_to_metric_families(text)
            for found in family.samples
            if found.name == sample and labels.items() <= found.labels.items()
        )

    def holds(self, **labels: str) -> float:
        """Returns how many holds with these labels (`api`, `why`, `outcome`) have ended."""
        return self.metric("tidegate_holds_total", **labels)

    def wait_for_moving_position(self) -> None:
        """Returns when a position has moved. If all brokers stop before that, the sidecar takes them for constants."""
        seen: dict[int, int] = {}

        def has_moved() -> bool:
            now = {row["node_id"]: row["visible_offset"] for row in self.rows("/brokers")}
            return any(seen.setdefault(node_id, at) < at for node_id, at in now.items() if at is not None)

        self.wait_until(has_moved, "no position moves")

    def wait_until(self, done: Callable[[], bool], failure: str, timeout_s: float = 60.0) -> None:
        """Returns when `done` returns True.

        Raises:
            AssertionError: with `failure` and the state of the sidecar, after `timeout_s`.
        """
        deadline_s = time.monotonic() + timeout_s
        while not done():
            if time.monotonic() > deadline_s:
                state = {path: self.get(path)[1] for path in ("/readyz", "/brokers", "/head", "/held")}
                raise AssertionError(f"{failure} after {timeout_s} s: {json.dumps(state)}")
            time.sleep(POLL_INTERVAL_S)
