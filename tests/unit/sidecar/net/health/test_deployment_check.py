"""The check after a deployment, as docs/operate.md describes it."""

import json
import re

from tests.support.recipes import ROOT, section
from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.simulated_sidecar import VERSIONS, simulated


def passes(sidecar):
    text = section(ROOT / "docs/operate.md", "Health and shutdown")
    expected = json.loads("{" + ", ".join(re.findall(r'`("\w+": .+?)`', text)) + "}")
    readiness = json.loads(json.dumps(sidecar.app.readiness().row()))
    return expected.items() <= readiness.items()


@in_simulated_time
async def test_fails_while_no_client_can_connect(network):
    async with simulated(network, broker_count=1) as sidecar:
        await wait(5)
        assert passes(sidecar)
        sidecar.brokers[1].connections_max = 0
        client = await sidecar.connect(first=None)
        assert await client.ask(VERSIONS) is None
        await wait(5)
        assert not passes(sidecar)
