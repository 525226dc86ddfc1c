"""The clients of the simulated application: when they connect, authenticate, send requests, leave and return."""

from dataclasses import dataclass
from random import Random
from typing import TYPE_CHECKING

from tests.simulation.clients import Client
from tests.simulation.requests import ABOUT_ONE_BROKER, PlannedRequest, draw, draw_weights
from tidegate.codec.api_keys import ApiKey
from tidegate.sidecar.core.cluster.ids import OWN, NodeId

if TYPE_CHECKING:
    from tests.simulation.world import World


@dataclass(slots=True)
class Plan:
    """One client of the application, and the requests that it has yet to send."""

    name: str
    client_id: str
    principal: str
    bursts: list[list[PlannedRequest]]


class Application:
    """The clients of the sidecar.

    Attributes:
        session_names: those of all clients so far.
    """

    def __init__(self, world: "World") -> None:
        self._world = world
        self._scenario, self._clock = world.scenario, world.clock
        self._random, self._login_random = world.random, world.login_random
        self.session_names: set[str] = set()
        self._plans: dict[Client, Plan] = {}
        self._weights = draw_weights(world.random)
        self._config_random = Random(f"altered configs {world.scenario.seed}")
        self._altering_share = self._config_random.choice((0.0, 0.1))

    def start(self) -> None:
        """Plans when each client connects, and what it sends."""
        scenario, random = self._scenario, self._random
        for number in range(scenario.clients):
            share = draw(random, scenario.requests // scenario.clients + 1, self._weights)
            if scenario.outage_follows_write:
                share = list(_with_deletions(random, share))
            plan = Plan(
                f"client-{number}", f"app-{number % 2}", self.principal(), _bursts(random, share, scenario.burst)
            )
            self._clock.after(random.uniform(0, 60), self.open, plan)
        if scenario.stuck_ms:
            for node_id in self._world.members:
                self._clock.after(random.uniform(0, 60), self._inspect, NodeId(node_id), None)

    def _inspect(self, node_id: NodeId, client: Client | None) -> None:
        """An operator's tool asks one broker for its log directories or its configs, again and again.

        In half of the seeds, the tool sometimes alters that broker's configs first, or the defaults of all brokers.
        """
        if self._world.healed:
            return
        if client is None or client.closed:
            client = self.connect(Plan(f"tool-{node_id}", "app-0", self.principal(), []), node_id)
        if client is not None and not client.expected:
            if self._config_random.random() < self._altering_share:
                broker = self._config_random.choice((str(node_id), str(node_id), ""))
                client.submit([PlannedRequest(api_key=ApiKey.ALTER_CONFIGS, altered_broker=broker)])
            client.submit(self._random.choices(ABOUT_ONE_BROKER, k=self._random.randint(1, 2)))
        self._clock.after(self._random.uniform(20, 200), self._inspect, node_id, client)

    def open(self, plan: Plan) -> None:
        """Connects a client, if necessary later, and plans when it sends its requests."""
        client = self.connect(plan)
        if client is None:
            self._clock.after(self._random.uniform(5, 30), self.open, plan)
            return
        delay_ms = 0.0
        for burst in plan.bursts:
            self._clock.after(delay_ms, self._submit, client, plan, burst)
            delay_ms += self._random.uniform(0, self._scenario.duration_ms * 1.2 / max(len(plan.bursts), 1))
        if self._random.random() < 0.2:
            self._clock.after(self._random.uniform(0, delay_ms + 1), client.leave)

    def visit(self, node_id: int) -> None:
        """A new client of the application connects to a broker, just after a fault."""
        if not self._world.healed:
            bursts = draw(self._random, 2, self._weights)
            plan = Plan("visitor", f"app-{self._random.randint(0, 1)}", self.principal(), [bursts])
            client = self.connect(plan, NodeId(node_id))
            if client is not None:
                self._submit(client, plan, bursts)

    def repeat(self, planned: PlannedRequest) -> None:
        """A client repeats a write on a new connection, because it has got no response."""
        if not self._world.healed:
            self.open(Plan("repeater", "app-0", self.principal(), [[planned]]))

    def connect(self, plan: Plan, node_id: NodeId | None = None) -> Client | None:
        """Connects a client to a broker, or to the bootstrap port; None if the core refuses it."""
        if node_id is None and self._random.random() < 0.7:
            node_id = NodeId(self._random.choice(self._world.members))
        identity = None if self._scenario.principals else OWN
        connection = self._world.driver.core.open_client(node_id, identity)
        if connection is None and self._world.healed:
            connection = self._world.driver.core.open_client(None, identity)
        if connection is None:
            return None
        client = Client(self._world.driver, plan.name, plan.client_id, plan.principal, connection)
        self._world.driver.clients[connection] = client
        self._plans[client] = plan
        self.session_names.add(connection.session_name)
        if self._scenario.principals and self._login_random.random() < self._scenario.repeatable_logins:
            self._clock.after(self._login_random.uniform(0, 10), self._log_in, client)
        return client

    def principal(self) -> str:
        """Returns the principal of a new client."""
        principals = self._scenario.principals
        return f"user-{self._login_random.randrange(principals)}" if principals else "sidecar"

    def _log_in(self, client: Client) -> None:
        """A client has authenticated; it may do so again later."""
        if client.closed:
            return
        self._world.driver.identities.logged_in(client, fresh=self._login_random.random() < 0.3)
        if self._login_random.random() < self._scenario.reauthentications:
            self._clock.after(self._login_random.uniform(20, 200), self._log_in_again, client)

    def _log_in_again(self, client: Client) -> None:
        if not client.closed:
            self._world.counts["reauthenticated"] += 1
            self._world.driver.identities.logs_in(client)
            self._clock.after(self._login_random.uniform(0, 20), self._log_in, client)

    def _submit(self, client: Client, plan: Plan, burst: list[PlannedRequest]) -> None:
        if not client.closed and not self._world.healed:
            plan.bursts.remove(burst)
            client.submit(burst)

    def client_left(self, client: Client) -> None:
        """A client has disconnected; the application may reconnect to send the rest of its requests."""
        plan = self._plans.pop(client)
        if plan.bursts and not self._world.healed:
            self._clock.after(self._random.uniform(1, 60), self.open, plan)


def _with_deletions(random, requests):
    for planned in requests:
        yield planned
        if planned.api_key is ApiKey.CREATE_TOPICS and random.random() < 0.5:
            yield PlannedRequest(api_key=ApiKey.DELETE_TOPICS, undoes=True)


def _bursts(random: Random, bursts: list[PlannedRequest], burst: float) -> list[list[PlannedRequest]]:
    groups: list[list[PlannedRequest]] = [[]]
    for planned in bursts:
        if groups[-1] and random.random() > burst:
            groups.append([])
        groups[-1].append(planned)
    return groups
