"""The code that opens the README fails at late brokers, and passes through a sidecar with default settings."""

import pytest

from tests.support.recipes import ROOT, blocks
from tests.support.sidecar import SidecarProcess
from tidegate.testing.embedded_kafka import EmbeddedKafka

LAG_MS = 500
LONG_LAG_MS = 60_000
"""The direct read comes within this time on any machine."""


def run_example(bootstrap, topic):
    """Returns the names of the topics that the example prints."""
    (code,) = blocks("python", ROOT / "README.md")
    printed = []
    variables = {"print": printed.append}
    try:
        exec(code.replace("kafka:9092", bootstrap).replace("orders", topic), variables)  # noqa: S102 - the page is ours
    finally:
        # Closes the client, which a traceback would keep connected.
        variables.clear()
    return [each.topic for each in printed]


@pytest.mark.ci
def test_example_on_the_backend():
    with EmbeddedKafka() as cluster:
        with SidecarProcess(cluster.bootstrap) as sidecar:
            cluster.lag(LAG_MS)
            assert run_example(str(sidecar.bootstrap), "through") == ["through"]
        cluster.lag(LONG_LAG_MS)
        with pytest.raises(KeyError, match="direct"):
            run_example(cluster.bootstrap, "direct")


@pytest.mark.kafka
def test_example_on_kafka(kafka, sidecar, topic_name):
    kafka.lag_everywhere(LAG_MS)
    assert run_example(str(sidecar.bootstrap), topic_name) == [topic_name]
    kafka.lag_everywhere(None)
    with pytest.raises(KeyError, match=f"{topic_name}-direct"):
        run_example(kafka.bootstrap, f"{topic_name}-direct")
