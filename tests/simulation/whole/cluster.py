"""The backend as the cluster of a seed: what can happen to it, and the truth about it. Knows nothing of the sidecar."""

import asyncio
import contextlib
import math
import random
from collections import Counter, defaultdict
from dataclasses import dataclass, replace
from functools import partial
from unittest.mock import patch

from tests.simulation.whole.logins import PASSWORDS
from tests.support import memory_backend
from tests.support.crashing_disk import CrashingDisk, CrashingStorage
from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.net.messages import produced
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import BrokerNode, embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.metadata.access.client import ANONYMOUS_CLIENT
from tidegate.backend.metadata.reads.reader import Reader
from tidegate.backend.metadata.writes.dispatch import WRITES
from tidegate.backend.net.broker.apis import BrokerApis
from tidegate.backend.net.listener.security import Security
from tidegate.codec import decode_request, encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import (
    ResponseHeader,
    client_id_of,
    encode_response_header,
    peek_request,
    read_request_header,
    strip_response,
)

BROKERS = {node_id: ("127.0.0.1", 29090 + node_id) for node_id in (1, 2, 3)}
CONTROLLERS = (3001, 3002, 3003)
CLIENT_ID = "application"
"""What the ids of all clients begin with."""
OLD_TOPICS = {node_id: f"old-{node_id}" for node_id in BROKERS}
"""Topics by their only replica, which alone accepts their records. Any broker accepts those of other topics."""
SICK = ("down", "paused", "unreachable", "stuck", "without heartbeats")
LARGE_READS = 0.05
"""The share of the reads of configs and ACLs that take a broker up to 200 ms, as large ones do."""
_LOGINS = Security(
    protocol="SASL_PLAINTEXT",
    passwords=PASSWORDS,
    # Brokers with logins store ACLs only if they have an authorizer. These ACLs are data, and must not stop a client.
    authorizer=AuthorizerSettings(
        super_users=frozenset(f"User:{name}" for name in PASSWORDS), allow_everyone_if_no_acl_found=True
    ),
)
_FORWARDED = {*WRITES, ApiKey.DESCRIBE_QUORUM}


@dataclass
class Period:
    """A time in which a broker or the cluster was in some state.

    A broker is in one of the states `SICK`, or `slow`, `dropping` its connections, `silencing` the sidecar's own,
    `late`, `cut off` from the controllers, `moving` while DNS gives its former address, or `misnamed` while that
    address is another broker's. The cluster is `leaderless`, `busy`, or `without DNS`.

    Attributes:
        delay_s: of each response of a slow broker, or of each record at a late broker.
        disconnected: the ids of the clients whose connections a dropping broker has closed.
        silenced: the sidecar's ends of the connections that have fallen silent.
    """

    state: str
    node_id: int | None
    since_s: float
    until_s: float = math.inf
    delay_s: float = 0
    disconnected: frozenset = frozenset()
    silenced: tuple = ()


