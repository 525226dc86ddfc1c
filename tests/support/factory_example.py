"""`make example`: runs the Factory example of docs/reference/python.md on real Kafka, with and without the sidecar."""

import subprocess
import sys

from tests.support import change_then_use
from tests.support.kafka import KafkaCluster, jars
from tests.support.kafka.__main__ import say
from tests.support.recipes import ROOT, blocks

LAG_MS = 600
RUNS = 5
"""Clients choose brokers at random, so not every run meets the late broker."""
TIMEOUT_S = 120
EXPECTED = "b'first'"


def code_blocks(kafka, topic):
    """Returns the page's code with this topic, and with the brokers, the CA and the users of the test cluster."""
    names = {'"orders"': f'"{topic}"', '"admin': '"alice', '"billing': '"bob', "User:billing": "User:bob"}
    names |= {"kafka:9092": kafka.bootstrap, "kafka:9093": kafka.sasl_tls_bootstrap}
    names["ca.pem"] = str(kafka.authority.ca_file)
    code = blocks("python", ROOT / "docs/reference/python.md", "Factory")
    for written, actual in names.items():
        code = [block.replace(written, actual) for block in code]
    return code


def restrict(kafka, topics):
    """Makes these topics need an ACL, as is Kafka's default. The test cluster allows whatever has no ACL."""
    direct = change_then_use.Access(kafka.sasl_brokers, kafka.lagging_broker)
    change_then_use.prepare(direct, change_then_use.grant_then_produce_and_consume, topics, kafka.wait_caught_up)


def run(kafka, topic, *, has_sidecar):
    """Runs the example as a program; returns what it prints, or the last line of its traceback."""
    program = code_blocks(kafka, topic)[0]
    if not has_sidecar:
        program = program.replace("ConsistencyContextStore()", "ConsistencyContextStore.empty()")
    command = [sys.executable, "-c", program]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT_S, check=False)
    return (ended.stderr if ended.returncode else ended.stdout).strip().rpartition("\n")[2]


def main():
    """Prints the outcome of each run, and fails if a run with the sidecar does."""
    version = jars.VERSIONS[0]
    say(f"Starting Kafka {version} with three brokers. The first start downloads it.")
    if reason := jars.missing(version):
        sys.exit(f"The example needs real Kafka: {reason}")
    topics = [f"orders-{number}" for number in range(2 * RUNS)]
    with KafkaCluster(version=version, controllers=1) as kafka:
        restrict(kafka, topics)
        kafka.lag(LAG_MS)
        say(f"Broker {kafka.lagging_broker} gets each change {LAG_MS} ms late.")
        say("Each run creates a topic, grants access to it, and at once produces and consumes a record, with SASL_SSL.")
        say("\nWithout the sidecar:")
        for topic in topics[:RUNS]:
            say(f"  {run(kafka, topic, has_sidecar=False)}")
        say("\nWith the sidecar:")
        for topic in topics[RUNS:]:
            outcome = run(kafka, topic, has_sidecar=True)
            say(f"  {outcome}")
            if outcome != EXPECTED:
                sys.exit("The example has failed with the sidecar.")


if __name__ == "__main__":
    main()
