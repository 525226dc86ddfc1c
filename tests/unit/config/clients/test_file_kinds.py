"""An application's file is refused as a whole, and the files of Kafka's own programs are read."""

import re
import socket
import subprocess
import sys
import textwrap
from pathlib import Path

import pytest

import tidegate
from tests.support.recipes import ROOT, blocks
from tests.support.waiting import PATIENCE_S
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.load import from_arguments, load_any, load_sidecar, parse_sidecar

REFUSAL = "the file looks like an application's configuration"
BROKERS = "bootstrap.servers=a:1\n"
SPRING = "server.port=1\nspring.kafka.bootstrap-servers=a:1\nspring.kafka.properties.sasl.jaas.config=hunter2\n"
PARTLY_PREFIXED = (
    "security.protocol=SSL\nkafka.ssl.truststore.location=ca.pem\n",
    "security.protocol=PLAINTEXT\nkafka.bootstrap.servers=prod:1\n",
    "metadata.broker.list=dev:1\nkafka.bootstrap.servers=prod:1\n",
    "bootstrap.servers=dev:1\nkafka.bootstrap.servers=prod:1\n",
    "bootstrap.servers=dev:1\nkafka.security.protocol=SASL_SSL\n",
    "security.protocol=SSL\nkafka.sasl.password=hunter2\n",
)
OF_FRAMEWORKS = ("spring.", "quarkus.", "micronaut.", "mp.", "kafka-streams.")


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def saved(name, text):
    Path(name).write_text(text)
    return name


def error_of(load, *arguments):
    with pytest.raises(ConfigError) as caught:
        load(*arguments)
    return caught.value


def by_option(file):
    return from_arguments(bootstrap="broker", command_config=file)


def by_key(file):
    return parse_sidecar(f"cluster: {{bootstrap_servers: broker, command_config: {file}}}", "sidecar.yaml")


def by_library(file):
    return load_cluster("broker", file)


@pytest.mark.parametrize("load", [load_any, by_option, by_key, by_library])
@pytest.mark.parametrize(
    ("name", "text", "line", "cause"),
    [
        ("a.yml", "server:\n  port: 1\nspring:\n  kafka:\n    password: hunter2\n", 3, "YAML key begins with `spring`"),
        ("a.yml", "micronaut:\n  a: 1\nkafka:\n  bootstrap:\n    servers: a\n", 3, "YAML key begins with `kafka`"),
        ("a.yaml", "'%hunter2':\n  kafka:\n    bootstrap.servers: a\n", 1, "YAML key begins with `%PROFILE`"),
        ("a.yaml", "quarkus.http.port: 1\n", 1, "YAML key begins with `quarkus`"),
        ("application.yml", "akhq:\n  connections: {}\n", None, "its name begins with `application`"),
        ("application.yaml", '{"spring":{"kafka":{}}}', None, "its name begins with `application`"),
        *(("f", f"{BROKERS}{prefix}a=hunter2\n", 2, f"key begins with `{prefix}`") for prefix in OF_FRAMEWORKS),
        ("f", f"{BROKERS}%hunter2,dev.bootstrap.servers=b\n", 2, "key begins with `%PROFILE.`"),
        ("f", f"{BROKERS}#---\n  spring.config.activate.on-profile : a\n", 3, "key begins with `spring.`"),
        ("f", "sasl.username=a\r\nsecurity.protocol=SSL\r\nspring.jsonp=1\r\n", 3, "key begins with `spring.`"),
        ("bridge.properties", "http.port=1\nkafka.bootstrap.servers=a:1\n", 2, "key begins with `kafka.`"),
        *(("f", text, 2, "has this setting of the connection") for text in PARTLY_PREFIXED),
        ("application.properties", "linger.ms=1\n", None, "its name begins with `application`"),
        ("application-prod.properties", "app.brokers=a:1\n", None, "its name begins with `application`"),
    ],
)
def test_refusal_names_the_cause_and_its_line(load, name, text, line, cause):
    error = error_of(load, saved(name, text))
    (fault,) = error.faults
    assert (fault.name, fault.line) == (name, line)
    assert fault.reason.startswith(REFUSAL)
    assert fault.reason.endswith(cause)
    assert "\n  bootstrap.servers=" in str(error)
    assert "hunter2" not in str(error)


