"""A Kubernetes API server without nodes: it validates and stores what `helm` installs, and runs nothing.

conda-forge's packages are `kubernetes-server` and `etcd`.
"""

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import time
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from tests.support.certificates import Authority
from tests.support.kafka.ports import HOST, free_ports
from tests.support.programs import program

START_TIMEOUT_S: Final = 300.0
POLL_S: Final = 0.2
TOKEN: Final = "token"


@contextlib.contextmanager
def api_server(folder: Path) -> Iterator[Mapping[str, str]]:
    """Runs the server with its files in ``folder``; yields the environment that connects `helm` with it."""
    etcd, server = program("etcd", "etcd"), program("kube-apiserver", "conda-forge's kubernetes-server")
    authority = Authority(folder)
    identity = authority.sign("server")
    (folder / "tokens").write_text(f"{TOKEN},admin,admin,system:masters\n")
    store, peers, port = free_ports(3)
    commands = {
        "etcd": [
            etcd,
            f"--data-dir={folder}/data",
            "--unsafe-no-fsync",
            f"--listen-client-urls=http://{HOST}:{store}",
            f"--advertise-client-urls=http://{HOST}:{store}",
            f"--listen-peer-urls=http://{HOST}:{peers}",
        ],
        "server": [
            server,
            f"--etcd-servers=http://{HOST}:{store}",
            f"--bind-address={HOST}",
            # Without it, a machine without a default route is refused; no pod uses it.
            "--advertise-address=192.0.2.1",
            f"--secure-port={port}",
            f"--tls-cert-file={identity.cert_file}",
            f"--tls-private-key-file={identity.key_file}",
            f"--token-auth-file={folder}/tokens",
            "--authorization-mode=AlwaysAllow",
            "--service-cluster-ip-range=10.0.0.0/24",
            f"--service-account-issuer=https://{HOST}",
            f"--service-account-key-file={identity.cert_file}",
            f"--service-account-signing-key-file={identity.key_file}",
        ],
    }
    with contextlib.ExitStack() as stack:
        for name, command in commands.items():
            log = stack.enter_context((folder / f"{name}.log").open("wb"))
            process = stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log, cwd=folder))
            stack.callback(process.kill)
        _wait_ready(port, authority.ca_file, process, folder / "server.log")
        yield {
            **os.environ,
            "KUBECONFIG": os.devnull,
            "HELM_KUBEAPISERVER": f"https://{HOST}:{port}",
            "HELM_KUBECAFILE": str(authority.ca_file),
            "HELM_KUBETOKEN": TOKEN,
        }


def request(environment: Mapping[str, str], path: str, new: object = None, *, method: str = "GET") -> Any:
    """Returns the object at a path of the server, or None if there is none; with ``new``, creates that there.

    Args:
        method: the HTTP method of a request without ``new``.
    """
    address = environment["HELM_KUBEAPISERVER"].removeprefix("https://")
    context = ssl.create_default_context(cafile=environment["HELM_KUBECAFILE"])
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": "application/json"}
    with contextlib.closing(http.client.HTTPSConnection(address, context=context)) as connection:
        if new is None:
            connection.request(method, path, headers=headers)
        else:
            connection.request("POST", f"{path}?fieldValidation=Strict", json.dumps(new), headers)
        response = connection.getresponse()
        body = response.read()
    if new is None and response.status == http.HTTPStatus.NOT_FOUND:
        return None
    assert response.status in (http.HTTPStatus.OK, http.HTTPStatus.CREATED), body
    return json.loads(body)


def _wait_ready(port: int, ca_file: Path, process: subprocess.Popen[bytes], log: Path) -> None:
    connection = http.client.HTTPSConnection(HOST, port, context=ssl.create_default_context(cafile=ca_file))
    deadline = time.monotonic() + START_TIMEOUT_S
    while process.poll() is None and time.monotonic() < deadline:
        with contextlib.suppress(OSError), contextlib.closing(connection):
            connection.request("GET", "/readyz", headers={"Authorization": f"Bearer {TOKEN}"})
            if connection.getresponse().status == http.HTTPStatus.OK:
                return
        time.sleep(POLL_S)
    raise AssertionError(f"the API server did not become ready: {log.read_text()[-2000:]}")
