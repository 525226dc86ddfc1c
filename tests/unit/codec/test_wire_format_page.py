"""The bytes, versions and codes in docs/reference/wire-format.md are those of the codec."""

import re

from tests.support.recipes import ROOT, blocks
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.consistency_state import STALE_METADATA, ConsistencyState
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import response_state
from tidegate.codec.registry import known_versions, request_header_version
from tidegate.codec.timeouts import ON_ERROR

PAGE = ROOT / "docs/reference/wire-format.md"


def test_example():
    (example,) = blocks("text", PAGE)
    tags = bytes.fromhex("".join(line.split()[0] for line in example.splitlines()))
    correlation_id = bytes(4)
    state = response_state(correlation_id + tags, ApiKey.METADATA, 9)
    assert state == ConsistencyState(cluster_id="prod", consistency_token=30)


def test_versions():
    rows = re.findall(r"^\| \w+ \| (\d+) \| (\d+) \|$", PAGE.read_text(), re.MULTILINE)
    first_flexible = {
        api_key: min(version for version in known_versions(api_key) if request_header_version(api_key, version) == 2)
        for api_key in ON_ERROR
    }
    assert {int(api_key): int(version) for api_key, version in rows} == first_flexible


def test_error_codes():
    rows = re.findall(r"^\| `([A-Z_]+)` \| (\d+) \|", PAGE.read_text(), re.MULTILINE)
    assert {name: int(code) for name, code in rows} == {
        "INCONSISTENT_CLUSTER_ID": ErrorCode.INCONSISTENT_CLUSTER_ID,
        "STALE_METADATA": STALE_METADATA,
    }