@pytest.mark.parametrize("other", ["application-prod.properties", "application-k8s.yml"])
def test_file_beside_a_profiles_file_is_refused(other):
    file = saved("application.properties", BROKERS)
    assert load_any(file).bootstrap_servers
    Path(other).symlink_to("nowhere")
    assert f"{REFUSAL}, which the sidecar does not read: {other} lies beside it" in str(error_of(by_option, file))
    assert load_any(saved("client.properties", BROKERS)).bootstrap_servers


@pytest.mark.parametrize(
    ("name", "other"),
    [
        ("application.properties", "application.yml"),
        ("application.properties", "application.yaml"),
        ("application.properties", "config/application.properties"),
        ("application.properties", "config/application-prod.yml"),
        ("application-prod.properties", "application.properties"),
    ],
)
def test_file_is_refused_beside_another_file_of_its_application(name, other):
    file = saved(name, BROKERS)
    saved("application.properties.bak", SPRING)
    assert load_any(file).bootstrap_servers
    Path("config").mkdir()
    saved(other, SPRING)
    assert f"{REFUSAL}, which the sidecar does not read: {other} lies beside it" in str(error_of(by_option, file))


@pytest.mark.parametrize(
    "other",
    ["application-1.0.jar", "application-2027-01-08.log", "application-prod.yml.bak", "config/application-a.p12"],
)
def test_only_properties_and_yaml_belong_to_an_application(other):
    Path("config").mkdir()
    saved(other, SPRING)
    assert list(map(str, load_any(saved("application.properties", BROKERS)).bootstrap_servers)) == ["a:1"]


def test_own_yaml_may_have_an_applications_name():
    saved("application-prod.yaml", "spring:\n")
    file = saved("application.yaml", "cluster: {bootstrap_servers: a, security: {protocol: SSL}}")
    assert by_library(file).security.protocol == load_sidecar(file).cluster.security.protocol == "SSL"


def test_option_config_does_not_advise_an_option_that_refuses_the_file():
    assert REFUSAL in str(error_of(load_sidecar, saved("application.properties", SPRING)))


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("consumer.properties", f"{BROKERS}spring.json.trusted.packages=*\nspring.deserializer.value.delegate.class=a"),
        ("connect.properties", f"{BROKERS}group.id=connect\nkafka.topic=a\nproducer.linger.ms=1\n"),
        ("copied.properties", f"{BROKERS}kafka.{BROKERS}kafka.security.protocol=SSL\nsecurity.protocol=SSL\n"),
        ("mm2.properties", f"clusters=a, b\nb.bootstrap.servers=b:1\na->b.enabled=true\n{BROKERS}"),
        ("application.properties", f"application.id=streams\n{BROKERS}"),
        ("application.conf", "metadata.broker.list=a:1\n"),
        ("f", f"# spring.kafka.bootstrap-servers=b:1\n{BROKERS}interceptor.classes=a,\\\n  spring.Interceptor\n"),
    ],
)
def test_files_of_kafkas_programs_are_read_without_a_frameworks_variables(name, text, monkeypatch, caplog):
    for variable in ("SPRING_KAFKA_BOOTSTRAP_SERVERS", "KAFKA_BOOTSTRAP_SERVERS", "QUARKUS_PROFILE"):
        monkeypatch.setenv(variable, "other")
    assert list(map(str, load_cluster(None, saved(name, text)).bootstrap_servers)) == ["a:1"]
    assert caplog.messages == []


def test_example_of_the_refusal_works_and_is_the_manuals(monkeypatch):
    monkeypatch.setenv("KAFKA_PASSWORD", 'a\\b"c$d')
    example = textwrap.dedent("\n".join(re.findall("(?m)^  .*", str(error_of(load_any, saved("f", SPRING))))))
    cluster = load_any(saved("client.properties", example))
    assert list(map(str, cluster.bootstrap_servers)) == ["kafka-1.example.com:9093"]
    assert (cluster.security.protocol, cluster.security.sasl.password_file.content) == ("SASL_SSL", b'a\\b"c$d')
    assert blocks("properties", ROOT / "docs/reference/logins.md", "Spring Boot and Quarkus")[0].strip() == example


