"""The advice for a missing package fits the installer."""

import sys

import pytest

from tidegate.runtime.install_advice import install_command


@pytest.fixture
def environment(tmp_path, monkeypatch):
    folder = tmp_path / "tidegate"
    folder.mkdir()
    monkeypatch.setattr(sys, "prefix", str(folder))
    return folder


def test_pip(environment):
    assert install_command("gssapi") == "pip install gssapi"


def test_pipx(environment):
    (environment / "pipx_metadata.json").write_text("{}")
    assert install_command("gssapi") == "pipx inject tidegate gssapi"


@pytest.mark.parametrize(
    ("requirements", "arguments"),
    [
        ('{ name = "tidegate", directory = "/src/tidegate" }', "/src/tidegate"),
        (
            '{ name = "tidegate", extras = ["msk"], directory = "/my src" }, { name = "idna", specifier = ">=3" }',
            "'/my src[msk]'",
        ),
        ('{ name = "tidegate", git = "https://git.test/t?rev=v1" }', "'tidegate @ git+https://git.test/t@v1'"),
        ('{ name = "tidegate", url = "https://files.test/t.whl" }', "'tidegate @ https://files.test/t.whl'"),
        ("damaged", "."),
    ],
)
def test_uv_keeps_what_was_installed(environment, requirements, arguments):
    (environment / "uv-receipt.toml").write_text(f"[tool]\nrequirements = [{requirements}]\n")
    earlier = "--with 'idna>=3' " if "idna" in requirements else ""
    assert install_command("gssapi") == f"uv tool install {earlier}--with gssapi {arguments}"
