"""The sidecar logs in as Strimzi's login handler does with the same file and variables, or refuses the file."""

import base64
import contextlib
import json
import os
import random
import subprocess
from collections import Counter
from itertools import count
from pathlib import Path
from unittest.mock import patch
from urllib.parse import parse_qsl

import pytest

from tests.support.kafka.jars import VERSIONS, exactly
from tests.support.kafka.java import JVM_FLAGS, TOOL_TIMEOUT_S, end_group
from tests.support.programs import program
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import read_token

pytestmark = pytest.mark.slow

CASES = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60
SOURCE = Path(__file__).parent / "java" / "StrimziLogin.java"
ARTIFACTS = (
    *(f"io.strimzi:kafka-oauth-{part}:0.17.0" for part in ("client", "common")),
    "com.nimbusds:nimbus-jose-jwt:10.0.2",
    *(f"com.fasterxml.jackson.core:jackson-{part}:2.15.3" for part in ("annotations", "core", "databind")),
    "org.apache.kafka:kafka-clients:3.8.1",
    *(f"org.slf4j:slf4j-{part}:1.7.36" for part in ("api", "nop")),
)


class Strimzi:
    """One Java process for all cases; the caller must close it."""

    def __init__(self, folder: Path) -> None:
        class_path = f"{exactly(ARTIFACTS)}/*{os.pathsep}{folder}"
        command = [program("javac", "a JDK"), "-nowarn", "-proc:none", "-d", folder, "-cp", class_path, SOURCE]
        compiled = subprocess.run(command, capture_output=True, text=True, timeout=TOOL_TIMEOUT_S, check=False)
        assert compiled.returncode == 0, compiled.stderr
        self._log = folder / "log"
        with self._log.open("w") as log:
            self._process = subprocess.Popen(
                ["java", *JVM_FLAGS, "--add-opens=java.base/java.util=ALL-UNNAMED", "-cp", class_path, SOURCE.stem],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                cwd=folder,
                encoding="utf-8",
                start_new_session=True,
            )
        self.issuer = f"http://127.0.0.1:{self._response()}"

    def ask(self, **order):
        """Returns `result` or `error`."""
        print(json.dumps(order, default=str), file=self._process.stdin, flush=True)
        return self._response()

    def _response(self):
        line = self._process.stdout.readline()
        assert line, f"Java has ended: {self._log.read_text()}"
        return json.loads(line)

    def close(self) -> None:
        self._process.stdin.close()
        self._process.stdout.close()
        end_group(self._process)


@pytest.fixture(scope="module")
def strimzi(kafka_jars, tmp_path_factory):
    kafka_jars(VERSIONS[0])  # Skips the tests if Java or Maven is missing.
    with contextlib.closing(Strimzi(tmp_path_factory.mktemp("strimzi"))) as running:
        yield running


@pytest.fixture
def cases(request, tmp_path, monkeypatch):
    """A source of random numbers and a folder for each; the name of the folder is the seed."""
    monkeypatch.chdir(tmp_path)
    seeds = [f"{request.config.getoption('randomly_seed')}-{number}" for number in range(CASES)]
    for seed in seeds:
        (tmp_path / seed).mkdir()
    return [(random.Random(seed), tmp_path / seed) for seed in seeds]


def ours(file, environment):
    with patch.dict(os.environ, environment, clear=True):
        try:
            return load_cluster(None, file)
        except ConfigError as error:
            return error


def drawn_login(draw, issuer, folder):
    """Returns other properties, the options of the login module, and the environment."""
    numbers = count(1)

    def value(option):
        text = f"v{next(numbers)}"
        if option.endswith(".location"):
            (folder / text).write_text(f"in-{text}")
            (folder / text).chmod(0o600)
            return str(folder / text)
        return f"{issuer}/{text}" if option.endswith(("uri", "url")) else text

    chances = {"client.id": 0.9, "client.secret": 0.9, "token.endpoint.uri": 0.9, "scope": 0.3, "audience": 0.3}
    chances |= {"sasl.extension.pool": 0.2, "client.credentials.grant.type": 0.1, "password.grant.password": 0.2}
    for option in ("access.token", "refresh.token", "client.assertion"):
        chances |= {option: 0.06, f"{option}.location": 0.06}
    chances["password.grant.username"] = 0.06
    options, environment = {"oauth.access.token.is.jwt": "false"}, {}
    for option, chance in chances.items():
        key = f"oauth.{option}"
        if draw.random() < chance:
            options[key] = value(option)
        if draw.random() < min(chance, 0.25):
            variable = key if draw.random() < 0.2 else key.upper().replace(".", "_")
            environment[variable] = "" if draw.random() < 0.05 else value(option)
    options |= {
        name: value(name) for name in ("clientId", "clientSecret", "scope", "extension_a") if draw.random() < 0.1
    }
    names = (f"sasl.oauthbearer.{name}" for name in ("token.endpoint.url", "scope", "client.credentials.client.id"))
    return {name: value(name) for name in names if draw.random() < 0.1}, options, environment


def test_strimzi_logs_in_alike_or_is_refused(strimzi, cases, record_property):
    outcomes = Counter()
    for draw, folder in cases:
        others, options, environment = drawn_login(draw, strimzi.issuer, folder)
        jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
        jaas += "".join(f' {name}="{value}"' for name, value in options.items()) + ";"
        settings = others | {"bootstrap.servers": "h", "security.protocol": "SASL_SSL", "sasl.mechanism": "OAUTHBEARER"}
        settings["sasl.login.callback.handler.class"] = (
            "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
        )
        file = Path(folder, "client.properties")
        file.write_text("".join(f"{name}={value}\n" for name, value in (settings | {"sasl.jaas.config": jaas}).items()))
        found = ours(file, environment)
        real = strimzi.ask(environment=environment, jaas=jaas)
        case = f"{file} with {environment}: {found}, and not {real}"
        if isinstance(found, ConfigError):
            # Only a login that the sidecar does not have, or an empty value, may be refused.
            body = real.get("result", {}).get("request", {}).get("body", "")
            is_other = any(name in body for name in ("refresh_token", "username", "client_assertion"))
            assert "error" in real or is_other or "" in environment.values(), case
            outcomes["refused"] += 1
            continue
        assert "result" in real, case
        sasl, (token, request, extensions) = (
            found.security.sasl,
            map(real["result"].get, ("token", "request", "extensions")),
        )
        assert dict(each.split("=") for each in sasl.extensions) == extensions, case
        if sasl.token_file:
            assert (read_token(sasl.token_file), {}) == (token, request), case
        else:
            client = base64.b64encode(f"{sasl.client_id}:{read_token(sasl.client_secret_file)}".encode()).decode()
            form = {"grant_type": "client_credentials"} | dict(each.split("=") for each in sasl.token_parameters)
            form |= {"scope": sasl.scope} if sasl.scope else {}
            assert request, case
            assert str(sasl.token_endpoint) == strimzi.issuer + request["path"], case
            assert (f"Basic {client}", form) == (request["authorization"], dict(parse_qsl(request["body"]))), case
        outcomes["equal"] += 1
    record_property("outcomes", dict(outcomes))
    assert outcomes["equal"] > CASES / 3, outcomes
