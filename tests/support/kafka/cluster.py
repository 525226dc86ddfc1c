"""A real Kafka cluster on loopback: controllers and brokers, one process each, controllers behind a relay.

Every method blocks; an async test calls it through `asyncio.to_thread`. Everything that is started ends with the
cluster, with the interpreter, or, if that is killed, through the watchdog. It is one file, because faults, state and
tools all need the same processes and relay.
"""

import atexit
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from pathlib import Path
from types import TracebackType
from typing import Self, TypeVar

from tests.support import watchdog
from tests.support.address import Address
from tests.support.certificates import Authority
from tests.support.kafka import offsets
from tests.support.kafka.class_archive import archive_classes
from tests.support.kafka.errors import KafkaHarnessError
from tests.support.kafka.java import TOOL_TIMEOUT_S, Java, end_group
from tests.support.kafka.ports import HOST, free_ports
from tests.support.kafka.properties import Layout, Value, node_properties, render
from tests.support.kafka.relay import TO_SOURCE, TO_TARGET, Link, Pair, Relay
from tests.support.kafka.template import format_node, random_id
from tests.support.raw_client import RawClientError

FIRST_CONTROLLER_ID = 3001
READY_TIMEOUT_S = 180.0
POLL_INTERVAL_S = 0.05
LOG_LINES = 30

T = TypeVar("T")


