"""What the admin listener serves at an address that is not loopback.

Each sidecar runs in a network namespace of its own, whose loopback interface also has the address `POD`. No broker
runs there, so `/readyz` has a reason to hide.
"""

import json
import signal
import subprocess
import sys

import pytest
import yaml

from tests.support.programs import program
from tests.support.service_cluster import until

pytestmark = pytest.mark.slow

POD = "192.0.2.1"
PRIVATE = ("/", "/brokers", "/head", "/sessions", "/held", "/recent", "/config", "/token")
WAYS_OUT = ("admin.token_file", "admin.allow_remote_without_token to true and send SIGHUP")


class Pod:
    """A sidecar with the admin address of the Kubernetes recipes."""

    def __init__(self, file):
        self.file = file
        self.process = None

    def configure(self, **admin):
        config = {"cluster": {"bootstrap_servers": "127.0.0.1:9"}, "admin": {"bind": "[::]:9464", **admin}}
        self.file.write_text(yaml.safe_dump(config))
        if self.process is not None:
            self.process.send_signal(signal.SIGHUP)

    def run(self, *command):
        inside = ["nsenter", "--target", str(self.process.pid), "--user", "--net", "--preserve-credentials"]
        return subprocess.run([*inside, *command], capture_output=True, text=True, timeout=60, check=False)

    def ask(self, path, *options, host=POD):
        """Returns the status and the body of the response. The status is 0 if nobody responds."""
        curl = [program("curl", "curl"), "--silent", "--noproxy", "*", "--write-out", "%{http_code}"]
        output = self.run(*curl, *options, f"http://{host}:9464{path}").stdout
        return int(output[-3:]), output[:-3]


@pytest.fixture
def pod(tmp_path):
    namespace = [program("unshare", "util-linux"), "--map-root-user", "--net"]
    if subprocess.run([*namespace, "true"], check=False).returncode:
        pytest.skip("this user may not create namespaces")
    ip = program("ip", "iproute2")
    script = f'{ip} link set lo up && {ip} address add {POD}/32 dev lo && echo entered && exec "$@"'
    pod = Pod(tmp_path / "sidecar.yaml")
    pod.configure()
    command = [*namespace, "sh", "-c", script, "sh", sys.executable, "-m", "tidegate", "run", "--config", pod.file]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as pod.process:
        try:
            assert pod.process.stdout.readline() == "entered\n"
            until(lambda: pod.ask("/livez")[0] == 200)
            yield pod
        finally:
            pod.process.kill()


def test_other_pods_get_only_health_and_metrics(pod):
    for path, *options in [*([path] for path in PRIVATE), ["/token", "--data", "x"], ["/config", "-HHost: localhost"]]:
        status, body = pod.ask(path, *options)
        assert (status, [key in body for key in WAYS_OUT]) == (403, [True, True]), path
    assert "tidegate_ready 0" in pod.ask("/metrics")[1]
    for path in ("/readyz", "/readyz?require_guarantee=full"):
        status, body = pod.ask(path)
        assert (status, json.loads(body).keys()) == (503, {"ready", "guarantee"})
    assert json.loads(pod.ask("/readyz", host="127.0.0.1")[1])["reasons"]
    assert [pod.ask(path, host="127.0.0.1")[0] for path in ("/", "/config")] == [200, 200]


@pytest.mark.parametrize(
    "arguments",
    [
        ("-m", "tidegate", "status", "--admin", f"{POD}:9464"),
        ("-m", "tidegate", "token", "--admin", f"{POD}:9464"),
        ("-c", f"import tidegate; tidegate.Factory(tidegate.ConsistencyContextStore(), sidecar='{POD}:9464')"),
    ],
    ids=["status", "token", "Factory"],
)
def test_our_clients_name_both_ways_out(arguments, pod):
    done = pod.run(sys.executable, *arguments)
    assert done.returncode != 0
    assert [key in done.stderr for key in WAYS_OUT] == [True, True], done.stderr


def test_the_key_or_a_token_opens_the_rest(pod, tmp_path):
    pod.configure(allow_remote_without_token=True)
    until(lambda: pod.ask("/config")[0] == 200)
    assert json.loads(pod.ask("/readyz")[1])["reasons"]

    token = tmp_path / "token"
    token.write_text("secret")
    pod.configure(allow_remote_without_token=True, token_file=str(token))
    until(lambda: pod.ask("/config")[0] == 401)

    pod.configure(token_file=str(token))
    until(lambda: '"allow_remote_without_token": false' in pod.ask("/config", "--oauth2-bearer", "secret")[1])
    assert [pod.ask("/")[0], pod.ask("/metrics")[0]] == [200, 401]
