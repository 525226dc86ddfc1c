"""Runs one version of Tidegate from its checkout, and finds out from outside what it offers."""

import json
import os
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http import HTTPStatus
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from types import SimpleNamespace

from confluent_kafka import TopicCollection, admin
from prometheus_client.parser import text_string_to_metric_families

from tests.support.kafka.ports import HOST, free_ports
from tests.support.waiting import PATIENCE_S

HERE = Path(__file__).parent
ROUTES = (
    "/",
    "/livez",
    "/readyz",
    "/metrics",
    "/summary",
    "/brokers",
    "/head",
    "/sessions",
    "/held",
    "/recent",
    "/config",
    "/token",
)
NOT_PUBLIC = ("/", "/summary")
"""The routes whose contents can change in any release."""
LAG_MS = 200


class Version:
    """The version in `checkout`, with `scratch` for its files."""

    def __init__(self, checkout, scratch):
        self._scratch = scratch
        self._environment = {**os.environ, "PYTHONPATH": str(checkout)}

    def output(self, *arguments):
        """Returns what Python prints with these arguments."""
        with self._started(*arguments) as process:
            printed, errors = process.communicate()
        assert process.returncode == 0, errors
        return printed

    @contextmanager
    def backend(self, *, data_dir=None, lag_ms=0, program=("-m", "tidegate")):
        broker, absent, controller, http = (f"{HOST}:{port}" for port in free_ports(4))
        config = {
            "cluster_id": "released",
            "data_dir": data_dir and str(data_dir),
            "nodes": [
                {"id": 1, "roles": ["broker"], "listen": broker, "replay_delay_ms": lag_ms},
                {"id": 3001, "roles": ["controller"], "controller_listen": controller},
                # Only a cluster with a node in another process lets `tidegate changes` fetch its log.
                {"id": 2, "roles": ["broker"], "listen": absent},
            ],
            "local": [1, 3001],
            "security": {"authorizer": "standard", "super_users": ["User:ANONYMOUS"]} if data_dir else {},
            "admin": {"bind": http},
        }
        with self._serving([*program, "backend"], config):
            yield SimpleNamespace(bootstrap=broker, controller=controller, admin=http)

    @contextmanager
    def sidecar(self, backend, *, state_file=None, node_ports=None):
        bootstrap, http = (f"{HOST}:{port}" for port in free_ports(2))
        node_ports = node_ports or free_ports(1)
        config = {
            "cluster": {"bootstrap_servers": backend.bootstrap},
            "listeners": [{"bind": bootstrap, "node_ports": f"{node_ports[0]}-{node_ports[-1]}"}],
            "consistency": {"wait_timeout_ms": 20_000},
            "limits": {"drain_timeout_ms": 0},
            "admin": {"bind": http},
            "state_file": state_file and str(state_file),
        }
        with self._serving(["-m", "tidegate", "run"], config):
            yield SimpleNamespace(bootstrap=bootstrap, admin=http)

    def interface(self):
        """Returns a set of facts: what it declares, and the routes, JSON fields and metrics that it shows."""
        facts = set(self.output(HERE / "declared.py").splitlines())
        with self.backend(lag_ms=LAG_MS) as backend, self.sidecar(backend) as sidecar:
            client = client_of(sidecar)
            facts.update(_fields("field sidecar /held ", _held(client, sidecar)))
            facts.update(_served("sidecar", sidecar), _served("backend", backend))
            for command, *arguments in (
                ("status", "--admin", sidecar.admin),
                ("lag", "--bootstrap", backend.bootstrap),
                ("wait", "--bootstrap", backend.bootstrap),
                ("changes", "--controllers", backend.controller, "--since", "0"),
                ("demo", "--seconds", "1", "--lag-ms", "0"),
                ("verify", "--bootstrap", backend.bootstrap, "--seconds", "1", "--yes"),
            ):
                if f"command tidegate {command} takes --json" in facts:
                    with self._started("-m", "tidegate", command, "--json", *arguments) as process:
                        line = process.stdout.readline()
                        assert line, process.stderr.read()
                    facts.update(_fields(f"field tidegate {command} ", json.loads(line)))
        return facts

    @contextmanager
    def _serving(self, command, config):
        file = self._scratch / f"{command[-1]}.yaml"
        file.write_text(json.dumps(config))
        with self._started(*command, "--config", file) as process:
            log = ""
            while " ready: " not in (line := process.stderr.readline()):
                assert line, log
                log += line
            yield

    @contextmanager
    def _started(self, *arguments):
        pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        with subprocess.Popen([sys.executable, "-P", *arguments], env=self._environment, text=True, **pipes) as process:
            hangs = threading.Timer(3 * PATIENCE_S, process.kill)
            hangs.start()
            try:
                yield process
            finally:
                process.terminate()
                process.wait()
                hangs.cancel()


