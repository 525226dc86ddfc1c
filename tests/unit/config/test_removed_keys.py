"""What only earlier releases accepted is refused, and never silently means something else."""

import pytest

from tidegate.config.faults import ConfigError
from tidegate.config.load import from_arguments, parse_backend, parse_sidecar


@pytest.mark.parametrize(
    ("text", "key"),
    [
        ("limits: {overtaken_answer_bytes: 7}", "limits.overtaken_answer_bytes"),
        ("consistency: {write_barrier: committed}", "consistency.write_barrier"),
        ("consistency: {depth: effective}", "consistency.depth"),
        ("consistency: {apis: {metadata: {level: linearizable}}}", "consistency.apis"),
        ("consistency: {wait_timeout_ms: 99}", "consistency.wait_timeout_ms"),
        ("listeners: [{bind: '0.0.0.0:1'}]", "listeners[0].advertised_host"),
        ("fleet: {url: null}", "fleet"),
    ],
)
def test_old_setting_is_refused_with_its_line(text, key):
    with pytest.raises(ConfigError) as raised:
        parse_sidecar(f"cluster: {{bootstrap_servers: 'kafka:9092'}}\n{text}", "f")
    assert [(fault.line, fault.path) for fault in raised.value.faults] == [(2, key)]


def test_wildcard_on_the_command_line_names_the_way_out():
    with pytest.raises(ConfigError, match=r"^--listen: is a wildcard address.*127\.0\.0\.1.*--config"):
        from_arguments(bootstrap="kafka:9092", listen="0.0.0.0:1")


def test_admin_token_of_the_backend_is_refused():
    with pytest.raises(ConfigError, match=r"admin\.token_file: unknown key"):
        parse_backend("nodes: []\nadmin: {token_file: null}", "f")


def test_a_pod_that_prefers_the_files_brokers_never_gets_others(tmp_path, monkeypatch):
    monkeypatch.setenv("TIDEGATE_PREFER_FILE_BROKERS", "true")
    (file := tmp_path / "client.properties").write_text("bootstrap.servers=of-file:9092")
    text = f"cluster:\n  command_config: {file}\n"
    assert list(map(str, parse_sidecar(text, "f").cluster.bootstrap_servers)) == ["of-file:9092"]
    with pytest.raises(ConfigError, match=r"^f:3: cluster\.bootstrap_servers: .*TIDEGATE_PREFER_FILE_BROKERS"):
        parse_sidecar(f"{text}  bootstrap_servers: [of-chart:9092]", "f")
