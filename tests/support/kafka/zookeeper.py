"""A real Kafka cluster in ZooKeeper mode, which has neither head nor positions.

ZooKeeper takes the place of the only controller node, and broker 1 is Kafka's controller. The last broker lags because
the controller's requests to it, and ZooKeeper's responses, pass the relay. What needs the metadata log does not work.
"""

from tests.support.kafka.cluster import FIRST_CONTROLLER_ID, READY_TIMEOUT_S, KafkaCluster
from tests.support.kafka.ports import HOST, free_ports
from tests.support.kafka.relay import NO_NODE, TO_TARGET, Link

VERSION = "3.9.1"
"""The last release line with ZooKeeper."""
ZOOKEEPER, CONTROLLER = FIRST_CONTROLLER_ID, 1
KRAFT_KEYS = ("node.id", "process.roles", "controller.quorum.voters", "controller.listener.names")
ROUND_TRIPS = 4
"""About so many messages, one after the other, bring a change to a broker; they share the delay."""


class ZooKeeperCluster(KafkaCluster):
    """ZooKeeper and brokers, with the listeners and users of `KafkaCluster`."""

    def __init__(self, *, brokers=2):
        ports = iter(free_ports(2 * brokers))
        self._control_plane = {
            node_id: Link(controller_id=node_id, listen_port=next(ports), target_port=next(ports))
            for node_id in range(1, brokers + 1)
        }
        super().__init__(version=VERSION, controllers=1, brokers=brokers)

    def lag(self, delay_ms):
        """Delays topics, ACLs, configs and credentials at the last broker."""
        relay, each_ms = self._running_relay, delay_ms / ROUND_TRIPS
        relay.delay([(CONTROLLER, self.lagging_broker)], each_ms, direction=TO_TARGET, feed_only=False)
        relay.delay([(NO_NODE, ZOOKEEPER)], each_ms, feed_only=False)

    def wait_ready(self, *, timeout_s=READY_TIMEOUT_S):
        """Returns when the running brokers know each other."""
        self._wait_acquainted(timeout_s)

    def _links(self):
        return [*super()._links(), *self._control_plane.values()]

    def _properties(self, node_id):
        zookeeper = self.controllers[ZOOKEEPER]
        if node_id == ZOOKEEPER:
            return {
                "dataDir": self._data_dir(node_id),
                "clientPortAddress": zookeeper.host,
                "clientPort": zookeeper.port,
                "admin.enableServer": "false",
            }
        properties = {key: value for key, value in super()._properties(node_id).items() if key not in KRAFT_KEYS}
        listeners, link = properties["listeners"], self._control_plane[node_id]
        return properties | {
            "broker.id": node_id,
            "zookeeper.connect": self._layout.relays[ZOOKEEPER] if node_id == self.lagging_broker else zookeeper,
            "zookeeper.connection.timeout.ms": int(READY_TIMEOUT_S * 1000),
            "authorizer.class.name": "kafka.security.authorizer.AclAuthorizer",
            "control.plane.listener.name": "CONTROLLER",
            "listeners": f"{listeners},CONTROLLER://{HOST}:{link.target_port}",
            "advertised.listeners": f"{listeners},CONTROLLER://{HOST}:{link.listen_port}",
        }

    def _main_class(self, node_id):
        return "org.apache.zookeeper.server.ZooKeeperServerMain" if node_id == ZOOKEEPER else "kafka.Kafka"

    def _start_formatted(self):
        # One after the other: the first broker becomes the controller.
        for node_id in self.node_ids:
            self.start(node_id)
            self.wait_ready()
