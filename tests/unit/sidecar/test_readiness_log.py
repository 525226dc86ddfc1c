"""The log names why the guarantee is lowered."""

import asyncio

from tidegate.sidecar.core.cluster.support import ClusterSupport
from tidegate.sidecar.net.admin.log_throttle import LogThrottle
from tidegate.sidecar.net.admin.reports import Readiness
from tidegate.sidecar.readiness_log import ReadinessLog


async def test_a_lowered_guarantee_is_explained_again_after_an_outage(caplog):
    log = ReadinessLog(lambda: None, LogThrottle(asyncio.get_running_loop().call_later))
    log.report(Readiness(ready=True, guarantee="degraded", reasons=("no head",)), ClusterSupport.HEAD)
    log.report(Readiness(ready=False, guarantee="none", reasons=("no broker",)), ClusterSupport.UNKNOWN)
    for _ in range(2):
        log.report(Readiness(ready=True, guarantee="degraded", reasons=("slow",)), ClusterSupport.HEAD)
    assert caplog.messages.count("the guarantee is now degraded: slow") == 1
