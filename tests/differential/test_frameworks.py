"""The sidecar takes the brokers and the login that a file's own program takes, or refuses the file.

The judges are Spring Boot's loader with its beans for Kafka, SmallRye Config with Quarkus's rules and connector, and
Strimzi's login handler.
"""

import base64
import contextlib
import os
import random
from collections import Counter
from functools import partial
from pathlib import Path
from unittest.mock import patch
from urllib.parse import parse_qsl

import pytest

from tests.differential.frameworks import projects
from tests.differential.frameworks.loaders import Loaders
from tests.support.kafka.jars import VERSIONS
from tests.unit.config import written_yaml
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import read_token
from tidegate.config.frameworks.application_yaml import read_application_yaml

pytestmark = [pytest.mark.slow, pytest.mark.xdist_group("frameworks")]

CASES = 2000 if os.environ.get("TIDEGATE_NIGHTLY") else 60


@pytest.fixture(scope="module")
def loaders(kafka_jars, tmp_path_factory):
    kafka_jars(VERSIONS[0])  # Skips the tests if Java or Maven is missing.
    with contextlib.closing(Loaders(tmp_path_factory.mktemp("loaders"))) as running:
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


def meaning(client):
    """Returns the brokers and the login of one real client; None if it could not connect."""
    settings = {name: value for name, value in client.items() if name in projects.OF_CONNECTION}
    if "jaas" in client and projects.JAAS not in client:
        module, options = client["jaas"]
        settings[projects.JAAS] = f"{module} required " + "".join(f'{k}="{v}" ' for k, v in options.items()) + ";"
    try:
        cluster = load_cluster(None, security={projects.PROTOCOL: "PLAINTEXT"} | settings)
    except (ConfigError, ValueError):
        return None
    return cluster.bootstrap_servers, cluster.security


@pytest.mark.parametrize("is_ordinary", [True, False], ids=["ordinary", "odd"])
@pytest.mark.parametrize("kind", [projects.Spring, projects.Quarkus])
def test_equal_or_refused(loaders, cases, kind, is_ordinary, caplog, record_property):
    outcomes = Counter()
    for draw, folder in cases:
        project = kind(draw, is_ordinary).build()
        for name, content in project.files.items():
            (folder / name).parent.mkdir(exist_ok=True)
            (folder / name).write_bytes(content)
        caplog.clear()
        environment = project.environment
        found = ours(folder / project.main, environment)
        if isinstance(found, ConfigError) and "set QUARKUS_PROFILE=prod" in str(found):
            # The advice must give what Quarkus takes when nothing selects a profile.
            found = ours(folder / project.main, environment | {"QUARKUS_PROFILE": "prod"})
            outcomes["advised"] += 1
        ask = partial(loaders.ask, kind=kind.__name__.lower(), folder=folder, channels=project.channels)
        real = ask(environment=environment)
        if not isinstance(found, ConfigError) and "Profile '" in real.get("error", ""):
            # The build may still fill in that name. The sidecar takes such a file if every profile gives the same.
            real = ask(environment=environment | {"SPRING_PROFILES_ACTIVE": draw.choice(projects.PROFILES)})
        case = f"{folder / project.main} with {environment}: {found}, and not {real}"
        if isinstance(found, ConfigError):
            assert not is_ordinary, case
            outcomes["refused"] += 1
            continue
        assert "result" in real, case
        clients = list(map(meaning, real["result"]))
        assert (found.bootstrap_servers, found.security) in clients, case
        # Another client may only lack a login or brokers; if it has a different login, a warning says so.
        for servers, security in filter(None, clients):
            assert servers == found.bootstrap_servers or str(servers[0]) == "localhost:9092", case
            assert security == found.security or security.protocol == "PLAINTEXT" or "one client" in caplog.text, case
        outcomes["equal"] += 1
    record_property("outcomes", dict(outcomes))
    assert outcomes["equal"] > CASES / 3, outcomes


def test_strimzi_logs_in_alike_or_is_refused(loaders, cases, record_property):
    outcomes = Counter()
    for draw, folder in cases:
        others, options, environment = projects.strimzi(draw, loaders.issuer, folder)
        jaas = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required"
        jaas += "".join(f' {name}="{value}"' for name, value in options.items()) + ";"
        settings = others | {projects.SERVERS: "h", projects.PROTOCOL: "SASL_SSL", projects.MECHANISM: "OAUTHBEARER"}
        settings["sasl.login.callback.handler.class"] = (
            "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler"
        )
        file = Path(folder, "client.properties")
        file.write_text("".join(f"{name}={value}\n" for name, value in (settings | {projects.JAAS: jaas}).items()))
        found = ours(file, environment)
        real = loaders.ask(kind="strimzi", folder=folder, environment=environment, jaas=jaas)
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
            assert str(sasl.token_endpoint) == loaders.issuer + request["path"], case
            assert (f"Basic {client}", form) == (request["authorization"], dict(parse_qsl(request["body"]))), case
        outcomes["equal"] += 1
    record_property("outcomes", dict(outcomes))
    assert outcomes["equal"] > CASES / 3, outcomes


@pytest.mark.parametrize("name", written_yaml.FILES)
def test_yaml_is_read_as_by_spring(loaders, tmp_path, name):
    text = written_yaml.FILES[name]
    real = loaders.ask(kind="yaml", folder=tmp_path, environment={}, text=text)
    documents = read_application_yaml(text, "application.yaml", "spring")
    found = [{key: each.value for key, each in document.items() if key} for document in documents]
    assert list(filter(None, found)) == real["result"]
    assert "local" in (real["result"][-1].get(f"spring.kafka.bootstrap-servers{index}") for index in ("", "[0]"))
