"""Runs a workload before a late broker, directly and through the sidecar."""

import os
from concurrent.futures import ThreadPoolExecutor

from tests.support.change_then_use import Access, failures, late_group, prepare

ROUNDS = 20 if os.environ.get("TIDEGATE_NIGHTLY") else 2
DIRECT_ROUNDS_MAX = 8
LAG_MS = 600


def compare(kafka, sidecar, cases, prefix, *, settle, lag, rounds=ROUNDS):
    """Asserts that each case fails directly, and in no round through the sidecar."""
    direct, through = (Access(nodes, kafka.lagging_broker) for nodes in (kafka.sasl_brokers, sidecar.nodes))
    names = {case: [f"{prefix}-{case.__name__}-{n}" for n in range(rounds + DIRECT_ROUNDS_MAX)] for case in cases}
    late_group(direct)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda case: prepare(direct, case, names[case], settle), cases))
    lag()
    failed = {case.__name__: failures(through, case, names[case][:rounds]) for case in cases}
    assert not any(failed.values()), f"{failed}\n{sidecar.log_tail()}"
    for case in cases:
        assert any(failures(direct, case, [name]) for name in names[case][rounds:]), case.__name__
