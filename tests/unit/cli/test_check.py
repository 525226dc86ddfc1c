"""What `tidegate check` says that it has understood of a client's properties."""

import re

import pytest
from click.testing import CliRunner

from tidegate.cli.group import tidegate
from tidegate.config.load import from_arguments

NOTHING = "no brokers, PLAINTEXT, no login"
RSYSLOG = """module(load="omkafka")
action(type="omkafka" topic="logs" broker=["kafka:9093"]
  confParam=["sasl.username=logs", "sasl.password=hunter2"])
"""
FILEBEAT = """filebeat.inputs:
  - type: filestream
    paths: ["/var/log/*.log"]
output.kafka:
  hosts: ["kafka:9093"]
  username: logs
  password: hunter2
"""
LOGIN = "sasl.mechanism=PLAIN\nsasl.username=logs\nsasl.password=hunter2\n"
CERTIFICATE = "ssl.keystore.location=a.p12\nssl.keystore.password=hunter2\n"


def check(folder, name, text):
    (folder / name).write_text(text)
    return CliRunner().invoke(tidegate, ["check", str(folder / name)])


@pytest.mark.parametrize(
    ("name", "text", "understood"),
    [
        ("application.properties", "security.protocol=PLAINTEXT\n", NOTHING),
        ("a.properties", "bootstrap.servers=localhost\n", "1 broker, PLAINTEXT, no login"),
        ("a.properties", f"security.protocol=SSL\n{CERTIFICATE}", "no brokers, SSL, login with a client certificate"),
        ("a.properties", f"security.protocol=PLAINTEXT\n{LOGIN}{CERTIFICATE}", NOTHING),
        (
            "a.properties",
            f"bootstrap.servers=a:1,b:2\nsecurity.protocol=SASL_SSL\n{LOGIN}",
            "2 brokers, SASL_SSL, login with PLAIN",
        ),
    ],
)
def test_prints_what_it_has_understood(tmp_path, name, text, understood):
    result = check(tmp_path, name, text)
    assert (result.exit_code, result.stdout) == (0, f"{tmp_path / name}: valid client configuration: {understood}\n")


@pytest.mark.parametrize(
    ("name", "text", "remedy"),
    [
        ("rsyslog.conf", RSYSLOG, "name a Kafka client's properties file"),
        ("filebeat.yml", FILEBEAT, "name a Kafka client's properties file"),
        ("log4j.properties", "log4j.rootLogger=INFO, stdout\n", "name a Kafka client's properties file"),
        ("telegraf.conf", '[[outputs.kafka]]\n  brokers = ["kafka:9092"]\n', "name a Kafka client's properties file"),
        ("a.properties", "bootstrap.server=kafka:9092\n", "a.properties:1: .*exactly the name bootstrap.servers"),
        ("a.env", "A=1\nKAFKA_BOOTSTRAP_SERVERS=kafka:9092\n", "a.env:2: .*exactly the name bootstrap.servers"),
    ],
)
def test_file_without_kafka_settings_fails_only_the_check(tmp_path, name, text, remedy):
    result = check(tmp_path, name, text)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "has no brokers and no security.protocol" in result.stderr
    assert re.search(remedy, result.stderr)
    assert "hunter2" not in result.stderr
    assert from_arguments(bootstrap="broker", command_config=tmp_path / name).cluster.security.protocol == "PLAINTEXT"


SASL = f"security.protocol=SASL_SSL\n{LOGIN}"
RENAME = "has no bootstrap.servers; if this line has the brokers, it needs exactly the name bootstrap.servers"


@pytest.mark.parametrize(
    "key",
    [
        "bootstrap.server",
        "bootstrap_servers",
        "boostrap.servers",
        "Boostrap.Servers",
        "bootstrap.brokers",
        "metadata.brokers.list",
        "export KAFKA_BOOTSTRAP_SERVERS",
    ],
)
def test_misspelt_brokers_beside_a_login_are_named(tmp_path, key):
    result = check(tmp_path, "a.properties", f"{SASL}{key}=kafka:9093\n")
    assert (result.exit_code, result.stdout) == (2, "")
    assert f"a.properties:5: {RENAME}\n" in result.stderr
    assert "hunter2" not in result.stderr
    assert check(tmp_path, "a.properties", f"{SASL}{key}=kafka:9093\nbootstrap.servers=kafka:9093\n").exit_code == 0


