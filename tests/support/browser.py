"""A headless Chromium, driven with the DevTools protocol.

    async with Browser.start() as browser:
        await browser.open("http://127.0.0.1:9464/")
        assert await browser.evaluate("document.title") == "Tidegate"
        assert browser.errors == []

Debian's package is `chromium`. https://chromedevtools.github.io/devtools-protocol/
"""

import asyncio
import contextlib
import itertools
import json
import os
import signal
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final, Self

import aiohttp

from tests.support.waiting import PATIENCE_S

POLL_S: Final = 0.05
OPTIONS: Final = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--disable-dev-shm-usage",
    "--remote-debugging-port=0",
)
WATCH_TEXT: Final = r"""new MutationObserver(() => {
  const found = /.*\b(undefined|NaN|null|Infinity)\b.*/.exec(`${document.title}\n${document.body?.innerText ?? ""}`);
  if (found) console.error(`the page shows: ${found[0]}`);
}).observe(document, { subtree: true, childList: true, characterData: true, attributes: true })"""
"""Reports a missing value in any state of a page, also in one that no test waits for."""


class Browser:
    """One page of a browser.

    Attributes:
        errors: what the console shows as an error, uncaught exceptions, and texts such as "undefined" on the page.
    """

    def __init__(self, socket: aiohttp.ClientWebSocketResponse) -> None:
        self.errors: list[str] = []
        self._socket = socket
        self._ids = itertools.count(1)
        self._replies: dict[int, asyncio.Future[Any]] = {}
        self._reader = asyncio.create_task(self._read())

    @classmethod
    @contextlib.asynccontextmanager
    async def start(cls) -> AsyncIterator[Self]:
        """Starts Chromium with an empty profile, and ends it with all its processes."""
        with tempfile.TemporaryDirectory(prefix="tidegate-browser-", ignore_cleanup_errors=True) as profile:
            sandbox = ("--no-sandbox",) if os.geteuid() == 0 else ()
            process = await asyncio.create_subprocess_exec(
                "chromium",
                *OPTIONS,
                *sandbox,
                f"--user-data-dir={profile}",
                "about:blank",
                stdin=asyncio.subprocess.DEVNULL,
                stdout=asyncio.subprocess.DEVNULL,
                stderr=asyncio.subprocess.DEVNULL,
                start_new_session=True,
            )
            try:
                port = await _debugging_port(Path(profile))
                async with (
                    aiohttp.ClientSession() as session,
                    session.ws_connect(await _page_url(session, port), max_msg_size=0) as socket,
                ):
                    browser = cls(socket)
                    for domain in ("Page", "Runtime", "Log"):
                        await browser.send(f"{domain}.enable")
                    await browser.send("Page.addScriptToEvaluateOnNewDocument", source=WATCH_TEXT)
                    yield browser
                    browser._reader.cancel()
            finally:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                await process.wait()

    async def send(self, method: str, **params: Any) -> Any:
        """Sends a command; returns its result."""
        number = next(self._ids)
        reply = self._replies[number] = asyncio.get_running_loop().create_future()
        await self._socket.send_json({"id": number, "method": method, "params": params})
        async with asyncio.timeout(PATIENCE_S):
            return await reply

    async def open(self, url: str) -> None:
        """Opens a page, and returns when it is complete."""
        await self.send("Page.navigate", url=url)
        await self.until(f"location.href === {json.dumps(url)} && document.readyState === 'complete'")

    async def evaluate(self, expression: str) -> Any:
        """Returns the value of a JavaScript expression in the page."""
        found = await self.send("Runtime.evaluate", expression=expression, returnByValue=True)
        if "exceptionDetails" in found:
            raise AssertionError(f"{expression}: {found['result'].get('description')}")
        return found["result"].get("value")

    async def until(self, expression: str) -> None:
        """Waits until an expression is true."""
        try:
            async with asyncio.timeout(PATIENCE_S):
                while not await self.evaluate(expression):  # noqa: ASYNC110 - it polls
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            shown = await self.evaluate("document.body.innerText")
            raise AssertionError(f"never true: {expression}; errors: {self.errors}; the page:\n{shown}") from None

    async def _read(self) -> None:
        async for message in self._socket:
            event = json.loads(message.data)
            if (reply := self._replies.pop(event.get("id"), None)) is not None:
                if reply.cancelled():
                    continue
                if "error" in event:
                    reply.set_exception(AssertionError(event["error"]["message"]))
                else:
                    reply.set_result(event["result"])
                continue
            params = event.get("params", {})
            match event["method"]:
                case "Runtime.exceptionThrown":
                    details = params["exceptionDetails"]
                    self.errors.append(details.get("exception", {}).get("description", details["text"]))
                case "Runtime.consoleAPICalled" if params["type"] in ("error", "assert"):
                    self.errors.append(str(params["args"]))
                case "Log.entryAdded" if params["entry"]["level"] == "error":
                    entry = params["entry"]
                    self.errors.append(f"{entry['source']}: {entry['text']} {entry.get('url', '')}".rstrip())


async def _debugging_port(profile: Path) -> int:
    """Returns the port, which Chromium writes to its profile once it listens."""
    file = profile / "DevToolsActivePort"
    async with asyncio.timeout(PATIENCE_S):
        while True:
            # Chromium creates the file before it writes to it, so only a whole line counts.
            with contextlib.suppress(FileNotFoundError):
                port, line_end, _ = file.read_text().partition("\n")
                if line_end:
                    return int(port)
            await asyncio.sleep(POLL_S)


async def _page_url(session: aiohttp.ClientSession, port: int) -> str:
    """Returns the address of the first page, which Chromium may open after it listens."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            async with session.get(f"http://127.0.0.1:{port}/json") as response:
                for target in await response.json():
                    if target["type"] == "page":
                        return str(target["webSocketDebuggerUrl"])
            await asyncio.sleep(POLL_S)
