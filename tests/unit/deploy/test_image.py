"""What the Dockerfile copies installs, and its entry point and health check run. The nightly workflow uses Docker."""

import json
import re
import shlex
import shutil
import subprocess
import sys

import pytest

from tests.support.installing import copy_of_source, install, run
from tests.support.recipes import ROOT
from tests.support.sidecar import SidecarProcess
from tidegate.testing.embedded_kafka import EmbeddedKafka

DOCKERFILE = (ROOT / "deploy" / "Dockerfile").read_text()


def instructions(name):
    return re.findall(rf"^{name} (.*)$", DOCKERFILE, re.MULTILINE)


def copy_as_docker_would(context, image):
    admitted = re.findall(r"^!(.*)", (ROOT / ".dockerignore").read_text(), re.MULTILINE)
    for *sources, target in (line.split() for line in instructions("COPY") if not line.startswith("--from=")):
        for source in sources:
            assert source in admitted, ".dockerignore keeps it out"
            place = image / target[1:] if target.startswith("/") else image / "src" / target
            if (context / source).is_dir():
                shutil.copytree(context / source, place, symlinks=True)
            else:
                (place if target.endswith("/") else place.parent).mkdir(parents=True, exist_ok=True)
                shutil.copy(context / source, place)


@pytest.mark.slow
def test_entry_point_and_health_check_run_from_what_is_copied(tmp_path, monkeypatch):
    image = tmp_path / "image"
    copy_as_docker_would(copy_of_source(tmp_path / "context"), image)
    install(image / "opt/tidegate", image / "src")
    shutil.rmtree(image / "src")
    (tmp_path / "click.py").write_text("raise SystemExit('a file in the working directory hides a library')")

    def in_image(instruction, *arguments):
        (line,) = instructions(instruction)
        words = json.loads(line[line.index("[") :])
        return run(*(re.sub("^/", f"{image}/", word) for word in words), *arguments, cwd=tmp_path)

    with EmbeddedKafka() as cluster, SidecarProcess(cluster.bootstrap) as sidecar:
        assert (
            len(json.loads(in_image("ENTRYPOINT", "lag", "--json", "--bootstrap", cluster.bootstrap))["brokers"]) == 3
        )
        monkeypatch.setenv("TIDEGATE_HEALTH_URL", f"http://{sidecar.admin}/readyz")
        in_image("HEALTHCHECK")
    with pytest.raises(AssertionError, match="refused"):
        in_image("HEALTHCHECK")


def run_step(word, folder, arguments=None, **programs):
    """Runs the one RUN instruction that has this word, with shell scripts in the place of programs."""
    for name, script in programs.items():
        (folder / name.replace("_", "-")).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name.replace("_", "-")).chmod(0o755)
    (step,) = (line for line in re.findall(r"^RUN (.*)", DOCKERFILE.replace("\\\n", ""), re.MULTILINE) if word in line)
    return subprocess.run(
        ["/bin/sh", "-c", step.replace("/opt/tidegate/bin/", "")],
        env={"PATH": str(folder), **(arguments or {})},
        capture_output=True,
        text=True,
        check=True,
    )


def test_headers_are_installed_for_a_python_without_them(tmp_path):
    python = f'case "$2" in *include*) echo {tmp_path} ;; *) echo 3.13 ;; esac'
    assert run_step("sysconfig", tmp_path, python3=python).stdout == "", "without apt-get, the build goes on"
    assert run_step("sysconfig", tmp_path, apt_get='echo "$@"').stdout.endswith(" libpython3.13-dev\n")
    (tmp_path / "Python.h").touch()
    assert run_step("sysconfig", tmp_path).stdout == ""


def test_the_build_warns_of_an_interpreted_image(tmp_path):
    assert run_step("WARNING", tmp_path, tidegate="echo 'tidegate 1.0 (compiled)'").stderr == ""
    interpreted = f"TIDEGATE_INTERPRETED=1 exec {shlex.quote(sys.executable)} -m tidegate --version"
    assert re.match(
        r"WARNING: .*\(interpreted\).*PYTHON_IMAGE", run_step("WARNING", tmp_path, tidegate=interpreted).stderr
    )


def test_kerberos_is_installed_only_on_request(tmp_path):
    programs = {"apt_get": 'echo "$@"', "rm": ""}
    assert run_step("libkrb5-dev", tmp_path, {"KERBEROS": "false"}, **programs).stdout == ""
    assert run_step("krb5-user", tmp_path, {"KERBEROS": "false"}).stdout == ""
    assert "libgssapi-krb5-2" in run_step("krb5-user", tmp_path, {"KERBEROS": "true"}).stdout
    assert instructions("ARG").count("KERBEROS=false") == 2, "each stage declares it"


def test_msk_signer_only_on_request(tmp_path):
    assert run_step("msk.lock", tmp_path, {"MSK": "false"}, pip='echo "$@"').stdout == ""
    lock = run_step("msk.lock", tmp_path, {"MSK": "true"}).stdout.split()[-1]
    assert any(lock in line.split() for line in instructions("COPY"))
    assert "aws-msk-iam-sasl-signer-python==" in (ROOT / lock).read_text()
    assert "MSK=false" in instructions("ARG")


def test_user_owns_the_data_directory(tmp_path):
    done = run_step("/var/lib/tidegate", tmp_path, mkdir='echo "$@"', chown='echo "$@"')
    assert done.stdout.splitlines() == ["-p /var/lib/tidegate", f"{instructions('USER')[-1]} /var/lib/tidegate"]
    assert DOCKERFILE.rindex("\nFROM ") < DOCKERFILE.index("chown") < DOCKERFILE.index("\nUSER ")


def test_kubernetes_can_tell_that_the_user_is_not_root():
    assert all(int(number) > 0 for number in instructions("USER")[-1].split(":"))
