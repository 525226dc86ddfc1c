"""Judges metrics, alerts and the dashboard by what really happens to the cluster of the whole simulation.

    python -m tests.simulation.monitoring --help        lists the incidents
    python -m tests.simulation.monitoring late-2s       prints its gauges beside the truth, and its alerts

`incidents` says what happens, `world` runs that and scrapes the sidecar, and `prometheus` evaluates the scrapes.
The rule: a report shows a condition while it holds, stops soon after it ends, and has no value rather than a wrong 0.
"""
