"""A required guarantee at `/readyz`, in `status`, `run` and `wait`, in the chart and in the health check."""

import json
import os
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import urlsplit

import pytest

import tidegate
from tests.integration.refused_head import BOB
from tests.support.charts import CHART
from tests.support.matrix import every_kafka_nightly
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tests.unit.deploy.manifests import pod, rendered
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings
from tidegate.backend.net.listener.security import Security
from tidegate.testing.embedded_kafka import EmbeddedKafka

ROOT = Path(__file__).parents[3]
LOGINS = {"permitted": ("admin", "right"), "refused head": ("app", "right"), "rejected": ("other", "wrong")}
"""The backend limits the logins of a user who keeps failing, so the rejected login has a user of its own."""
GUARANTEES = {"permitted": "full", "refused head": "degraded", "rejected": "none"}
REASONS = {"refused head": "DescribeQuorum is refused", "rejected": "password"}
CASES = [
    ("permitted", "full", True),
    ("permitted", "degraded", True),
    ("refused head", "full", False),
    ("refused head", "degraded", True),
    ("rejected", "full", False),
    ("rejected", "degraded", False),
]
every_case = pytest.mark.parametrize(("login", "required", "is_met"), CASES)


@contextmanager
def cluster_with_logins():
    security = Security(
        protocol="SASL_PLAINTEXT",
        passwords={"admin": "right", "app": "right", "other": "right"},
        authorizer=AuthorizerSettings(super_users=frozenset({"User:admin"})),
    )
    with EmbeddedKafka(embedded(controllers=1, security=security)) as running:
        running.lag(300, broker=3)
        yield running


@pytest.fixture(scope="module")
def cluster():
    with cluster_with_logins() as running:
        yield running


def properties(folder, user, password):
    file = folder / f"{user}-{password}.properties"
    file.write_text(
        f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username={user}\nsasl.password={password}\n"
    )
    return str(file)


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    folder = tmp_path_factory.mktemp("logins")
    return {name: properties(folder, *login) for name, login in LOGINS.items()}


@pytest.fixture(scope="module")
def admins(cluster, files):
    """For each login, the admin listener of a sidecar that is ready and has found out its guarantee."""
    with ExitStack() as stack:
        found = {}
        for name, file in files.items():
            sidecar = SidecarProcess(cluster.bootstrap, settings={"cluster": {"command_config": file}})
            found[name] = SidecarAdmin(stack.enter_context(sidecar).admin)
            wait_for_guarantee(found[name], name)
        yield found


def wait_for_guarantee(admin, login):
    def is_known():
        # Without DescribeQuorum, a sidecar meets a requirement only after it has seen an offset move.
        status, report = admin.get("/readyz" if login == "rejected" else "/readyz?require_guarantee=degraded")
        has_reason = REASONS.get(login, "") in "".join(report["reasons"])
        return status == 200 and report["guarantee"] == GUARANTEES[login] and has_reason

    admin.wait_until(is_known, f"the guarantee is not {GUARANTEES[login]}")


def command(*arguments):
    words = [sys.executable, "-P", "-m", "tidegate", *map(str, arguments)]
    return subprocess.run(words, capture_output=True, text=True, timeout=2 * PATIENCE_S, check=False)


@pytest.mark.ci
@every_case
def test_readyz(admins, login, required, is_met):
    status, report = admins[login].get(f"/readyz?require_guarantee={required}")
    assert (status, report["ready"], report["guarantee"]) == (200 if is_met else 503, is_met, GUARANTEES[login])
    if not is_met:
        assert report["reasons"][0] == f"guarantee {required} is required, but it is {GUARANTEES[login]}"
        assert REASONS[login] in report["reasons"][1]


@pytest.mark.ci
@every_case
def test_the_charts_startup_probe(admins, login, required, is_met, tmp_path):
    (sidecar,) = pod(rendered(tmp_path, {"requireGuarantee": required}, chart=CHART))["initContainers"]
    probes = ("startupProbe", "readinessProbe", "livenessProbe")
    statuses = [admins[login].get(sidecar[probe]["httpGet"]["path"])[0] for probe in probes]
    assert statuses == [200 if is_met else 503, 200, 200]


@pytest.mark.ci
@pytest.mark.parametrize("login", LOGINS)
def test_the_health_check_of_the_compose_recipe(admins, login):
    (url,) = (word for word in (ROOT / "docs/deploy.md").read_text().split("`") if "?require_guarantee" in word)
    url = urlsplit(url)._replace(netloc=str(admins[login].address)).geturl()
    check = [sys.executable, "-P", "-S", ROOT / "deploy/healthcheck.py"]
    done = subprocess.run(check, env={**os.environ, "TIDEGATE_HEALTH_URL": url}, capture_output=True, check=False)
    assert done.returncode == (0 if login == "permitted" else 1)


@pytest.mark.ci
@every_case
def test_status(admins, login, required, is_met):
    done = command("status", "--admin", admins[login].address, "--require-guarantee", required)
    assert done.returncode == (0 if is_met else 1)
    assert f"ready, guarantee {GUARANTEES[login]}" in done.stdout
    assert done.stderr == "" if is_met else REASONS[login] in done.stderr


