"""Runs loads on several routes to a broker in alternating rounds; the median of each figure counts."""

from collections import deque
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from statistics import median

from tests.benchmarks.peers import LoadError, load
from tests.benchmarks.routes import Route


@dataclass(frozen=True, slots=True, kw_only=True)
class Load:
    """The load of a client.

    Attributes:
        name: of the row in a table.
        request: a complete frame.
        connections: their number.
        in_flight: requests in flight on each.
        response_bytes_min: the minimum size of a response; smaller ones are errors.
    """

    name: str
    request: bytes
    connections: int
    in_flight: int
    response_bytes_min: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Figures:
    """What a round has measured, or the medians of all rounds.

    Attributes:
        rate: responses a second.
        p50_us, p99_us: the latency.
        cpu_us: the proxy's CPU time for each request; 0 without a proxy.
    """

    rate: float
    p50_us: float = 0.0
    p99_us: float = 0.0
    cpu_us: float


def in_turns(
    routes: Mapping[str, Route], loads: Sequence[Load], *, rounds: int, seconds: float
) -> dict[str, dict[str, Figures]]:
    """Returns the medians of each route, by name of load and name of route.

    Ignores rounds without any response, which happen if the machine pauses.

    Raises:
        LoadError: There was no response to a load on one of the routes, a connection was closed, or responses were too
            small.
    """
    found: dict[str, dict[str, list[Figures]]] = {each.name: {name: [] for name in routes} for each in loads}
    order = deque(routes.items())
    for _ in range(rounds):
        # Kafka takes records faster after a pause, which would favour the first route.
        order.rotate()
        for each in loads:
            for name, route in order:
                if (figures := _once(route, each, seconds)) is not None:
                    found[each.name][name].append(figures)
    for load_name, of_load in found.items():
        if missing := [name for name in routes if not of_load[name]]:
            raise LoadError(f"{load_name}: no response through {', '.join(missing)}")
    return {load_name: {name: medians(of_load[name]) for name in routes} for load_name, of_load in found.items()}


def medians(rounds: Sequence[Figures]) -> Figures:
    """Returns the median of each figure."""
    return Figures(**{name: median(getattr(each, name) for each in rounds) for name in asdict(rounds[0])})


def _once(route: Route, of: Load, seconds: float) -> Figures | None:
    found = load(
        route.port, of.request, connections=of.connections, in_flight=of.in_flight, seconds=seconds, pid=route.pid or 0
    )
    if found is None:
        return None
    if found.response_bytes < of.response_bytes_min:
        raise LoadError(
            f"{of.name}: responses of {found.response_bytes:.0f} bytes, expected at least {of.response_bytes_min}"
        )
    return Figures(rate=found.rate, p50_us=found.p50_us, p99_us=found.p99_us, cpu_us=found.cpu_us)
