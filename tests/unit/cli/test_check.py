"""What `tidegate check` says that it has understood of a client's properties."""

import pytest
from click.testing import CliRunner

from tidegate.cli.group import tidegate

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
        ("rsyslog.conf", RSYSLOG, NOTHING),
        ("filebeat.yml", FILEBEAT, NOTHING),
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


@pytest.mark.parametrize(("protocol", "warns"), [("", True), ("security.protocol=SSL\n", False)])
def test_tls_prefix_without_protocol_warns(tmp_path, caplog, protocol, warns):
    result = check(tmp_path, "a.properties", f"bootstrap.servers=SSL://kafka:9093\n{protocol}")
    assert result.exit_code == 0
    assert ("connections are in plaintext" in caplog.text + result.stderr) == warns