@pytest.mark.ci
@pytest.mark.parametrize(
    ("arguments", "exit_code"), [(["run"], 2), (["run", "--", "true"], 125), (["wait"], 2), (["lag"], 2)]
)
def test_commands_refuse_before_they_connect(listening, arguments, exit_code):
    options = ["--bootstrap", listening, "--command-config", saved("application.properties", SPRING)]
    command = [sys.executable, "-m", "tidegate", arguments[0], *options, *arguments[1:]]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.returncode == exit_code
    assert f"application.properties:2: {REFUSAL}" in done.stderr
    assert "\n  bootstrap.servers=" in done.stderr


@pytest.mark.ci
def test_library_refuses_before_it_connects(listening):
    file = saved("application.properties", SPRING)
    with pytest.raises(ConfigError, match=REFUSAL):
        tidegate.wait(listening, command_config=file)
    store = tidegate.ConsistencyContextStore()
    with pytest.raises(ValueError, match=REFUSAL), tidegate.Factory(store, listening, command_config=file) as factory:
        factory.admin()


@pytest.fixture
def listening():
    """The address of a port. The test fails if anybody connects to the port."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"
        server.setblocking(False)
        with pytest.raises(BlockingIOError):
            server.accept()


PROVIDER = (
    "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n"
)
SASL = "security.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
LOGIN = f"{SASL}sasl.username=ann\nsasl.password=hunter2\n"
JAAS = 'sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="ann" password='


@pytest.mark.parametrize(
    "line",
    ["bootstrap.servers=", "bootstrap.servers = \t", "metadata.broker.list=", "bootstrap.servers=${env:BROKERS}"],
)
def test_blank_brokers_leave_those_that_the_user_has_named(monkeypatch, line):
    monkeypatch.setenv("BROKERS", "")
    file = saved("client.properties", f"{line}\n{LOGIN}{PROVIDER}")
    assert list(map(str, by_key(file).cluster.bootstrap_servers)) == ["broker:9092"]


@pytest.mark.parametrize("load", [load_any, by_key])
@pytest.mark.parametrize("password", ["${KAFKA_PASSWORD}", "${kafka.password:hunter2}", "${env:KAFKA_PASSWORD}"])
@pytest.mark.parametrize("form", [JAAS + '"PASSWORD";', "sasl.password=PASSWORD\nsasl.username=ann"])
def test_placeholder_for_a_password_gets_a_warning(load, form, password, caplog):
    config = load(saved("client.properties", SASL + form.replace("PASSWORD", password)))
    assert getattr(config, "cluster", config).security.sasl.password_file.content == password.encode()
    (warning,) = caplog.messages
    assert warning.startswith("client.properties:3: ")
    assert ("hunter2" in warning, "KAFKA_PASSWORD" in warning) == (False, False)


def test_advice_for_a_placeholder_works(monkeypatch, caplog):
    monkeypatch.setenv("NAME", "hunter2")
    load_any(saved("client.properties", f'{SASL}{JAAS}"${{NAME}}";'))
    variable, *lines = re.findall(r"\$\{[^}]*\}|config\.providers\S*", caplog.messages.pop())
    caplog.clear()
    cluster = load_any(saved("client.properties", "\n".join([f'{SASL}{JAAS}"{variable}";', *lines])))
    assert (cluster.security.sasl.password_file.content, caplog.messages) == (b"hunter2", [])


@pytest.mark.parametrize("password", ["a${b}", "${a}b", "${a}b${c}", "${}", "$KAFKA_PASSWORD"])
def test_password_that_is_no_placeholder_gets_no_warning(password, caplog):
    load_any(saved("client.properties", LOGIN.replace("hunter2", password)))
    assert caplog.messages == []
