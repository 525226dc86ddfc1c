"""Prints the gauges of an incident beside the truth, and when its alerts fire."""

import argparse
from functools import partial

from tests.simulation.monitoring.incidents import INCIDENTS, VICTIM
from tests.simulation.monitoring.prometheus import firing
from tests.simulation.monitoring.world import World

show = partial(print, flush=True)


def describe(scrape, node_id):
    lag = scrape.lags.get(node_id)
    truth = "is stopped" if lag is None else f"lacks {lag.records} records, {lag.seconds:.1f} s"
    gauges = {name: scrape.gauge(name, node_id) for name in ("up", "lag_records", "lag_seconds", "delay_seconds_count")}
    gauges["delay_ms"] = scrape.rows.get(node_id, {}).get("delay_ms")
    reported = ", ".join(f"{name} {value:.4g}" for name, value in gauges.items() if value is not None)
    return f"broker {node_id} {truth}; reported: {reported}"


parser = argparse.ArgumentParser(prog="python -m tests.simulation.monitoring", description=__doc__)
parser.add_argument("incident", choices=INCIDENTS)
parser.add_argument("--seed", type=int, default=0)
parser.add_argument("--broker", type=int, default=VICTIM)
arguments = parser.parse_args()
world = World(INCIDENTS[arguments.incident], arguments.seed).run()
for minute, text in sorted(world.story + [(each.minute, describe(each, arguments.broker)) for each in world.scrapes]):
    show(f"{minute:6.2f} {text}")
show("alerts:", firing([scrape.sidecar for scrape in world.scrapes]))
