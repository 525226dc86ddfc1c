"""Admin clients and producers, through the sidecar and directly. They record their calls, and judge nothing."""

import asyncio
import contextlib
import itertools
import math
from dataclasses import dataclass, field
from functools import partial

from tests.simulation.whole.cluster import BROKERS, CLIENT_ID
from tests.simulation.whole.logins import PLAIN, LoginFailed, log_in
from tests.support.simulated_time import elapsed_s
from tests.unit.sidecar.net.messages import request
from tidegate.codec import decode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import peek_correlation_id, response_body_offset

REQUEST_TIMEOUT_S = 30
RECONNECT_BACKOFF_S = 0.1
LINGER_S = 1.5
THROUGH, DIRECT = "through", "direct"
_VERSIONS = ApiKey.API_VERSIONS, 3, {"client_software_name": "apache-kafka-java", "client_software_version": "4.0.0"}
_RESULTS = ("topics", "responses", "results")
_RETENTION = {"name": "retention.ms", "value": "1234567"}
_BROKER_RETENTION = {"name": "log.retention.ms", "value": "7654321"}


@dataclass(frozen=True)
class Register:
    """A `topic`, its `config` or its `acl`: 1 while it exists, else 0."""

    kind: str
    topic: str

    def __str__(self):
        return f"{self.kind} {self.topic}"

    def write(self, value, timeout_ms):
        if self.kind == "config":
            resource = {"resource_type": 2, "resource_name": self.topic, "configs": [_RETENTION]}
            return ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource]}
        if self.kind == "acl":
            acl = {"resource_type": 2, "resource_name": self.topic, "resource_pattern_type": 3, "host": "*"}
            acl |= {"principal": "User:ann", "operation": 3, "permission_type": 3}
            return ApiKey.CREATE_ACLS, 3, {"creations": [acl]}
        if not value:
            return ApiKey.DELETE_TOPICS, 5, {"topic_names": [self.topic], "timeout_ms": timeout_ms}
        topic = {"name": self.topic, "num_partitions": 1, "replication_factor": 1}
        return ApiKey.CREATE_TOPICS, 7, {"topics": [topic], "timeout_ms": timeout_ms}

    def read(self):
        if self.kind == "config":
            # Version 3 has no room for a ConsistencyState.
            resource = {"resource_type": 2, "resource_name": self.topic, "configuration_keys": [_RETENTION["name"]]}
            return ApiKey.DESCRIBE_CONFIGS, 3, {"resources": [resource]}
        if self.kind == "acl":
            query = {"resource_type_filter": 2, "resource_name_filter": self.topic, "pattern_type_filter": 3}
            query |= {"principal_filter": None, "host_filter": None, "operation": 1, "permission_type": 1}
            return ApiKey.DESCRIBE_ACLS, 3, query
        return ApiKey.METADATA, 12, {"topics": [{"name": self.topic}], "allow_auto_topic_creation": False}

    def value_in(self, response):
        if self.kind == "config":
            return int(any(each["value"] == _RETENTION["value"] for each in response["results"][0]["configs"]))
        return int(bool(response["resources"]) if self.kind == "acl" else not response["topics"][0]["error_code"])


@dataclass(frozen=True)
class OwnData:
    """The `log directories` or the `configs` of one broker, which no other broker can tell."""

    kind: str
    node_id: int

    def __str__(self):
        return self.kind

    def read(self):
        if self.kind == "configs":
            resource = {"resource_type": 4, "resource_name": str(self.node_id), "configuration_keys": None}
            return ApiKey.DESCRIBE_CONFIGS, 4, {"resources": [resource]}
        return ApiKey.DESCRIBE_LOG_DIRS, 4, {"topics": None}


@dataclass(frozen=True)
class BrokerConfig:
    """A register like `Register`: 1 once a config of one broker has been altered. Only that broker can tell."""

    node_id: int
    kind = "broker config"

    def __str__(self):
        return f"config of broker {self.node_id}"

    def write(self, _value, _timeout_ms):
        resource = {"resource_type": 4, "resource_name": str(self.node_id), "configs": [_BROKER_RETENTION]}
        return ApiKey.INCREMENTAL_ALTER_CONFIGS, 1, {"resources": [resource]}

    def read(self):
        return OwnData("configs", self.node_id).read()

    def value_in(self, response):
        return int(any(each["value"] == _BROKER_RETENTION["value"] for each in response["results"][0]["configs"]))


