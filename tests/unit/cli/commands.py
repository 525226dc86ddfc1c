"""Files and processes for tests of the commands."""

from __future__ import annotations

import asyncio
import signal
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from tests.support.fake_controllers import FakeControllers


def file_in(folder: Path, port: int, rest: str = "", controller: int = 9) -> Path:
    path = folder / "backend.yaml"
    listen = f'listen: "127.0.0.1:{port}", controller_listen: "127.0.0.1:{controller}"'
    node = f"{{id: 1, roles: [controller, broker], {listen}}}"
    path.write_text(f"cluster_id: c\nnodes: [{node}]\n{rest}")
    return path


SCRIPT = Path(sys.executable).with_name("tidegate")
TIMEOUT_S = 60
LEVEL = ("FeatureLevelRecord", {"name": "group.version", "feature_level": 1})


@asynccontextmanager
async def running(controllers: FakeControllers, *options: str | Path) -> AsyncIterator[asyncio.StreamReader]:
    """Provides the standard output of the command, which must end with code 0 on Ctrl-C."""
    process = await asyncio.create_subprocess_exec(
        SCRIPT,
        *("changes", "--controllers", str(controllers.nodes[1].address), *options),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        # Whoever runs the tests in the background may ignore the signal, and children inherit that.
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
    )
    assert process.stdout is not None
    try:
        async with asyncio.timeout(TIMEOUT_S):
            yield process.stdout
            process.send_signal(signal.SIGINT)
            _, errors = await process.communicate()
        assert (process.returncode, errors) == (0, b"")
    finally:
        if process.returncode is None:
            process.kill()