@pytest.mark.parametrize(
    ("line", "warned"),
    [("", []), ("bootstrap.servers=", []), ("bootstrap.controllers=a:1", []), ("producer.bootstrap.servers=a:1", [5])],
)
def test_login_without_brokers_is_valid(tmp_path, caplog, line, warned):
    result = check(tmp_path, "a.properties", f"{SASL}{line}\n")
    assert result.exit_code == 0
    assert result.stdout.endswith("no brokers, SASL_SSL, login with PLAIN\n")
    assert warned_lines(caplog) == warned


@pytest.mark.parametrize("prefix", ["KAFKA_", "export KAFKA_", ""])
@pytest.mark.parametrize(
    "login",
    [
        {"sasl.username": "logs", "sasl.password": "hunter2"},
        {"sasl.jaas.config": 'a.PlainLoginModule required username="logs" password="hunter2";'},
    ],
)
def test_first_advice_for_a_file_of_variables_is_complete(tmp_path, prefix, login):
    settings = {"bootstrap.servers": "a:1", "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", **login}
    variables = "".join(f"{prefix}{key.upper().replace('.', '_')}='{value}'\n" for key, value in settings.items())
    advice = check(tmp_path, "kafka.env", variables).stderr
    assert "hunter2" not in advice
    assert "would connect without TLS or SASL" in advice
    assert "quotes" in advice
    followed = "".join(f"{key}={value}\n" for key, value in settings.items() if key in advice)
    assert check(tmp_path, "a.properties", followed).stdout.endswith("1 broker, SASL_SSL, login with PLAIN\n")


@pytest.mark.parametrize(("protocol", "warns"), [("", True), ("security.protocol=SSL\n", False)])
def test_tls_prefix_without_protocol_warns(tmp_path, caplog, protocol, warns):
    result = check(tmp_path, "a.properties", f"bootstrap.servers=SSL://kafka:9093\n{protocol}")
    assert result.exit_code == 0
    assert ("connections are in plaintext" in caplog.text + result.stderr) == warns


PLAINTEXT = "security.protocol=PLAINTEXT\n"


def warned_lines(caplog):
    assert "hunter2" not in caplog.text
    return [int(message.split(":")[1]) for message in caplog.messages]


@pytest.mark.parametrize(
    ("name", "text", "lines"),
    [
        ("a.properties", f"{PLAINTEXT}events.security-protocol=SSL\nb.securityProtocol=sasl_plaintext\n", [2, 3]),
        ("a.properties", f"{PLAINTEXT}java.naming.security.protocol=ssl\n", []),
        ("a.properties", f"{PLAINTEXT}producer.security.protocol=PLAINTEXT\n", []),
        ("a.properties", "security.protocol=SSL\nevents.security.protocol=SSL\n", []),
        ("mm2.properties", f"clusters=a,b\r\n{PLAINTEXT}b.security.protocol=SASL_SSL\r\n", [3]),
        ("connect.properties", "security.protocol=PLAINTEXT\nproducer.security.protocol=SSL\n", [2]),
        ("kcat.conf", "security.protocol=PLAINTEXT\nsasl.password=\\u\nold.security.protocol=SSL\n", [3]),
    ],
)
def test_unused_protocol_warns_once_with_its_line(tmp_path, caplog, name, text, lines):
    result = check(tmp_path, name, text)
    assert (result.exit_code, warned_lines(caplog)) == (0, lines)


def test_other_commands_do_not_warn_of_the_protocol_of_a_second_cluster(tmp_path, caplog):
    (tmp_path / "a.properties").write_text(f"{PLAINTEXT}events.security.protocol=SSL\n")
    from_arguments(bootstrap="broker", command_config=tmp_path / "a.properties")
    assert warned_lines(caplog) == []


@pytest.mark.parametrize(
    ("name", "text"),
    [
        ("application.properties", "spring.kafka.bootstrap-servers=a:1\nspring.config.import=configserver:\n"),
        ("application.properties", "%prod.kafka.bootstrap.servers=a:1\n"),
        ("a.properties", "bootstrap.servers=@servers@\n"),
        ("a.properties", "client.id=a\n"),
        ("sidecar.yaml", "cluster: {command_config: login.properties}\n"),
    ],
)
def test_does_not_advise_the_option_bootstrap_that_it_lacks(tmp_path, monkeypatch, name, text):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "login.properties").write_text(PLAINTEXT)
    result = check(tmp_path, name, text)
    assert result.exit_code == 2
    assert "--bootstrap" not in result.stderr
