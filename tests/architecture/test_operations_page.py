"""Each log line in docs/reference/messages.md has a test that fails unless it is logged: the marker `logs`."""

import re
from pathlib import Path

from tests.support.recipes import section

TESTS = Path(__file__).parents[1]
SELF_EXPLANATORY = {
    "Bulk provisioning is faster",
    "DescribeQuorum fails",
    "DescribeQuorum is refused",
    "a broker reports a cluster id other than",
    "a port of this sidecar",
    "are acknowledged at once",
    "blanks around the secret",
    "cannot authenticate again",
    "cannot be renewed, and remains in use",
    "cannot be used: ",
    "cannot be written:",
    "cannot describe the cluster",
    "changed, but not applied until a restart",
    "closed a new connection before its first response",
    "events are missing in logging.audit_file",
    "from systemd is ignored",
    "from systemd is not in the configuration",
    "give each sidecar its own node_ports",
    "has a certificate that expired on",
    "has not logged in, so",
    "has read nothing for",
    "is down:",
    "is mounted as a single file",
    "is no longer listed by the cluster",
    "is not applied, because it weakens security",
    "is reached",
    "is valid only until",
    "its certificate was verified with a former",
    "its response may be stale",
    "leads to another broker",
    "log lines were dropped",
    "malformed response from",
    "metadata offset has ever moved",
    "no port is left for broker",
    "not ready:",
    "now leads to cluster",
    "probes are throttled",
    "re-authentication failed",
    "received a possibly stale",
    "reload failed",
    "serves only IPv6",
    "systemd has not renewed its copy",
    "the client does not trust the listener's certificate",
    "the client does not use TLS",
    "the cluster id changed",
    "the limit of open files",
    "the metadata log was recreated",
    "the new configuration weakens security",
    "the previous credentials remain in use",
    "the sidecar cannot be restarted",
    "the store does not belong to this cluster",
    "tried to authenticate, but listener",
    "unexpected, please report",
    "until the last metadata changes are applied",
    "upgrade failed, the running version keeps serving",
    "upgrade postponed for up to",
    "was fenced by the controllers",
    "was not ready for a topic that it leads",
    "were not known to be applied",
    "which names the sidecar's host",
    "which this version of Tidegate does not know",
}
"""Lines that have a test, but no entry on the page, because an entry would only repeat the line."""


def test_each_explained_line_is_caused_by_a_test():
    entries = section(TESTS.parent / "docs/reference/messages.md", "Log lines")
    explained = set(re.findall(r"^- A log line with `([^`]+)`", entries, re.MULTILINE))
    tests = "".join(path.read_text(encoding="utf-8") for path in TESTS.rglob("test_*.py"))
    assert explained
    assert len(explained) == entries.count("\n- ")
    assert not explained & SELF_EXPLANATORY
    assert explained | SELF_EXPLANATORY == set(re.findall(r'pytest\.mark\.logs\("(.+?)"\)', tests))
