"""Faults: brokers crash, move, leave and join, connections break, the metadata log is replaced.

`tests.simulation.world` decides when a fault happens.
"""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING

from tests.simulation.brokers import Node
from tests.simulation.scenario import Kind
from tidegate.sidecar.core.cluster.events import BrokersSeen, ProbeClosed

if TYPE_CHECKING:
    from tests.simulation.world import World

NOTICED_MS = 500
"""After so long, a broker that has crashed is back, and all its former connections are known to be closed."""
FORMATS_WITHOUT_HEAD = 0.2
"""The share of this fault while DescribeQuorum is refused."""


class Faults:
    """Injects random faults into a `World`."""

    def __init__(self, world: "World") -> None:
        self._world = world
        self._random, self._clock, self._log = world.random, world.clock, world.log
        self._nodes, self._members = world.nodes, world.members
        self._format_random = Random(f"formats {world.scenario.seed}")

    def _choices(self) -> dict[Kind, list[Callable[[], None]]]:
        faults: dict[Kind, list[Callable[[], None]]] = {
            Kind.RESTARTS: [self._kill, self._kill, self._pause, self._restart_sidecar, self._go_away],
            Kind.ELECTIONS: [self._cut, self._cut, self._resign, self._resign, self._kill, self._go_away],
            Kind.NETWORK: [self._break, self._break, self._break, self._hang, self._resign],
            Kind.PRESSURE: [self._pause, self._kill, self._break, self._resign],
            Kind.MEMBERSHIP: [
                self._fence,
                self._fence,
                self._leave,
                self._come,
                self._move,
                self._swap,
                self._restart_sidecar,
            ],
            Kind.DEGRADED: [self._kill, self._break, self._pause, self._break],
        }
        if self._world.scenario.delays_fetches:
            faults[Kind.ELECTIONS] += [self._delay_fetches] * 3
        return faults

    def inject(self) -> None:
        """Injects one of the scenario's faults, unless all faults have ended."""
        if self._world.healed:
            return
        fault = self._random.choice(self._choices()[self._world.scenario.kind])
        if self._world.refused and self._format_random.random() < FORMATS_WITHOUT_HEAD:
            fault = self._format
        if self._world.scenario.only_fault:
            fault = getattr(self, f"_{self._world.scenario.only_fault}")
        name = fault.__name__.lstrip("_")
        self._trace(name)
        if fault not in (self._cut, self._delay_fetches, self._resign, self._hang, self._go_away):
            self._disturb(0)
        self._world.counts[f"fault {name}"] += 1
        fault()
        self._world.register_brokers()

    def _disturb(self, lasts_ms: float) -> None:
        self._world.disturbed_ms = max(self._world.disturbed_ms, self._clock.now_ms + lasts_ms + NOTICED_MS)

    def _trace(self, what: str) -> None:
        self._world.trace.add(self._clock.now_ms, 0, "fault", what)

    def _any(self) -> Node:
        return self._nodes[self._random.choice(self._members)]

    def _kill(self) -> None:
        node = self._any()
        self._die(node)
        self._clock.after(self._random.uniform(1, self._random.choice((10, 80))), self._start_again, node)

    def _die(self, node: Node) -> None:
        self._trace(f"broker {node.node_id} crashes")
        # A machine that loses power closes no connection: each one is detected later, when a response is due on it.
        silent = self._random.random() < 0.5
        node.die(lambda link: link.end(reset=False, notice_ms=self._random.uniform(20, 400) if silent else None))

    def _start_again(self, node: Node) -> None:
        if node.process is None and node.node_id in self._members:
            behind = self._random.choice((3, 15, 30))
            node.start(max(self._log.committed - self._random.randint(1, behind), 1), self._random.uniform(0, 400))
            self._clock.after(self._random.uniform(0, 30), self._world.application.visit, node.node_id)
            self._trace(f"broker {node.node_id} starts")

    def _pause(self) -> None:
        self._any().pause(self._random.uniform(50, 400))

    def _cut(self) -> None:
        self._log.cut(self._members)

    def _delay_fetches(self) -> None:
        """The guarantee excepts a leader that is deposed before the sidecar has heard from it."""
        if self._log.epoch in self._world.driver.observer.leader_epochs:
            self._log.delay_fetches(self._members)

    def _resign(self) -> None:
        self._log.resign()

    def _hang(self) -> None:
        self._log.hang(self._random.uniform(50, 700))

    def _go_away(self) -> None:
        """The controllers are down for longer than any read waits."""
        self._log.hang(self._random.uniform(1500, 4500))

    def _break(self) -> None:
        process, driver = self._any().process, self._world.driver
        open_links = [link for link in process.links if not link.closed] if process is not None else []
        # A channel with routed reads if there is one, because these are rerouted; else a connection that is in use.
        sent = {channel.channel_id for client in driver.clients.values() for channel in client.routed_reads.values()}
        routed_reads = [channel.link for channel in driver.channels.by_id.values() if channel.channel_id in sent]
        busy = routed_reads or [link for link in open_links if link.carries] or open_links
        if busy:
            self._random.choice(busy).end(reset=True)

    def _restart_sidecar(self) -> None:
        self._world.restart_sidecar()

    # Membership

    def _fence(self) -> None:
        """A broker hangs, is fenced meanwhile, and goes on with its connections."""
        world, node = self._world, self._any()
        if len(self._members) < 2 or world.fenced:
            return
        world.fenced.add(node.node_id)
        hang_ms = self._random.uniform(1000, 3000)
        node.pause(hang_ms)
        for share in (0.02, 0.1, 0.5):
            self._clock.after(share * hang_ms, self._describe_without, node)
        fenced_ms = hang_ms + self._random.uniform(0, 300)
        self._clock.after(fenced_ms, self._unfence)
        self._disturb(fenced_ms)

    def _describe_without(self, node: Node) -> None:
        driver = self._world.driver
        if not driver.dead and node.node_id in driver.probes._links:
            driver.probes.reset(node.node_id)
            driver.handle(ProbeClosed(node.node_id, "timeout"))
        self._world.describe()

    def _unfence(self) -> None:
        world = self._world
        world.fenced.clear()
        world.register_brokers()
        if world.scenario.discovery_ms:
            self._clock.after(world.scenario.discovery_ms, world.describe)
        else:
            world.describe()

    def _leave(self) -> None:
        if len(self._members) > 1:
            node = self._any()
            self._members.remove(node.node_id)
            self._die(node)
            self._describe_later()

    def _come(self) -> None:
        gone = [node_id for node_id in self._nodes if node_id not in self._members]
        if gone:
            self._members.append(gone[0])
            self._start_again(self._nodes[gone[0]])
        else:
            self._world.join(len(self._nodes) + 1)
        if self._world.scenario.discovery_ms:
            self._clock.after(self._world.scenario.discovery_ms, self._world.describe)
        elif self._random.random() < 0.5:
            self._world.driver.handle(BrokersSeen((self._world.address(self._members[-1]),)))
        else:
            self._describe_later()

    def _move(self) -> None:
        node = self._any()
        self._die(node)
        node.address += 1
        self._clock.after(self._random.uniform(1, 40), self._start_again, node)
        self._describe_later()

    def _swap(self) -> None:
        """Replaces the log: by that of another cluster, by a backup, or by formatting the cluster again.

        The sidecar detects that by the head, so it must know the present one.
        """
        world = self._world
        if world.log_replaced or world.driver.core.cluster.view.head is None:
            return
        for node_id in self._members:
            self._die(self._nodes[node_id])
        if self._random.random() < 0.5:
            cluster_id, epoch = f"cluster-{world.generation + 1}", self._random.randint(0, 20)
        else:
            cluster_id, epoch = world.cluster_id, max(1, self._log.epoch + self._random.randint(-3, 3))
        world.replace_log(cluster_id, max(1, self._random.randint(0, 8)), epoch)
        for node_id in self._members:
            self._start_again(self._nodes[node_id])
        self._describe_later()

    def _format(self) -> None:
        """Formats the cluster again under its id, while DescribeQuorum is refused. One of several brokers stays away.

        The sidecar detects that by a position that has fallen, so it must know a position of each broker.
        """
        world = self._world
        cluster = world.driver.core.cluster
        has_positions = cluster.log.highest_offsets.keys() >= set(self._members)
        if world.generation or not (has_positions and cluster.head_is_refused):
            return
        for node_id in self._members:
            self._die(self._nodes[node_id])
        if len(self._members) > 1:
            self._members.remove(self._any().node_id)
        world.replace_log(world.cluster_id, 1, self._log.epoch)
        world.counts["logs replaced without a head"] += 1
        for node_id in self._members:
            self._start_again(self._nodes[node_id])
        self._describe_later()

    def _describe_later(self) -> None:
        self._clock.after(self._random.uniform(5, 150), self._world.describe)
