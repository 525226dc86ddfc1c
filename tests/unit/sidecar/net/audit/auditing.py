"""A real audit log for tests in simulated time."""

import asyncio
import contextlib
import json

from tidegate.sidecar.net.audit.audit_file import AuditFile
from tidegate.sidecar.net.audit.audit_log import AuditLog


@contextlib.asynccontextmanager
async def auditing(driver, folder, *, is_on=True):
    """Gives a driver an audit log; yields a list that has the events of the file after the block."""
    path = folder / "audit.log"
    audit = AuditLog(driver.counters, driver.log_throttle)
    audit.use(AuditFile(path))
    driver.audit = audit if is_on else None
    events = []
    try:
        yield events
    finally:
        driver.audit = None
        closing = asyncio.create_task(audit.close())
        while not closing.done():  # noqa: ASYNC110 - a busy loop stops simulated time while the thread writes
            await asyncio.sleep(0)
        closing.result()
    events.extend(map(json.loads, path.read_text().splitlines()))