@dataclass
class Call:
    """A `read`, `write` or `produce`, or an `inspection` of `OwnData`.

    Attributes:
        failure: the error code's name, `closed` or `timed out`; empty if the call has worked.
        is_running: an earlier call has worked on its connection.
        twin: the same call of a direct client, at the same time.
        counted: the brokers that the sidecar's metrics have counted as given up during the call.
        live: the brokers that were live throughout a write.
        lacking: the live brokers that lacked a write when it returned.
        fenced: the brokers that some broker still showed as fenced when a write was sent.
        head_offset: the offset of the last committed record when a write was sent.
        log_number: the cluster's `log_number` when the request was sent.
        outlives_log: the call has returned after the cluster was formatted again.
    """

    route: str
    kind: str
    register: Register | OwnData
    called_s: float = field(default_factory=elapsed_s)
    returned_s: float = math.inf
    node_id: int | None = None
    value: int | None = None
    failure: str = ""
    is_running: bool = False
    twin: "Call | None" = None
    counted: frozenset = frozenset()
    live: frozenset = frozenset()
    lacking: tuple = ()
    fenced: frozenset = frozenset()
    head_offset: int = -1
    log_number: int = 0
    outlives_log: bool = False
    mechanism: str | None = PLAIN

    def __str__(self):
        outcome = self.failure or ("ok" if self.value is None else self.value)
        times = f"{self.called_s:.3f} to {self.returned_s:.3f}"
        return f"{self.route} {self.kind} of {self.register} at broker {self.node_id}, {times}: {outcome}"


def client_id(route, name):
    return f"{CLIENT_ID}-{route}.{name}"


