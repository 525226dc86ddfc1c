"""The configurations in the README and docs/ are valid, completed with what each example leaves out."""

from typing import Any, Final

import pytest
import yaml

from tests.support.recipes import ROOT, blocks
from tidegate.config.load import parse_backend, parse_sidecar

PAGES: Final = (
    "README.md",
    "docs/reference/backend.md",
    "docs/reference/commands.md",
    "docs/reference/configuration.md",
    "docs/reference/logins.md",
    "docs/security.md",
)
EXAMPLES: Final = [(page, block) for page in PAGES for block in blocks("yaml", ROOT / page)]
OF_A_BACKEND: Final = {"cluster_id", "quorum", "security"}
SIDECAR: Final = {"cluster": {"bootstrap_servers": ["kafka-1:9092"]}}
NODES: Final = [
    {"id": 1, "roles": ["controller", "broker"], "listen": "127.0.0.1:9092", "controller_listen": "127.0.0.1:9093"}
]


@pytest.mark.parametrize(("page", "example"), EXAMPLES, ids=[f"{page}-{at}" for at, (page, _) in enumerate(EXAMPLES)])
def test_documented_configuration_is_valid(page: str, example: str) -> None:
    written: dict[str, Any] = yaml.safe_load(example)
    if written.keys() & OF_A_BACKEND:
        if written.get("nodes", ["..."]) == ["..."]:
            written["nodes"] = NODES
        parse_backend(yaml.safe_dump({"cluster_id": "cluster", **written}), page, {"TIDEGATE_NODES": "1"})
    else:
        written["cluster"] = SIDECAR["cluster"] | written.get("cluster", {})
        parse_sidecar(yaml.safe_dump(written), page, {})
