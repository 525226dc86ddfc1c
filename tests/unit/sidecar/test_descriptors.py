"""The number of files that the sidecar may open."""

import resource
import subprocess
import sys

import pytest

from tests.support.waiting import PATIENCE_S
from tidegate.sidecar import descriptors

PROGRAM = """
import resource
from unittest.mock import Mock, patch

from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar import process

_, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
resource.setrlimit(resource.RLIMIT_NOFILE, (64, hard))
with patch.object(process, "uvloop"), patch.object(process, "serve", Mock()):
    process.run(SidecarConfig.model_validate({"cluster": {"bootstrap_servers": ["kafka:9092"]}}))
soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
assert soft == hard or (hard == resource.RLIM_INFINITY and soft == 10_240)
"""


@pytest.mark.ci
def test_a_sidecar_may_open_all_files_that_the_system_allows() -> None:
    subprocess.run([sys.executable, "-c", PROGRAM], timeout=PATIENCE_S, check=True)


def test_an_infinite_limit_that_is_refused_gives_way_to_the_highest_of_macos(monkeypatch):
    limits = [(256, resource.RLIM_INFINITY)]

    def set_limit(_kind, limit):
        if limit[0] == resource.RLIM_INFINITY:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(limit)

    monkeypatch.setattr(resource, "getrlimit", lambda _kind: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    descriptors.raise_limit()
    assert limits[-1] == (10_240, resource.RLIM_INFINITY)