class Client:
    """Tries the brokers in turn until it has a connection. Like librdkafka's admin client, it sends no call twice."""

    def __init__(self, world, route, name, node_id, mechanism=PLAIN):
        self.node_id = node_id
        self._mechanism = mechanism
        self._world = world
        self._route = route
        self._client_id = client_id(route, name)
        self.round_trips = 0
        self._correlation_ids = itertools.count()
        self._reader = self._writer = None

    async def call(self, kind, register, *requests, value=None):
        """Sends the requests at once, and returns the `Call` with the outcome of the last."""
        call = Call(self._route, kind, register, value=value, mechanism=self._mechanism)
        call.is_running = self._is_connected()
        before = self._world.given_up()
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                await self.connect()
            call.log_number = self._world.cluster.log_number
            if kind == "write":
                call.fenced = self._world.cluster.fenced_anywhere()
                call.head_offset = self._world.cluster.backend.head_offset
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                response = await self.ask(*requests)
        except (OSError, EOFError) as error:
            call.failure = "timed out" if isinstance(error, TimeoutError) else "closed"
            self.close()
        else:
            items = [response, *(item for key in _RESULTS for item in response.get(key, ()))]
            code = ErrorCode(next(filter(None, (item.get("error_code") for item in items)), 0))
            if code and (kind, code) != ("read", ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
                call.failure = code.name
            elif kind == "read":
                call.value = register.value_in(response)
        call.node_id = self.node_id
        call.returned_s = elapsed_s()
        call.outlives_log = call.log_number != self._world.cluster.log_number
        call.counted = frozenset(self._world.given_up() - before)
        self._world.record(call)
        return call

    async def ask(self, *requests):
        for sent in [self.send(each) for each in requests]:
            response = await self.receive(*sent)
        self.round_trips += 1
        return response

    def send(self, asked):
        """Returns the arguments for `receive`."""
        api_key, version, body = asked
        correlation_id = next(self._correlation_ids)
        self._writer.write(request(api_key, version, correlation_id, body, about=self._client_id))
        return correlation_id, api_key, version

    def send_bytes(self, data):
        self._writer.write(data)

    def reset(self):
        """Ends the connection with a TCP reset, which follows the data that was sent."""
        link = self._writer.transport
        other = link.peer
        link.peer = None
        loop = asyncio.get_running_loop()
        breaks = partial(loop.call_soon, lambda: other.ended or other.breaks(ConnectionResetError()))
        loop.clock.arrive_at(loop.time() + loop.latency_s, breaks)

    async def receive(self, correlation_id, api_key, version):
        payload = await self._reader.readexactly(int.from_bytes(await self._reader.readexactly(4)))
        assert peek_correlation_id(payload) == correlation_id
        return decode_response(api_key, version, payload, response_body_offset(payload, api_key, version))

    async def open(self, address, connect_timeout_s=None):
        async with asyncio.timeout(connect_timeout_s):
            self._reader, self._writer = await asyncio.open_connection(*address)
        self.round_trips += 1
        await self.ask(_VERSIONS)
        if self._world.cluster.has_logins and self._mechanism is not None:
            await log_in(self.ask, self._mechanism)

    def _is_connected(self):
        return self._writer is not None and not self._reader.at_eof()

    async def connect(self):
        while not self._is_connected():
            self.close()
            try:
                await self.open(self._world.addresses[self._route][self.node_id])
            except (OSError, EOFError, LoginFailed):
                self.close()
                self.node_id = self.node_id % len(BROKERS) + 1
                await asyncio.sleep(RECONNECT_BACKOFF_S)

    def delay_requests(self, delay_s):
        self._writer.transport.peer.extra_latency_s = delay_s

    def stop_reading(self):
        """Needs the sockets of `tcp`. A kernel keeps the buffers of such a connection small."""
        transport = self._writer.transport
        transport.pause_reading()
        transport.socket.buffer_bytes = 16_384
        transport.socket.other.buffer_bytes = 16_384

    def close(self):
        if self._writer is not None:
            self._writer.close()
        self._writer = None


async def write(world, dice, name, route, pause_s):
    """Runs short programs, each with its own client id."""
    for number in itertools.count():
        topic = f"{name}-{number}"
        second = Register(dice.choice(("topic", "topic", "config", "acl")), topic)
        with contextlib.closing(Client(world, route, topic, dice.choice(list(BROKERS)))) as client:
            for register, value in ((Register("topic", topic), 1), (second, int(second.kind != "topic"))):
                await asyncio.sleep(dice.expovariate(1 / pause_s))
                if world.is_over:
                    return
                world.registers.append(register)
                asked = register.write(value, dice.choice((2000, 5000, 25_000)))
                if (await client.call("write", register, asked, value=value)).failure:
                    break


async def once(world, name, kind, node_id, after_s):
    """Connects now, makes one call later, and stays connected while a second response might come."""
    routes = (THROUGH, DIRECT) if kind == "read" else (THROUGH,)
    clients = [Client(world, route, name, node_id) for route in routes]
    await asyncio.gather(asyncio.sleep(after_s), *(client.connect() for client in clients))
    # The clients sleep with the loop, so only a request that is under way can arrive while a timer is late.
    clients[0].delay_requests(0.02)
    if kind == "read":
        register = Register("config", world.registers[-1].topic)
        await _call_both(clients, kind, register, [register.read()])
    else:
        register = Register("topic", name)
        await clients[0].call(kind, register, register.write(1, 25_000), value=1)
    await asyncio.sleep(LINGER_S)
    for client in clients:
        client.close()


async def _call_both(clients, kind, register, requests):
    through, direct = await asyncio.gather(*(client.call(kind, register, *requests) for client in clients))
    through.twin = direct


async def stay(world, dice, name, node_id, pause_s, mechanism=PLAIN):
    """One connection of an application that is running already. It reads the latest change now and then."""
    clients = [Client(world, route, name, node_id, mechanism) for route in (THROUGH, DIRECT)]
    while not world.is_over:
        register = world.registers[-1]
        await _call_both(clients, "read", register, [register.read()])
        await asyncio.sleep(dice.uniform(0, 2 * pause_s))
    for client in clients:
        client.close()


async def inspect_brokers(world, dice, duration_s, *, alters_configs):
    """An operator's tool, which asks every broker about itself, through the sidecar and directly.

    With ``alters_configs``, the tool ends by altering a config of each broker, and reading that config.
    """
    end_s = elapsed_s() + duration_s

    async def inspect(node_id):
        clients = [Client(world, route, "tool", node_id) for route in (THROUGH, DIRECT)]
        # A client that could not connect has moved on to another broker.
        while elapsed_s() < end_s and all(client.node_id == node_id for client in clients):
            data = OwnData(dice.choice(("log directories", "configs")), node_id)
            await _call_both(clients, "inspection", data, [data.read()])
            await asyncio.sleep(dice.uniform(0, 1))
        register = BrokerConfig(node_id)
        if alters_configs and clients[0].node_id == node_id:
            await clients[0].call("write", register, register.write(1, 0), value=1)
        if alters_configs and all(client.node_id == node_id for client in clients):
            await _call_both(clients, "read", register, [register.read()])
        for client in clients:
            client.close()

    await asyncio.gather(*map(inspect, BROKERS))


async def in_pairs(world, dice, name, kind, pause_s):
    """Makes each call through the sidecar and directly. A producer refreshes its metadata ahead of some records."""
    while not world.is_over:
        node_id = dice.choice(list(BROKERS))
        clients = [Client(world, route, name, node_id) for route in (THROUGH, DIRECT)]
        for number in range(dice.choice((3, 40))):
            await asyncio.sleep(dice.expovariate(1 / pause_s))
            if world.is_over:
                break
            register = dice.choice(world.registers[-4:])
            requests = [register.read()]
            if kind == "produce":
                register = world.registers[0]
                records = {"name": register.topic, "partition_data": [{"index": 0, "records": b"record"}]}
                refresh = [register.read()] if number == 0 or dice.random() < 0.3 else []
                requests = [*refresh, (ApiKey.PRODUCE, 9, {"acks": 1, "topic_data": [records]})]
            await _call_both(clients, kind, register, requests)
        for client in clients:
            client.close()
