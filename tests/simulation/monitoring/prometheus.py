"""Evaluates rules and queries on scrapes with promtool, every 30 seconds.

promtool can only compare a result with an expectation. So it is told to expect nothing, and its complaints are parsed.
"""

import json
import re
import subprocess
import tempfile
from collections import defaultdict
from itertools import pairwise
from pathlib import Path

from tests.simulation.monitoring.world import FIRST_SCRAPE_S, SCRAPE_S
from tests.support.monitoring import MONITORING, PACKAGE
from tests.support.programs import program

RULES = MONITORING / "rules.yaml"
STEP = SCRAPE_S / 60
_COMPLAINT = re.compile(r'# minute ([\d.]+)", time: \w+,\s+exp: nil\s+got: (.*)')
_SAMPLE = re.compile(r"\{(.*?)\} ([^,\s]+)")
_LABEL = re.compile(r'(\w+)="(.*?)"')
_MARKER = 'label_replace(vector(0), "marker", "yes", "", "")'
"""Part of every result, so that output which cannot be parsed never passes for an empty result."""


def evaluate(expression, *targets):
    """Returns the samples of an expression by minute, each as its labels and its value.

    Args:
        targets: for each process its scrapes, as dicts from series to value.
    """
    minutes = [STEP * (number + 1) for number in range(max(map(len, targets)))]
    used = set(re.findall(r"\w+", expression + RULES.read_text()))
    test = {
        "interval": f"{FIRST_SCRAPE_S}s",
        "input_series": [series for number, target in enumerate(targets) for series in _series(number, target, used)],
        "promql_expr_test": [
            {"expr": f"({expression}) or {_MARKER} # minute {minute}", "eval_time": f"{60 * minute:.0f}s"}
            for minute in minutes
        ],
    }
    output = _promtool({"rule_files": [str(RULES)], "evaluation_interval": f"{SCRAPE_S}s", "tests": [test]})
    results = {}
    for minute, text in _COMPLAINT.findall(output):
        samples = [(dict(_LABEL.findall(labels)), float(value)) for labels, value in _SAMPLE.findall(text)]
        samples.remove(({"marker": "yes"}, 0))
        results[float(minute)] = samples
    assert list(results) == minutes, output[:2000]
    return results


def firing(*targets):
    """Returns the periods in which each alert fires, such as ``{"BrokerDown 3": [(8.5, 14.0)]}`` for broker 3."""
    periods = defaultdict(list)
    alerts = 'group by (alertname, node_id) (ALERTS{alertstate="firing"})'
    for minute, samples in evaluate(alerts, *targets).items():
        for labels, _ in samples:
            found = periods[f"{labels['alertname'].removeprefix('Tidegate')} {labels.get('node_id', '')}".strip()]
            since = found.pop()[0] if found and found[-1][1] == minute else minute
            found.append((since, minute + STEP))
    return dict(periods)


def _series(instance, scrapes, used):
    for text in dict.fromkeys(text for scrape in scrapes for text in scrape):
        name, _, labels = text.removesuffix("}").partition("{")
        # promtool is slow to load series, and no rule reads most of them.
        if name in used:
            values = (
                f"_ {scrape[text]:f}" if text in scrape else "_ stale" if text in previous else "_ _"
                for previous, scrape in pairwise([{}, *scrapes])
            )
            yield {"series": f'{name}{{job="a",instance="{instance}",{labels}}}', "values": " ".join(values)}


def _promtool(tests):
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "test.json")
        file.write_text(json.dumps(tests))
        command = [program("promtool", PACKAGE), "test", "rules", file]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr
