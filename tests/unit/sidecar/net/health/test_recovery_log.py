"""What the log says about a broker that has worked before, or works again: the whole sidecar in simulated time."""

import asyncio
import ssl

from tests.support.simulated_time import in_simulated_time
from tests.unit.sidecar.net.brokers.network import logged, wait
from tests.unit.sidecar.net.simulated_sidecar import VERSIONS, simulated

FIRST = "127.0.0.1", 9001


def unknown_ca():
    error = ssl.SSLCertVerificationError(1, "certificate verify failed")
    error.verify_code = 20
    error.verify_message = "unable to get local issuer certificate"
    return error


@in_simulated_time
async def test_no_warning_after_recovery(network, caplog):
    caplog.set_level("INFO")
    async with simulated(network) as sidecar:
        await wait(5)
        network.faults[FIRST] = unknown_ca()
        for _ in range(3):
            client = await sidecar.connect(first=None)
            await client.send(VERSIONS)
            await wait(2)
            client.close()
        network.faults.clear()
        await wait(130)
    lines = logged(caplog)
    recovery = lines.index(("INFO", "new connections to broker 1 work again"))
    assert [text for level, text in lines[recovery:] if level == "WARNING"] == []
    assert any("cannot connect to broker 1" in text and "(2 more" in text for _, text in lines[:recovery])


class RelayWithoutBroker(asyncio.Protocol):
    def connection_made(self, transport):
        asyncio.get_running_loop().call_later(0.001, transport.close)


@in_simulated_time
async def test_restart_behind_relay(network, caplog):
    async with simulated(network) as sidecar:
        await wait(5)
        await sidecar.brokers[1].stop()
        network.listeners[FIRST] = RelayWithoutBroker
        await wait(70)
    assert "the broker is probably down" in caplog.text
    assert "TLS" not in caplog.text
