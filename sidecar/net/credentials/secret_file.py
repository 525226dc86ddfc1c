"""Reads the file with the sidecar's password or token again before each login.

That happens in a thread, because the file may be a pipe, or on a mount that hangs. One read is under way at most. If it
fails or takes long, logins use the previous secret.
"""

import asyncio
import logging
from functools import partial
from pathlib import Path
from typing import Final, final

from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import ClusterSecurity
from tidegate.runtime.daemon_thread import run_in_daemon_thread
from tidegate.sidecar.net.credentials.sasl import Credentials

log = logging.getLogger("tidegate.access")

READ_TIMEOUT_S: Final = 0.5
"""Below the default timeout of a probe, which may be waiting for the login."""


@final
class SecretFile:
    """The `password_file` or `token_file` of a section, if it has one.

    Attributes:
        credentials: as they were last read; None without SASL.
    """

    def __init__(self, security: ClusterSecurity, credentials: Credentials | None) -> None:
        self.credentials = credentials
        self._security = security
        self._file = security.sasl.password_file or security.sasl.token_file
        self._reading: asyncio.Future[Credentials | None] | None = None
        self._is_overdue = False
        self._fault = ""

    async def refresh(self) -> None:
        """Updates `credentials`; returns at once while an earlier read is overdue."""
        if self._is_overdue or not isinstance(self._file, Path):
            return
        if self._reading is None:
            read = partial(Credentials.of, self._security)
            self._reading = asyncio.wrap_future(run_in_daemon_thread("tidegate secret", read))
            self._reading.add_done_callback(self._read_ended)
        _, pending = await asyncio.wait([self._reading], timeout=READ_TIMEOUT_S)
        if pending:
            self._is_overdue = True
            self._warn(f"{self._file}: is a pipe without a writer, or its disk hangs")

    def _read_ended(self, reading: asyncio.Future[Credentials | None]) -> None:
        self._reading = None
        self._is_overdue = False
        try:
            self.credentials = reading.result()
        except ConfigError as error:
            self._warn(str(error))
        else:
            self._fault = ""

    def _warn(self, fault: str) -> None:
        if fault != self._fault:
            self._fault = fault
            log.warning("%s; the previous credentials remain in use", fault)