@pytest.mark.parametrize(
    ("login", "required", "code"),
    [
        pytest.param("permitted", "full", 0, marks=pytest.mark.ci),
        pytest.param("refused head", "degraded", 0, marks=pytest.mark.ci),
        pytest.param("refused head", "full", 125, marks=pytest.mark.slow),
        pytest.param("rejected", "full", 3, marks=pytest.mark.ci),
    ],
)
def test_run(cluster, files, login, required, code):
    options = ("--bootstrap", cluster.bootstrap, "--command-config", files[login], "--require-guarantee", required)
    done = command("run", *options, "--", "echo", "ran")
    assert (done.returncode, done.stdout) == (code, "" if code else "ran\n"), done.stderr
    if code:
        assert done.stderr.splitlines()[-1].startswith("tidegate: the command was not started: ")
        assert REASONS[login] in done.stderr.splitlines()[-1]
        assert "tidegate ready" not in done.stderr


@pytest.mark.ci
@pytest.mark.parametrize(
    ("login", "required", "code"),
    [("permitted", "full", 0), ("refused head", "degraded", 0), ("refused head", "full", 1), ("rejected", "full", 3)],
)
def test_wait_does_not_use_up_its_timeout(files, login, required, code):
    # After the other tests' failed logins, the shared cluster would close this login instead of rejecting it.
    with cluster_with_logins() as cluster:
        options = ("--bootstrap", cluster.bootstrap, "--command-config", files[login], "--require-guarantee", required)
        done = command("wait", *options, "--timeout", "60m", "--json")
    result = json.loads(done.stdout)
    assert (done.returncode, result["caught_up"]) == (code, code == 0), done.stderr
    if code:
        assert REASONS[login] in done.stderr
        assert REASONS[login] in result["missing"][0]


@pytest.mark.ci
def test_wait_in_python(cluster, files):
    assert not tidegate.wait(cluster.bootstrap, command_config=files["permitted"], require_guarantee="FULL").unproven
    with pytest.raises(RuntimeError, match="full is required, but it is degraded: DescribeQuorum is refused"):
        tidegate.wait(cluster.bootstrap, command_config=files["refused head"], require_guarantee="full")
    with pytest.raises(ValueError, match="must be full or degraded"):
        tidegate.wait(cluster.bootstrap, require_guarantee="none")


def run_and_wait(*options):
    return [command("run", *options, "--", "true"), command("wait", *options)]


@pytest.mark.kafka
@every_kafka_nightly
@pytest.mark.parametrize("fault", ["none", "a late broker", "a dead broker"])
def test_a_healthy_start_passes_on_kafka(kafka, fault):
    if fault == "a late broker":
        kafka.lag(1000)
    elif fault == "a dead broker":
        kafka.kill(max(kafka.brokers))
    for done in run_and_wait("--bootstrap", kafka.bootstrap, "--require-guarantee", "full"):
        assert done.returncode == 0, done.stderr


@pytest.mark.kafka
def test_run_starts_its_command_beside_a_stuck_broker(kafka):
    kafka.pause_feed()
    done = command("run", "--bootstrap", kafka.bootstrap, "--require-guarantee", "full", "--", "echo", "started")
    assert done.stdout == "started\n", done.stderr
    # No client has connected, so the command may have made changes directly, which the stuck broker would lack.
    assert done.returncode == 4
    assert f"not known to be applied on broker {max(kafka.brokers)}" in done.stderr


@pytest.mark.kafka
def test_kafkas_refusal_of_the_head_is_degraded(guarded_kafka, tmp_path):
    guarded_kafka.wait_caught_up(effective=True)
    file = properties(tmp_path, BOB.username, BOB.password)
    options = ("--bootstrap", guarded_kafka.sasl_bootstrap, "--command-config", file, "--require-guarantee")
    assert [done.returncode for done in run_and_wait(*options, "degraded")] == [0, 0]
    done = command("wait", *options, "full")
    assert done.returncode == 1
    assert REASONS["refused head"] in done.stderr


@pytest.mark.kafka
def test_degraded_is_met_quickly_without_describe(guarded_kafka, tmp_path):
    guarded_kafka.wait_caught_up(effective=True)
    file = properties(tmp_path, BOB.username, BOB.password)
    bootstrap = guarded_kafka.sasl_bootstrap
    required = ("--require-guarantee", "degraded")
    took_s = {}

    def passes(place, *arguments):
        """Times a command, and subtracts the time that Python needs to start it."""
        started_s = time.monotonic()
        command(place, "--help")
        loaded_s = time.monotonic()
        done = command(place, *required, *arguments)
        took_s[place] = time.monotonic() - loaded_s - (loaded_s - started_s)
        assert done.returncode == 0, done.stderr

    settings = {"cluster": {"command_config": file}}
    for place in ("readyz", "status"):
        with SidecarProcess(bootstrap, settings=settings) as sidecar:
            # The sidecar must be idle, and asking for its state would end that.
            time.sleep(4)
            if place == "status":
                passes(place, "--admin", sidecar.admin)
                continue
            started_s = time.monotonic()
            status, report = SidecarAdmin(sidecar.admin).get("/readyz?require_guarantee=degraded")
            took_s[place] = time.monotonic() - started_s
            assert (status, report["guarantee"]) == (200, "degraded")
    passes("wait", "--bootstrap", bootstrap, "--command-config", file)
    passes("run", "--bootstrap", bootstrap, "--command-config", file, "--", "true")
    assert max(took_s.values()) < 3, took_s