class Cluster:
    """Three brokers and three controllers, unless other addresses or another number are given.

    Attributes:
        log_number: how often the cluster has been formatted again.
        write_answered: set whenever a broker responds to a write.
        last_read_at: the broker that has answered the latest read, by the client id up to its first dot.
        reads: by client id, the brokers that have answered reads, each with the principal that the broker saw.
        produce_s: how long a broker takes for a Produce request, as with slow followers.
        read_counts: by client id, how many reads the brokers have answered.
        routed_reads: their number by channel; 1 is the oldest of the sidecar's open channels to a broker.
    """

    def __init__(self, note, *, is_patched, addresses=BROKERS, controllers=3, has_logins=False, **sasl):
        brokers = tuple(_broker_node(node_id, *address) for node_id, address in addresses.items())
        security = replace(_LOGINS, **sasl) if has_logins else None
        self.backend = _with_empty_disks(replace(embedded(controllers=controllers, security=security), brokers=brokers))
        self.has_logins = has_logins
        self.log_number = 0
        self.ports = {each.node_id: asyncio.get_running_loop().ports[each.host, each.port] for each in brokers}
        self.periods = []
        self.write_answered = asyncio.Event()
        self.last_read_at = {}
        self.reads = defaultdict(set)
        self.produce_s = 0.0
        self.read_counts = Counter()
        self.routed_reads = Counter()
        for port in self.ports.values():
            port.on_input = partial(self._count_routed_reads, [])
        self.note = note
        self._is_patched = is_patched
        self._reconnected = {}
        # For each broker: when responses listed that broker as fenced, and from which images.
        self._listed_as_fenced = {}
        self._queue_s = dict.fromkeys(addresses, 0.0)
        self._queued_until_s = dict.fromkeys(addresses, 0.0)

    async def __aenter__(self):
        await self.backend.start()

    async def __aexit__(self, *_):
        await self.backend.stop()

    def like_kafka(self):
        """Returns a patch with which brokers queue requests, acknowledge records, and lack KIP-1243 if unpatched."""
        handle = BrokerApis.handle

        async def respond(apis, payload, client, **named):
            if not self.has_logins or client.principal != ANONYMOUS_CLIENT.principal:
                await self._wait_in_queue(apis._node_info.node_id)
            api_key, version, _ = peek_request(payload)
            if api_key == ApiKey.PRODUCE:
                return await self._produce(apis._node_info.node_id, payload)
            if api_key in _FORWARDED and (reconnected := self._reconnected.get(apis._node_info.node_id)):
                await reconnected.wait()
            if api_key == ApiKey.DESCRIBE_CLUSTER:
                self._record_list(apis._node_info.node_id)
            response = await handle(apis, payload, client, **named)
            if api_key in (ApiKey.DESCRIBE_CONFIGS, ApiKey.DESCRIBE_ACLS) and random.random() < LARGE_READS:
                await asyncio.sleep(random.uniform(0, 0.2))
            if api_key in WRITES:
                self.write_answered.set()
            elif api_key in (ApiKey.METADATA, ApiKey.DESCRIBE_CONFIGS, ApiKey.DESCRIBE_ACLS):
                self.last_read_at[client_id_of(payload).partition(".")[0]] = apis._node_info.node_id
                self.reads[client_id_of(payload)].add((apis._node_info.node_id, str(client.principal)))
                self.read_counts[client_id_of(payload)] += 1
            return response if self._is_patched else strip_response(response, api_key, version)

        return patch.object(BrokerApis, "handle", respond)

    async def _produce(self, node_id, payload):
        if self.produce_s:
            await asyncio.sleep(self.produce_s)
        header, at = read_request_header(payload)
        topic = decode_request(header.api_key, header.api_version, payload, at)["topic_data"][0]["name"]
        is_refused = topic in OLD_TOPICS.values() and topic != OLD_TOPICS[node_id]
        return produce_response(header, ErrorCode.NOT_LEADER_OR_FOLLOWER if is_refused else ErrorCode.NONE)

    async def _wait_in_queue(self, node_id):
        """No request overtakes another, also when the queue has just become shorter."""
        self._queued_until_s[node_id] = max(self._queued_until_s[node_id], elapsed_s() + self._queue_s[node_id])
        if (wait_s := self._queued_until_s[node_id] - elapsed_s()) > 0:
            await asyncio.sleep(wait_s)

    # The truth

    def _count_routed_reads(self, channels, link, data):
        if _is_the_sidecars_own(link) and (count := data.count(CLIENT_ID.encode())):
            channels[:] = dict.fromkeys([*(each for each in channels if not (each.ended or each.is_silent)), link])
            self.routed_reads[channels.index(link) + 1] += count

    @contextlib.contextmanager
    def period(self, state, node_id=None, delay_s=0):
        period = Period(state, node_id, elapsed_s(), delay_s=delay_s)
        self.periods.append(period)
        name = "the cluster" if node_id is None else f"broker {node_id}"
        self.note(f"{name} is {state}")
        yield period
        period.until_s = elapsed_s()
        self.note(f"{name} is no longer {state}")

    def during(self, since_s, until_s, node_id, *states):
        """Returns the periods in one of these states that overlap this time."""
        periods = (each for each in self.periods if each.node_id == node_id and each.state in states)
        return [each for each in periods if each.since_s <= until_s and since_s <= each.until_s]

    def is_healthy(self, node_id, since_s, until_s):
        """Returns whether nothing was wrong with a broker in this time, and its old topic still exists."""
        return not self.log_number and not self.during(since_s, until_s, node_id, *SICK)

    def live_since(self, since_s):
        """Returns the brokers that have served clients ever since, and are not fenced."""
        serving = [node_id for node_id in self.ports if not self.during(since_s, math.inf, node_id, "down", "paused")]
        images = [self.backend.broker(node_id).publication.image for node_id in serving]
        return [node_id for node_id in serving if not any(_is_fenced(node_id, image) for image in _newest(images))]

    def _record_list(self, via):
        image = self.backend.broker(via).publication.image
        for node_id in image.cluster.brokers:
            if _is_fenced(node_id, image):
                self._listed_as_fenced.setdefault(node_id, []).append((elapsed_s(), image))

    def was_fenced_after(self, write, node_id):
        """Returns whether an image that already had this write has listed the broker as fenced.

        The value alone does not prove a deletion, because an image from before the topic's creation lacks it too.
        """
        register = write.register
        return any(
            register.value_in(self._look_up_in(image, node_id, *register.read())) == write.value
            for listed_s, image in self._listed_as_fenced.get(node_id, ())
            if listed_s > write.called_s and image.highest_offset > write.head_offset
        )

    def fenced_anywhere(self):
        """Returns the brokers that the image of any serving broker shows as fenced."""
        images = [broker.publication.image for broker in self.backend.brokers.values() if broker.is_serving]
        return frozenset(node_id for image in images for node_id in image.cluster.brokers if _is_fenced(node_id, image))

    def look_up(self, node_id, api_key, version, body):
        """Returns a broker's response to a read, without any delay. Only topics can be used before they take effect."""
        publication = self.backend.broker(node_id).publication
        image = publication.image if api_key == ApiKey.METADATA else publication.effective
        return self._look_up_in(image, node_id, api_key, version, body)

    def _look_up_in(self, image, node_id, api_key, version, body):
        reader = Reader(
            image=image,
            effective_image=image,
            node_id=node_id,
            listener_name=self.backend.settings.security.protocol,
            client=ANONYMOUS_CLIENT,
            authorizer=None,
            tokens=None,
            static_configs=memory_backend.STATIC_CONFIGS,
        )
        request = decode_request(api_key, version, encode_request(api_key, version, body))
        return memory_backend.read(api_key, version, request, reader)

    def active_controller(self):
        return next((node_id for node_id, node in self.backend.controllers.items() if node.is_active), None)

    # What can happen

    async def restart_broker(self, node_id, down_s, *, is_killed, accepts_early, opens_after_s, late_ms):
        """As in Kafka, the broker is unfenced first, and handles requests ``opens_after_s`` later."""
        broker = self.backend.broker(node_id)
        port = self.ports[node_id]
        with self.period("down", node_id):
            if is_killed:
                port.is_blocked = True
                for link in port.links:
                    link.abort()
            await broker.stop(controlled=not is_killed)
            port.is_blocked = True
            await asyncio.sleep(down_s / 2)
            if accepts_early:
                port.accepts_early = True
                port.pause()
            await asyncio.sleep(down_s / 2)
            broker.replay_delay_ms = late_ms
            await self.backend.start_broker(node_id)
            await asyncio.sleep(opens_after_s)
            port.is_blocked = port.accepts_early = False
            port.resume()

    async def format_again(self, cluster_id, down_s, *, opens_after_s):
        """Kills all nodes, and starts them with empty disks. The new log grows unseen for ``opens_after_s``."""
        old = self.backend
        with contextlib.ExitStack() as periods:
            for node_id, port in self.ports.items():
                periods.enter_context(self.period("down", node_id))
                port.is_blocked = True
                for link in port.links:
                    link.abort()
            self.note(f"the log ends at offset {old.head_offset}")
            await old.stop()
            await asyncio.sleep(down_s)
            self.backend = _with_empty_disks(replace(old.settings, cluster_id=cluster_id))
            await self.backend.start()
            for node_id, broker in self.backend.brokers.items():
                broker.replay_delay_ms = old.broker(node_id).replay_delay_ms
                broker.publish_delay_ms = old.broker(node_id).publish_delay_ms
            await asyncio.sleep(opens_after_s)
            self.note(f"the new log of cluster {cluster_id} is at offset {self.backend.head_offset}")
            self.log_number += 1
            for port in self.ports.values():
                port.is_blocked = False

    async def restart_controllers(self, node_ids, down_s, *, resign=False):
        nodes = [self.backend.controllers[node_id] for node_id in node_ids]
        self.note(f"controllers {node_ids} stop for {down_s} s; {self.active_controller()} is active")
        is_outage = len(nodes) > 1 or self.active_controller() in node_ids
        with self.period("leaderless") if is_outage else contextlib.nullcontext():
            await asyncio.gather(*(node.stop(resign=resign) for node in nodes))
            starting = asyncio.gather(*(self._start_controller(node, down_s) for node in nodes))
            if len(nodes) > 1:
                # A leader without a majority takes itself for active at first.
                await starting
            while self.active_controller() is None:  # noqa: ASYNC110 - the backend has no event for it
                await asyncio.sleep(0.05)
        await starting

    async def _start_controller(self, node, after_s):
        await asyncio.sleep(after_s)
        await node.start(self.backend._failed)

    async def pause_broker(self, node_id, duration_s):
        broker = self.backend.broker(node_id)
        with self.period("paused", node_id):
            broker.paused = True
            self.ports[node_id].pause()
            await asyncio.sleep(duration_s)
            broker.paused = False
            self.ports[node_id].resume()

    async def replay_late(self, node_id, delay_s, duration_s):
        broker = self.backend.broker(node_id)
        usual_ms = broker.replay_delay_ms
        with self.period("late", node_id, delay_s):
            broker.replay_delay_ms = round(1000 * delay_s)
            await asyncio.sleep(duration_s)
            broker.replay_delay_ms = usual_ms
            await asyncio.sleep(delay_s)

    @contextlib.contextmanager
    def stuck(self, node_id):
        """The broker responds, but replays no metadata."""
        broker = self.backend.broker(node_id)
        with self.period("stuck", node_id):
            broker.paused = True
            yield
            broker.paused = False

    @contextlib.contextmanager
    def without_heartbeats(self, node_id):
        """The controller fences the broker after 9 s, and unfences it at its next heartbeat."""
        lost = patch.object(self.backend.broker(node_id), "_heartbeat", lambda *_: asyncio.sleep(0))
        with self.period("without heartbeats", node_id), lost:
            yield

    @contextlib.contextmanager
    def cut_off(self, node_id):
        """The broker reaches no controller, so the requests that it forwards wait too."""
        with self.period("cut off", node_id), self.stuck(node_id), self.without_heartbeats(node_id):
            self._reconnected[node_id] = asyncio.Event()
            yield
            self._reconnected.pop(node_id).set()

    @contextlib.contextmanager
    def unreachable(self, node_id):
        """The broker's host drops all packets. Afterwards, TCP delivers the data of the connections that are left."""
        port = self.ports[node_id]
        with self.period("unreachable", node_id), self.cut_off(node_id):
            port.is_unreachable = True
            port.pause()
            yield
            port.is_unreachable = False
            port.resume()

    async def slow_down(self, node_id, delay_s, duration_s):
        with self.period("slow", node_id, delay_s):
            self.ports[node_id].delay_s = delay_s
            await asyncio.sleep(duration_s)
            self.ports[node_id].delay_s = 0.0
            await asyncio.sleep(delay_s)

    async def saturate(self, node_id, queue_s, duration_s):
        """Unlike `slow_down`, this delays nothing before the end of a login."""
        with self.period("slow", node_id, queue_s):
            self._queue_s[node_id] = queue_s
            await asyncio.sleep(duration_s)
            self._queue_s[node_id] = 0.0
            await asyncio.sleep(queue_s)

    async def load_machine(self, lateness_s, duration_s):
        clock = asyncio.get_running_loop().clock
        with self.period("busy"):
            clock.mean_lateness_s += lateness_s
            await asyncio.sleep(duration_s)
            clock.mean_lateness_s -= lateness_s

    def drop_connections(self, node_id):
        with self.period("dropping", node_id) as period:
            in_use = [link for link in self.ports[node_id].links if link.first_input and not link.ended]
            period.disconnected = frozenset(client_id_of(link.first_input[4:]) for link in in_use)
            for link in self.ports[node_id].links:
                link.abort()

    def silence_connections(self, node_id):
        """Loses all further data of the open connections for probes and routed reads."""
        self.note(f"the sidecar's own connections to broker {node_id} fall silent")
        links = self.ports[node_id].links
        silenced = tuple(link.peer for link in links if _is_the_sidecars_own(link) and not link.is_silent)
        self.periods.append(Period("silencing", node_id, elapsed_s(), elapsed_s(), silenced=silenced))
        for link in silenced:
            link.is_silent = True
            link.peer.is_silent = True

    def silences_noticed(self, since_s, until_s):
        """Returns the `silencing` periods whose first connection the sidecar has closed in this time."""

        def noticed_s(period):
            closes_s = (link.ended[1] for link in period.silenced if link.ended)
            return min((close_s for close_s in closes_s if close_s >= period.since_s), default=-math.inf)

        return [period for period in self.periods if since_s <= noticed_s(period) <= until_s]


