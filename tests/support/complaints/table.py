"""Public complaints about stale metadata: what somebody did, what they saw, and what ends it.

It is the list of tests/integration/reads/test_public_complaints.py,
and the table in docs/bug-reports.md.
"""

import enum
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from tests.support.complaints import scripts


class Remedy(enum.Enum):
    """The `consistency.write_barrier` that ends a complaint."""

    SIDECAR = "none"
    """All clients use the sidecar. With the others, only the one that writes does."""
    VISIBLE = "visible"
    EFFECTIVE = "effective"


@dataclass(frozen=True, slots=True, kw_only=True)
class Complaint:
    """What somebody reported.

    Attributes:
        title: what they did.
        name: project and number.
        url: of the report.
        script: does it again.
        directly: what the script returns without Tidegate.
        remedy: what it needs to return None.
        prepare: makes what must be there before, with these `bootstrap.servers`, for this topic.
    """

    title: str
    name: str
    url: str
    script: scripts.Script
    directly: str
    remedy: Remedy = Remedy.SIDECAR
    prepare: Callable[[str, str], None] | None = None


_GITHUB: Final = "https://github.com"
AFTER_RESTART: Final = Complaint(
    title="restart the whole cluster, create a topic, then list the topics",
    name="kroxylicious 4750",
    url=f"{_GITHUB}/kroxylicious/kroxylicious/issues/4750",
    script=scripts.create_then_list,
    directly="the topic is missing",
)
COMPLAINTS: Final = (
    Complaint(
        title="create a topic, then list the topics",
        name="confluent-kafka-python 459",
        url=f"{_GITHUB}/confluentinc/confluent-kafka-python/issues/459",
        script=scripts.create_then_list,
        directly="the topic is missing",
    ),
    Complaint(
        title="create a topic, then describe its configs",
        name="AKHQ 403",
        url=f"{_GITHUB}/tchiotludo/akhq/issues/403",
        script=scripts.create_then_describe_configs,
        directly="`UNKNOWN_TOPIC_OR_PART`",
    ),
    Complaint(
        title="create a topic, then produce to it",
        name="librdkafka 4904",
        url=f"{_GITHUB}/confluentinc/librdkafka/issues/4904",
        script=scripts.create_then_produce,
        directly="`UNKNOWN_TOPIC_OR_PART`",
        remedy=Remedy.EFFECTIVE,
    ),
    Complaint(
        title="create a topic, then create it again because it is not found",
        name="kafka-ui 1613",
        url=f"{_GITHUB}/provectus/kafka-ui/issues/1613",
        script=scripts.create_if_absent,
        directly="first the topic is missing, then it already exists",
    ),
    Complaint(
        title="delete a topic, then list the topics",
        name="kafkajs 1476",
        url=f"{_GITHUB}/tulios/kafkajs/issues/1476",
        script=scripts.delete_then_list,
        directly="the topic is still there",
        prepare=scripts.create,
    ),
    Complaint(
        title="alter a config, then describe it",
        name="magic-modules 12570",
        url=f"{_GITHUB}/GoogleCloudPlatform/magic-modules/pull/12570",
        script=scripts.alter_then_describe,
        directly="the old value",
        prepare=scripts.create,
    ),
    Complaint(
        title="create an ACL that allows a produce, then produce",
        name="KAFKA-14535",
        url="https://issues.apache.org/jira/browse/KAFKA-14535",
        script=scripts.grant_then_produce,
        directly="`TOPIC_AUTHORIZATION_FAILED`",
        remedy=Remedy.EFFECTIVE,
        prepare=scripts.create_for_carol,
    ),
    Complaint(
        title="create a SCRAM credential, then log in",
        name="kroxylicious-junit5-extension 658",
        url=f"{_GITHUB}/kroxylicious/kroxylicious-junit5-extension/pull/658",
        script=scripts.create_credential_then_log_in,
        directly="`SASL_AUTHENTICATION_FAILED`",
        remedy=Remedy.EFFECTIVE,
    ),
    Complaint(
        title="create a topic, then count its partitions",
        name="dd-trace-dotnet 8629",
        url=f"{_GITHUB}/DataDog/dd-trace-dotnet/pull/8629",
        script=scripts.create_then_count_partitions,
        directly="0 partitions",
    ),
    Complaint(
        title=f"create {scripts.AT_ONCE} topics at once, then list the topics",
        name="franz-go 1430",
        url=f"{_GITHUB}/twmb/franz-go/pull/1430",
        script=scripts.create_many_at_once,
        directly=f"{scripts.AT_ONCE} of {scripts.AT_ONCE} topics are missing",
        remedy=Remedy.VISIBLE,
    ),
    AFTER_RESTART,
)


_PREVENTED_BY: Final = {
    Remedy.SIDECAR: "routing reads",
    Remedy.VISIBLE: "the write barrier, also with `visible`",
    Remedy.EFFECTIVE: "the write barrier",
}


def as_table() -> str:
    """Returns the table in docs/bug-reports.md."""
    header = "| Report | What the program did | Result without Tidegate | What prevents it |"
    rows = [header, "|---|---|---|---|"]
    for each in COMPLAINTS:
        report = f"[{each.name}]({each.url})"
        rows.append(f"| {report} | {each.title} | {each.directly} | {_PREVENTED_BY[each.remedy]} |")
    return "\n".join(rows) + "\n"