class KafkaCluster:
    """A cluster that is ready when the constructor returns.

    Attributes:
        brokers: node id (1, 2, ...) to the address of its PLAINTEXT listener.
        sasl_brokers: the same for SASL_PLAINTEXT.
        tls_brokers: the same for SSL.
        sasl_tls_brokers: the same for SASL_SSL.
        authority: the CA of the brokers' certificate and of their clients.
        controllers: node id (3001, ...; if combined 1, ...) to the address of its controller listener.
        lagging_broker: the id of the last broker, which `lag` and `pause_feed` affect.
    """

    def __init__(
        self,
        *,
        version: str = "4.4.0",
        controllers: int = 3,
        brokers: int = 3,
        combined: bool = False,
        overrides: Mapping[str, Value] | None = None,
        node_overrides: Mapping[int, Mapping[str, Value]] | None = None,
        plugin: Path | None = None,
        jvm_flags: Mapping[int, Sequence[str]] | None = None,
    ) -> None:
        """Starts a cluster.

        Args:
            version: of Kafka, for example 4.4.0.
            controllers: the number of controllers.
            brokers: the number of brokers.
            combined: the first brokers are also the controllers.
            overrides: properties for every node, which take precedence over those of the harness.
            node_overrides: properties for one node, which take precedence over all others.
            plugin: a Java file for the class path of the nodes.
            jvm_flags: more options for the JVM of one node.

        Raises:
            KafkaHarnessError: if a node ends or does not become ready; the message has its last log lines.
        """
        self.version = version
        self.cluster_id = random_id()
        first_controller_id = 1 if combined else FIRST_CONTROLLER_ID
        controller_ids = range(first_controller_id, first_controller_id + controllers)
        broker_ids = range(1, brokers + 1)
        self.lagging_broker = broker_ids[-1]
        parent = os.environ.get("TIDEGATE_KAFKA_TMPDIR") or None
        self._scratch = tempfile.TemporaryDirectory(prefix="tidegate-kafka-", dir=parent, ignore_cleanup_errors=True)
        self._folder = Path(self._scratch.name)
        self.authority = Authority(self._folder)
        ports = iter(free_ports(2 * controllers + 4 * brokers))

        def take(node_ids: Iterable[int]) -> dict[int, Address]:
            return {node_id: Address(HOST, next(ports)) for node_id in node_ids}

        self._layout = Layout(
            controllers=take(controller_ids),
            brokers=take(broker_ids),
            sasl_brokers=take(broker_ids),
            tls_brokers=take(broker_ids),
            sasl_tls_brokers=take(broker_ids),
            certificate=self.authority.sign("broker", names=["localhost"]).both_file,
            authority=self.authority.ca_file,
            relays=take(controller_ids),
        )
        self.brokers, self.sasl_brokers = self._layout.brokers, self._layout.sasl_brokers
        self.tls_brokers, self.sasl_tls_brokers = self._layout.tls_brokers, self._layout.sasl_tls_brokers
        self.controllers = self._layout.controllers
        self._plugin = plugin
        self._jvm_flags = dict(jvm_flags or {})
        self._overrides = dict(overrides or {})
        self._node_overrides = {node_id: dict(own) for node_id, own in (node_overrides or {}).items()}
        self._nodes: dict[int, subprocess.Popen[str]] = {}
        self._stopped: set[int] = set()
        self._disturbed = False
        watchdog.remove_with_me(self._scratch.name)
        self._relay: Relay | None = None
        atexit.register(self.close)
        try:
            self._start_all()
        except BaseException:
            self.close()
            raise

    def _start_all(self) -> None:
        self._java = Java(self.version, self._folder)
        archive_classes(self._java)
        self._relay = Relay(self._links(), self._folder / "relay.log")
        for node_id in self.node_ids:
            self._properties_file(node_id).write_text(render(self._properties(node_id)))
        self._start_formatted()

    def _links(self) -> list[Link]:
        return [
            Link(controller_id=node_id, listen_port=self._layout.relays[node_id].port, target_port=address.port)
            for node_id, address in self.controllers.items()
        ]

    def _properties(self, node_id: int) -> dict[str, Value]:
        properties = node_properties(self._layout, node_id, self._data_dir(node_id))
        version = tuple(map(int, self.version.split(".")))
        if version < (3, 6):
            del properties["delegation.token.secret.key"]
        if node_id not in self.brokers and version < (3, 9):
            # Older controllers refuse it; nodes find them by `controller.quorum.voters` alone.
            del properties["advertised.listeners"]
        return properties | self._overrides | self._node_overrides.get(node_id, {})

    def _main_class(self, node_id: int) -> str:
        return "kafka.Kafka"

    def _start_formatted(self) -> None:
        for node_id in self.node_ids:
            format_node(
                self._java,
                self._data_dir(node_id),
                cluster_id=self.cluster_id,
                node_id=node_id,
                is_controller=node_id in self.controllers,
            )
        for node_id in self.node_ids:
            self.start(node_id)
        self.wait_ready()

    @property
    def node_ids(self) -> list[int]:
        """Every node, controllers first."""
        return list(self.controllers | self.brokers)

    @property
    def bootstrap(self) -> str:
        """`bootstrap.servers` for PLAINTEXT clients, which are super users."""
        return ",".join(map(str, self.brokers.values()))

    @property
    def sasl_bootstrap(self) -> str:
        """`bootstrap.servers` for SASL_PLAINTEXT clients: PLAIN as alice or bob, and SCRAM with own credentials."""
        return ",".join(map(str, self.sasl_brokers.values()))

    @property
    def tls_bootstrap(self) -> str:
        """`bootstrap.servers` for SSL clients: super users without a certificate, and as `CN=tidegate`."""
        return ",".join(map(str, self.tls_brokers.values()))

    @property
    def sasl_tls_bootstrap(self) -> str:
        """`bootstrap.servers` for SASL_SSL clients: PLAIN as alice or bob, or an unsigned OAUTHBEARER token."""
        return ",".join(map(str, self.sasl_tls_brokers.values()))

    # --- faults

    def lag(self, delay_ms: float, *, feed_only: bool = True) -> None:
        """Delays the metadata of the last broker by `delay_ms`; 0 for no delay.

        With Kafka's default timeouts up to about 1500 ms; above, the broker's fetches time out. With `feed_only=False`
        the responses to its heartbeats and to forwarded writes are delayed, too.
        """
        self._delay(self.lagging_broker, delay_ms, feed_only=feed_only)

    def lag_everywhere(self, delay_ms: float | None, *, feed_only: bool = True) -> None:
        """Delays the metadata of all brokers, until `heal`; None stops it, so that whichever is asked is stale."""
        self._disturbed = True
        for node_id in self.brokers:
            self._delay(node_id, delay_ms, feed_only=feed_only)

    def pause_feed(self) -> None:
        """Stops the metadata of the last broker until `lag` is called; it still sends heartbeats and serves clients."""
        self._delay(self.lagging_broker, None, feed_only=True)

    def cut(self, pairs: Iterable[Pair]) -> None:
        """Closes the connections of nodes to controllers, and rejects new ones, until `heal`.

        Args:
            pairs: (node id, controller id); for two controllers pass both orders, because either may connect.
        """
        self._disturbed = True
        self._running_relay.cut(pairs)

    def hold(self, pairs: Iterable[Pair], *, direction: str | None = None) -> None:
        """Stops all data on the connections of nodes to controllers, which stay open, until `heal`.

        Args:
            pairs: (node id, controller id).
            direction: only `relay.TO_TARGET` or `relay.TO_SOURCE`; None for both.
        """
        self._disturbed = True
        pairs = list(pairs)
        for each in (TO_SOURCE, TO_TARGET) if direction is None else (direction,):
            self._running_relay.delay(pairs, None, direction=each, feed_only=False)

    def delay_between(self, sender_id: int, receiver_id: int, delay_ms: float) -> None:
        """Delays the requests and the responses that one controller sends to another, until `heal`."""
        self._disturbed = True
        self._running_relay.delay([(sender_id, receiver_id)], delay_ms, direction=TO_TARGET, feed_only=False)
        self._running_relay.delay([(receiver_id, sender_id)], delay_ms, direction=TO_SOURCE, feed_only=False)

    def kill(self, node_id: int) -> None:
        """SIGKILL; returns when the process is gone."""
        end_group(self._nodes[node_id])
        self._forget(node_id)

    def shut_down(self, node_id: int, *, timeout_s: float = 60.0) -> None:
        """SIGTERM, so that a broker first moves its leaders; returns when the process is gone."""
        process = self._nodes[node_id]
        process.terminate()
        process.wait(timeout_s)
        self._forget(node_id)

    def stop(self, node_id: int) -> None:
        """SIGSTOP: suspends the node; its connections stay open."""
        self._disturbed = True
        os.killpg(self._nodes[node_id].pid, signal.SIGSTOP)
        self._stopped.add(node_id)

    def resume(self, node_id: int) -> None:
        """SIGCONT after `stop`."""
        os.killpg(self._nodes[node_id].pid, signal.SIGCONT)
        self._stopped.discard(node_id)

    def start(self, node_id: int) -> None:
        """Restarts a stopped node with its data and ports; returns at once, see `wait_ready`."""
        assert node_id not in self._nodes, f"node {node_id} runs already"
        classes = self._plugin and self._java.compile(self._plugin)[1]
        with self._log_file(node_id).open("a") as log:
            process = self._java.start(
                self._main_class(node_id),
                str(self._properties_file(node_id)),
                flags=self._jvm_flags.get(node_id, ()),
                stdout=log,
                stderr=subprocess.STDOUT,
                classes=classes,
            )
        self._nodes[node_id] = process

    def start_again_empty(self) -> None:
        """Kills all nodes, formats them anew with the same cluster id, and starts them."""
        for node_id in list(self._nodes):
            self.kill(node_id)
        for node_id in self.node_ids:
            shutil.rmtree(self._data_dir(node_id))
        self._start_formatted()

    def heal(self) -> None:
        """Undoes every fault: no delay, and all nodes running and caught up. Cheap if there was no fault."""
        self._running_relay.clear()
        for node_id in list(self._stopped):
            self.resume(node_id)
        for node_id in self.node_ids:
            if node_id in self._nodes and self._nodes[node_id].poll() is not None:
                self._forget(node_id)
            if node_id not in self._nodes:
                self.start(node_id)
        self.wait_ready()
        if self._disturbed:
            self._wait_level()
            self._disturbed = False

    # --- state

    def active_controller(self) -> int:
        """Returns the id of the active controller, according to the brokers."""
        return self.head().leader_id

    def head(self) -> offsets.Head:
        """Returns the last committed metadata record, from the first running broker that knows it."""
        found: list[offsets.Head] = []

        def any_broker_knows() -> bool:
            for broker_id in self._running_brokers():
                if response := _or_none(offsets.head, self.brokers[broker_id]):
                    found.append(response)
                    return True
            return False

        self.wait_until(any_broker_knows, "no broker knows the head of the metadata log", READY_TIMEOUT_S)
        return found[0]

    def image_offset(self, broker_id: int) -> int:
        """Returns the offset of the broker's metadata image; raises as `ask_once`."""
        return offsets.image_offset(self.brokers[broker_id])

    def wait_caught_up(self, *, effective: bool = False, timeout_s: float = 60.0) -> None:
        """Returns when every running broker has all records that were committed before the call.

        Args:
            effective: also wait until the records are effective. For each batch of records, a broker publishes the
                image, then updates authorizer, token cache and others. So an image is effective once a *later* one was
                seen; an image may skip the head.
            timeout_s: for each broker and image.

        Raises:
            KafkaHarnessError: if a broker does not catch up within `timeout_s`.
        """
        target = self.head().offset
        for broker_id in self._running_brokers():
            shown = self._wait_read(broker_id, target, timeout_s)
            if effective:
                self._wait_read(broker_id, shown + 1, timeout_s)

    def wait_ready(self, *, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Returns when the running brokers know each other and the same active controller, and have caught up.

        Raises:
            KafkaHarnessError: if a node has ended, or not all are ready after `timeout_s`.
        """
        self._wait_acquainted(timeout_s)
        addresses = [self.brokers[broker_id] for broker_id in self._running_brokers()]
        self.wait_until(lambda: _agree(addresses), "the brokers do not agree on the active controller", timeout_s)
        self.wait_caught_up(timeout_s=timeout_s)

    def wait_until(self, done: Callable[[], bool], failure: str, timeout_s: float = READY_TIMEOUT_S) -> None:
        """Returns when `done` returns True; it is called every 50 ms.

        Raises:
            KafkaHarnessError: if a node has exited, or with `failure` after `timeout_s`.
        """
        deadline_s = time.monotonic() + timeout_s
        while not done():
            for node_id, process in self._nodes.items():
                if process.poll() is not None:
                    reason = f"node {node_id} ended with {process.returncode}"
                    raise KafkaHarnessError(f"{reason}; its last log lines:\n{self.log_tail(node_id)}")
            if time.monotonic() > deadline_s:
                logs = "\n".join(f"--- node {node_id}\n{self.log_tail(node_id, 10)}" for node_id in self.node_ids)
                raise KafkaHarnessError(f"{failure} after {timeout_s} s; last log lines:\n{logs}")
            time.sleep(POLL_INTERVAL_S)

    # --- Java

    def tool(
        self, main_class: str, *args: str, stdin: str | None = None, timeout_s: float = TOOL_TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        """Runs one of Kafka's tools, for example `org.apache.kafka.tools.TopicCommand`; raises as `Java.run`."""
        return self._java.run(main_class, *args, stdin=stdin, timeout_s=timeout_s)

    def java(
        self, source: Path, *args: str, stdin: str | None = None, timeout_s: float = TOOL_TIMEOUT_S
    ) -> subprocess.CompletedProcess[str]:
        """Compiles a Java file, once for each content, and runs it; raises as `Java.run` and `Java.compile`."""
        main_class, classes = self._java.compile(source)
        return self._java.run(main_class, *args, stdin=stdin, timeout_s=timeout_s, classes=classes)

    def start_java(self, program: str | Path, *args: str, version: str | None = None) -> subprocess.Popen[str]:
        """Starts a tool (by class name) or a Java file, with pipes for all three streams.

        The caller must stop it; at the latest it is killed when this process ends.

        Args:
            program: class name or file.
            args: of the program.
            version: of Kafka's jars, those of the cluster by default.
        """
        java = self._java if version in (None, self.version) else Java(version, self._folder)
        main_class, classes = java.compile(program) if isinstance(program, Path) else (program, None)
        return java.start(main_class, *args, stdin=subprocess.PIPE, classes=classes)

    # --- the end

    def log_tail(self, node_id: int, lines: int = LOG_LINES) -> str:
        """Returns the last log lines of a node."""
        file = self._log_file(node_id)
        text = file.read_text(errors="replace") if file.exists() else ""
        return "\n".join(text.splitlines()[-lines:])

    def close(self) -> None:
        """Kills all processes and deletes the data; may be called twice."""
        atexit.unregister(self.close)
        for node_id in list(self._nodes):
            self.kill(node_id)
        if self._relay is not None:
            self._relay.close()
            self._relay = None
        self._scratch.cleanup()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # --- parts

    @property
    def _running_relay(self) -> Relay:
        assert self._relay is not None, "the cluster is closed"
        return self._relay

    def _delay(self, node_id: int, delay_ms: float | None, *, feed_only: bool) -> None:
        pairs = [(node_id, controller_id) for controller_id in self.controllers]
        self._running_relay.delay(pairs, delay_ms, feed_only=feed_only)

    def _wait_acquainted(self, timeout_s: float) -> None:
        running = set(self._running_brokers())
        self.wait_until(
            lambda: all(self._knows(broker_id, running) for broker_id in sorted(running)),
            f"the brokers {sorted(running)} do not all know just each other",
            timeout_s,
        )

    def _wait_level(self) -> None:
        """Returns when all controllers have a record written after the call, and all replicas are in sync."""
        target = self.head().offset + 1

        def follow() -> bool:
            ends = self.head().voter_ends
            return all(ends.get(node_id, 0) > target for node_id in self.controllers)

        self.wait_until(follow, "not all controllers follow the active one")
        asked = next(iter(self.brokers.values()))
        self.wait_until(lambda: _or_none(offsets.behind, asked) == [], "not every replica is in sync")

    def _wait_read(self, broker_id: int, offset: int, timeout_s: float) -> int:
        shown: list[int] = []

        def has_read() -> bool:
            found = _or_none(offsets.image_offset, self.brokers[broker_id])
            shown[:] = [] if found is None or found < offset else [found]
            return bool(shown)

        failure = f"broker {broker_id} has not reached offset {offset} by its FinalizedFeaturesEpoch (ApiVersions)"
        self.wait_until(has_read, failure, timeout_s)
        return shown[0]

    def _knows(self, broker_id: int, broker_ids: set[int]) -> bool:
        return _or_none(offsets.known_brokers, self.brokers[broker_id]) == broker_ids

    def _running_brokers(self) -> list[int]:
        return [broker_id for broker_id in self.brokers if broker_id in self._nodes and broker_id not in self._stopped]

    def _forget(self, node_id: int) -> None:
        self._disturbed = True
        del self._nodes[node_id]
        self._stopped.discard(node_id)

    def _data_dir(self, node_id: int) -> Path:
        return self._folder / f"data-{node_id}"

    def _properties_file(self, node_id: int) -> Path:
        return self._folder / f"{node_id}.properties"

    def _log_file(self, node_id: int) -> Path:
        return self._folder / f"{node_id}.log"


def _agree(brokers: Iterable[Address]) -> bool:
    heads = [_or_none(offsets.head, broker) for broker in brokers]
    return len({head and head.leader_epoch for head in heads}) == 1 and None not in heads


def _or_none(ask: Callable[[Address], T], address: Address) -> T | None:
    try:
        return ask(address)
    except (OSError, RawClientError):
        return None
