"""Images from registries are named by tag and digest, wherever `deploy` names them."""

import re
from pathlib import Path
from typing import Final

import pytest
import yaml

DEPLOY: Final = Path(__file__).parents[3] / "deploy"
PINNED: Final = re.compile(r"[a-z0-9./-]+:[\w.-]+@sha256:[0-9a-f]{64}")


def images() -> set[str]:
    """Returns the default of each image that is not built here."""
    services = yaml.safe_load((DEPLOY.parent / "compose.yaml").read_text())["services"].values()
    bases = []
    for file in DEPLOY.rglob("Dockerfile"):
        arguments = dict(re.findall(r"^ARG (\w+)=(.*)$", file.read_text(), flags=re.MULTILINE))
        bases += [
            arguments.get(name.strip("${}"), name)
            for name in re.findall(r"^FROM (\S+)", file.read_text(), re.MULTILINE)
        ]
    built = {service["image"] for service in services if "build" in service}
    named = {service["image"] for service in services} - built
    return {*bases, *(re.sub(r"^\$\{\w+:-(.*)\}$", r"\1", image) for image in named)}


@pytest.mark.parametrize("image", sorted(images()))
def test_images_are_named_by_tag_and_digest(image: str) -> None:
    assert PINNED.fullmatch(image)


def test_all_images_are_found() -> None:
    assert {image.partition(":")[0] for image in images()} == {
        "python", "apache/kafka", "grafana/grafana", "prom/prometheus",
    }  # fmt: skip


def test_the_base_image_is_named_once() -> None:
    """A copy in the Compose file would be forgotten when the digest is renewed."""
    assert "python:" not in (DEPLOY.parent / "compose.yaml").read_text()
