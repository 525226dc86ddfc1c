"""The tests of deleted topics on real Kafka cover every documented library, and each that gets a special treatment."""

import re

from tests.integration.writes.every_library import LIBRARIES, SOFTWARE, SURVIVE_DELETION
from tests.support.recipes import ROOT
from tidegate.sidecar.core.exchanges.libraries import OUTLASTS_MISSING_TOPIC, RETRIES_EACH_PARTITION

DOCUMENTED_AS = {"confluent-kafka (librdkafka)": "librdkafka", "@platformatic/kafka": "platformatic", "Java": "java"}


def test_every_documented_library_is_tested():
    section = (ROOT / "docs/clients.md").read_text().partition("## Tested clients")[2].partition("\n## ")[0]
    cells = re.findall(r"^\| (.+?) \| \d", section, re.MULTILINE) + re.findall(r"the library (\S+) \d", section)
    documented = {DOCUMENTED_AS.get(name, name) for cell in cells for name in cell.split(", ")}
    assert documented <= set(LIBRARIES)
    assert {"java", "kcat", "kafka-go"} <= documented


def test_every_library_that_gets_a_partial_refusal_is_tested():
    assert set(SOFTWARE.values()) >= RETRIES_EACH_PARTITION


def test_automatic_creation_is_delayed_only_for_libraries_that_survive_a_deletion():
    assert set(SOFTWARE.values()) >= OUTLASTS_MISSING_TOPIC
    assert {name for name in LIBRARIES if SOFTWARE[name] in OUTLASTS_MISSING_TOPIC} <= SURVIVE_DELETION
