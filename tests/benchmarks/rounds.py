"""Runs loads on several routes to a broker in alternating rounds, so that a change in the machine's speed hits all."""

from collections import deque
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from statistics import fmean, median

from tests.benchmarks.peers import LoadError, client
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
    """What a round has measured, or all rounds together.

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
    """Returns the figures of all rounds together, by name of load and name of route.

    Raises:
        LoadError: There was no response to a load on one of the routes, a connection was closed, or responses were too
            small.
    """
    return {each.name: _in_turns(routes, each, rounds, seconds) for each in loads}


def together(rounds: Sequence[Figures]) -> Figures:
    """Returns the rate and the CPU time over all rounds, and the median of their latencies.

    The median of short rounds would leave out what a proxy does once a second.
    """
    rates = [each.rate for each in rounds]
    answered = [each for each in rounds if each.rate]
    return Figures(
        rate=fmean(rates),
        p50_us=median(each.p50_us for each in answered),
        p99_us=median(each.p99_us for each in answered),
        cpu_us=fmean([each.cpu_us for each in rounds], rates),
    )


def _in_turns(routes: Mapping[str, Route], load: Load, rounds: int, seconds: float) -> dict[str, Figures]:
    figures: dict[str, list[Figures]] = {name: [] for name in routes}
    with ExitStack() as clients:
        order = deque()
        for name, route in routes.items():
            opened = client(
                route.port, load.request, connections=load.connections, in_flight=load.in_flight, pid=route.pid or 0
            )
            order.append((name, clients.enter_context(opened)))
        for _ in range(rounds):
            # Kafka takes records faster after a pause, which would favour the first route.
            order.rotate()
            for name, run_round in order:
                found = run_round(seconds)
                if found.response_bytes < load.response_bytes_min:
                    expected = f"expected at least {load.response_bytes_min}"
                    raise LoadError(f"{load.name}: responses of {found.response_bytes:.0f} bytes, {expected}")
                figures[name].append(
                    Figures(rate=found.rate, p50_us=found.p50_us, p99_us=found.p99_us, cpu_us=found.cpu_us)
                )
    if missing := [name for name in routes if not any(each.rate for each in figures[name])]:
        raise LoadError(f"{load.name}: no response through {', '.join(missing)}")
    return {name: together(each) for name, each in figures.items()}
