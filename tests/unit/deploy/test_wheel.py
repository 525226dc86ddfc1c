"""However Tidegate is obtained, pip installs one package, `tidegate`, that runs the demo outside the checkout."""

import json
import sys
import zipfile

import pytest

from tests.support.installing import copy_of_source, install, run
from tests.support.programs import program
from tests.support.recipes import ROOT

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("packages")]


@pytest.fixture(scope="module")
def repository(tmp_path_factory):
    folder = copy_of_source(tmp_path_factory.mktemp("packages") / "source")
    git = (program("git", "git"), "-c", "user.name=test", "-c", "user.email=test@example.invalid")
    for command in (["init"], ["add", "."], ["commit", "-m", "All"]):
        run(*git, *command, cwd=folder)
    return folder


@pytest.fixture(scope="module")
def sdist(repository):
    run(sys.executable, "-c", "from setuptools.build_meta import build_sdist; build_sdist('..')", cwd=repository)
    return next(repository.parent.glob("*.tar.gz"))


@pytest.fixture(scope="module")
def wheel(sdist):
    """Built from the sdist, as for a release. Only this one is compiled, which takes long."""
    options = ("--no-deps", "--no-build-isolation", "--no-cache-dir")
    run(sys.executable, "-m", "pip", "wheel", *options, sdist, cwd=sdist.parent, compiles=True)
    return next(sdist.parent.glob("*.whl"))


@pytest.fixture
def zip_archive(repository, tmp_path):
    run("git", "archive", "--prefix=tidegate-main/", "-o", tmp_path / "main.zip", "HEAD", cwd=repository)
    return tmp_path / "main.zip"


@pytest.fixture
def git_url(repository):
    return f"git+{repository.as_uri()}"


@pytest.fixture
def editable_clone_without_links(repository, tmp_path):
    """What `make run` installs where git makes no links."""
    run("git", "clone", "-c", "core.symlinks=false", repository, "clone", cwd=tmp_path)
    assert (tmp_path / "clone/tidegate/config").is_file()
    return f"--editable={tmp_path / 'clone'}"


@pytest.mark.parametrize("source", ["wheel", "sdist", "zip_archive", "git_url", "editable_clone_without_links"])
def test_the_installed_command_runs_the_demo(source, request, tmp_path):
    programs = install(tmp_path / "venv", request.getfixturevalue(source))
    where = run(programs / "python", "-c", "import tidegate.config as found; print(found.__file__)", cwd=tmp_path)
    assert where.startswith(str(tmp_path))
    demo = (programs / "tidegate", "demo", "--lag-ms", "0", "--json", "--seconds")
    # A busy machine may not get to a read within a second.
    runs = (json.loads(run(*demo, seconds, cwd=tmp_path, compiles=True))["sidecar"] for seconds in ("1", "20"))
    counts = next(each for each in runs if each["reads"])
    assert (counts["stale"], counts["failed"]) == (0, 0)


def test_wheel_contains_one_package(wheel):
    with zipfile.ZipFile(wheel) as archive:
        names = archive.namelist()
    assert {name.partition("/")[0] for name in names} == {"tidegate", f"tidegate-{wheel.name.split('-')[1]}.dist-info"}
    assert {"tidegate/py.typed", "tidegate/sidecar/app.py", "tidegate/codec/frames.py"} <= set(names)
    assert {f"tidegate/sidecar/net/admin/page/page.{kind}" for kind in ("html", "css", "js")} <= set(names)


def test_an_application_keeps_its_own_config(wheel, tmp_path):
    """Covers a `config.py` in the working directory, and another installed package `config`."""
    programs = install(tmp_path / "venv", wheel)
    (site,) = tmp_path.glob("venv/lib/*/site-packages")
    example = str(ROOT / "config" / "examples" / "sidecar.yaml")
    code = f"import config, tidegate.config.load as ours; ours.load_sidecar({example!r}); print(config.NAME)"
    (site / "config").mkdir()
    for file, name in ((site / "config" / "__init__.py", "installed"), (tmp_path / "config.py", "the application")):
        file.write_text(f"NAME = {name!r}")
        assert run(programs / "python", "-c", code, cwd=tmp_path) == f"{name}\n"
