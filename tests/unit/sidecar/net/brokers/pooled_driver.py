"""The real driver, core and broker pool in the fixture `network`. Discovery runs only if the test starts it."""

from tests.unit.sidecar.net.fakes import NoPorts
from tidegate.config.sidecar import ClusterSecurity, SidecarConfig
from tidegate.sidecar.core_settings import core_of
from tidegate.sidecar.net.brokers.broker_pool import BrokerPool
from tidegate.sidecar.net.brokers.connector import Connector
from tidegate.sidecar.net.brokers.forwarding.responses import Responses
from tidegate.sidecar.net.driver import Driver

TIMEOUT_MS = 2000
"""The timeout of connections and of discovery."""


def pooled_driver(bootstrap, security=None, **probe):
    """Returns a driver with these keys of `cluster.probe`."""
    config = SidecarConfig.model_validate({"cluster": {"bootstrap_servers": list(map(str, bootstrap)), "probe": probe}})
    driver = Driver(core_of(config), config)
    driver.reachability = NoPorts()
    driver.responses = Responses(driver)
    connector = Connector(security or ClusterSecurity(), TIMEOUT_MS, bootstrap=bootstrap)
    driver.broker_pool = BrokerPool(driver, connector, bootstrap)
    return driver