def client_of(server):
    return admin.AdminClient({"bootstrap.servers": server.bootstrap, "log_level": 0})


def results(futures):
    return [future.result(PATIENCE_S) for future in futures.values()]


def contents(server):
    """Returns the topics, their configs, the ACLs and the users of a cluster, as librdkafka reads them."""
    client = client_of(server)
    topics = {}
    for topic in results(client.describe_topics(TopicCollection(list(client.list_topics(timeout=PATIENCE_S).topics)))):
        (configs,) = results(client.describe_configs([admin.ConfigResource("topic", topic.name)]))
        topics[topic.name] = {
            "id": str(topic.topic_id),
            "replicas": [[node.id for node in partition.replicas] for partition in topic.partitions],
            "retention.ms": configs["retention.ms"].value,
        }
    acls = client.describe_acls(admin.AclBindingFilter("any", None, "any", None, None, "any", "any")).result(PATIENCE_S)
    users = client.describe_user_scram_credentials().result(PATIENCE_S)
    return {
        "topics": topics,
        "acls": sorted(f"{acl.principal} {acl.permission_type.name} {acl.operation.name} {acl.name}" for acl in acls),
        "users": {name: [each.iterations for each in user.scram_credential_infos] for name, user in users.items()},
    }


def get(server, path):
    """Returns the text at a path of the admin listener; None if there is no such route."""
    connection = HTTPConnection(server.admin, timeout=PATIENCE_S)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return None if response.status == HTTPStatus.NOT_FOUND else response.read().decode()
    finally:
        connection.close()


def _held(client, sidecar):
    """Returns `/held` at a moment when it has a row."""

    def write_and_read(name):
        results(client.create_topics([admin.NewTopic(name, 1)]))
        assert name in client.list_topics(timeout=PATIENCE_S).topics

    rows, names = [], (f"topic-{number}" for number in count())
    with ThreadPoolExecutor(1) as pool:
        while not rows:
            work = pool.submit(write_and_read, next(names))
            while not (rows or work.done()):
                rows = json.loads(get(sidecar, "/held"))
            work.result()
    return rows


def _served(name, server):
    for route in ROUTES:
        if (text := get(server, route)) is None:
            continue
        yield f"route {name} {route}"
        if route == "/metrics":
            for family in text_string_to_metric_families(text):
                # The others are prometheus_client's, and depend on the system.
                if family.name.startswith("tidegate"):
                    yield f"metric {family.name} is a {family.type}"
                    labels = {label for sample in family.samples for label in sample.labels} - {"le"}
                    yield from (f"metric {family.name} has {label}" for label in labels)
        elif route not in NOT_PUBLIC:
            yield from _fields(f"field {name} {route} ", json.loads(text))


def _fields(path, value):
    if isinstance(value, list):
        for entry in value:
            yield from _fields(f"{path}.*", entry)
    elif isinstance(value, dict):
        for key, entry in value.items():
            yield f"{path}.{key}"
            yield from _fields(f"{path}.{key}", entry)
