"""A minimal Kafka client: one connection, one request at a time.

Like an unmodified client it sends no ConsistencyState. It does not retry, and does not follow metadata.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Final

from tidegate.codec.api_keys import ApiKey
from tidegate.config.values import HostPort
from tidegate.sidecar.connections import BrokerConnection, BrokerUnavailable

CLIENT_ID: Final = "tidegate-demo"
TIMEOUT_S: Final = 10.0
FRAME_BYTES_MAX: Final = 10 << 20


class RequestFailed(Exception):
    """There is no valid response: the connection failed, the request timed out, or the response is malformed."""


class Connection:
    """A connection to `address`, opened by the first request and again after a failure."""

    def __init__(self, host: str, port: int) -> None:
        self.address = host, port
        self._connection: BrokerConnection | None = None

    async def request(self, api_key: ApiKey, api_version: int, body: Mapping[str, Any]) -> dict[str, Any]:
        """Send a request and return the body of the response; not for concurrent use.

        Raises:
            RequestFailed: There is no valid response; the connection is closed.
        """
        try:
            async with asyncio.timeout(TIMEOUT_S):
                if self._connection is None:
                    self._connection = BrokerConnection(HostPort(*self.address), FRAME_BYTES_MAX, CLIENT_ID)
                    await self._connection.open(None)
                return await self._connection.call(api_key, api_version, body)
        except (OSError, BrokerUnavailable) as error:  # a TimeoutError is an OSError
            self.close()
            reason = str(error) or type(error).__name__
            raise RequestFailed(f"{api_key.name} to {self.address[0]}:{self.address[1]}: {reason}") from error
        except BaseException:
            # If cancelled, the next request would otherwise wait behind this one.
            self.close()
            raise

    def close(self) -> None:
        """Close the connection; the next request opens another."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None