def _broker_node(node_id, host, port):
    """A broker with a name binds an address of its own, which clients reach only by the network's routes."""
    bound = host if host[0].isdigit() else f"10.0.0.{node_id}"
    return BrokerNode(node_id=node_id, host=bound, port=port, advertised_host=host)


def produce_response(request_header, error_code=ErrorCode.NONE):
    """Returns the payload of the response to a Produce request for one partition."""
    version = request_header.api_version
    body = produced(version, moved=False)
    body["responses"][0]["partition_responses"][0]["error_code"] = error_code
    header = ResponseHeader(correlation_id=request_header.correlation_id)
    return encode_response_header(header, ApiKey.PRODUCE, version) + encode_response(ApiKey.PRODUCE, version, body)


def _with_empty_disks(settings):
    """Returns a backend whose nodes keep their data through restarts."""
    disks = defaultdict(CrashingDisk)

    def lasting_storage(_backend, node_id, voters):
        return lambda: CrashingStorage(disks[node_id], voters=voters)

    with patch.object(Backend, "_storage", lasting_storage):
        return Backend(settings)


def _is_the_sidecars_own(link):
    return link.first_input and CLIENT_ID.encode() not in link.first_input


def _newest(images):
    return sorted(images, key=lambda image: image.highest_offset)[-1:]


def _is_fenced(node_id, image):
    return image.cluster.brokers[node_id].fenced
