"""The pause of an idle sidecar."""

from types import SimpleNamespace

from tests.support.simulated_time import at, elapsed_s, in_simulated_time
from tidegate.sidecar.net.brokers.idle_pause import IdlePause


@in_simulated_time
async def test_only_an_idle_sidecar_pauses_and_each_end_shortens_one_pause():
    probes = SimpleNamespace(is_idle=False)
    pause, times = IdlePause(probes), []
    at(12, pause.end)
    for is_idle, is_ended in ((False, False), (True, False), (True, False), (True, True), (True, False)):
        probes.is_idle = is_idle
        if is_ended:
            pause.end()
        await pause.take(10)
        times.append(elapsed_s())
    assert times == [0, 10, 12, 12, 22]
