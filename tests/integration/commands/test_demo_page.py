"""The demo's section of the status page, in a browser."""

import pytest

from tests.support.browser import Browser
from tests.support.programs import program
from tidegate.demo.environment import start_environment
from tidegate.demo.results import Results
from tidegate.workload.counts import ReadCounts


@pytest.mark.slow
async def test_page_shows_stale_reads_and_refused_uses():
    program("chromium", "chromium")
    results = Results(
        direct=ReadCounts(reads=10, stale=3, uses=4, refused=2),
        sidecar=ReadCounts(reads=10),
        routing=ReadCounts(reads=10, uses=4, refused=1),
        seconds=1,
        lag_ms=500,
        admin="",
    )
    figures = "[...document.querySelectorAll('#demo .figure')].map((figure) => figure.textContent)"
    async with start_environment(0, lambda _: results.document()) as demo, Browser.start() as browser:
        await browser.open(f"http://{demo.admin}/")
        await browser.until("!document.getElementById('demo').hidden")
        shown = await browser.evaluate(figures)
        assert shown[0::2] == ["30 % stale reads", "0 % stale reads", "0 % stale reads"]
        assert shown[1::2] == ["50 % refused uses", "- refused uses", "25 % refused uses"]
        assert browser.errors == []
