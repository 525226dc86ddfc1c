"""What people write in other tools' YAML works here too: any letter case, defaults of variables, and `~/`."""

import json
import re
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from jsonschema import Draft202012Validator

from tests.support.kafka.ports import free_ports
from tests.support.sidecar import SidecarProcess
from tidegate.config.backend import BackendConfig
from tidegate.config.changes import changes
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.document import read_document
from tidegate.config.faults import ConfigError, dotted
from tidegate.config.keys import ANY, keys_of
from tidegate.config.load import from_arguments, parse_backend, parse_sidecar
from tidegate.config.schema import sidecar_schema
from tidegate.config.sidecar import SidecarConfig

SIDECAR = "cluster: {bootstrap_servers: kafka}\n"
BACKEND = (
    "cluster_id: c\n"
    "nodes: [{id: 1, roles: [controller, broker], listen: '127.0.0.1:1', controller_listen: '127.0.0.1:2'}]\n"
)
EACH_KIND = pytest.mark.parametrize(("parse", "least"), [(parse_sidecar, SIDECAR), (parse_backend, BACKEND)])
ENVIRONMENT = {"SET": "value", "EMPTY": "", "OTHER": "other", "DOLLAR": "${OTHER}"}


@pytest.fixture
def home(tmp_path, monkeypatch):
    """An empty home folder, and another folder as the working directory."""
    for name in ("home", "work"):
        (tmp_path / name).mkdir()
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.chdir(tmp_path / "work")
    return tmp_path / "home"


def outcome(parse, pattern, value):
    """Returns the faults of a file with only this key."""
    for part in reversed(pattern):
        value = [value] if part == ANY else {part: value}
    try:
        return parse(json.dumps(value), "f", {})
    except ConfigError as error:
        return str(error)


def with_sasl(keys):
    text = f"cluster: {{bootstrap_servers: kafka, security: {{protocol: SASL_SSL, sasl: {{{keys}}}}}}}"
    return parse_sidecar(text, "f", {}).cluster.security.sasl


@pytest.mark.parametrize(("model", "parse"), [(SidecarConfig, parse_sidecar), (BackendConfig, parse_backend)])
def test_every_choice_in_any_case(model, parse):
    keys = [key for key in keys_of(model).values() if key.choices]
    assert len(keys) > 5
    for key in keys:
        assert "must be" in outcome(parse, key.pattern, "nothing"), key
        for word in key.choices:
            expected = outcome(parse, key.pattern, word)
            for spelling in (word.upper(), word.lower(), f" {word.title()} "):
                assert outcome(parse, key.pattern, spelling) == expected, (str(key), spelling)


def test_choices_get_their_usual_spelling():
    rest = "consistency: {level: Linearizable, write_barrier: NONE}\nlogging: {level: DEBUG, format: JSON}"
    assert parse_sidecar(SIDECAR + rest, "f") == parse_sidecar(SIDECAR + rest.lower(), "f")
    roles = BACKEND.replace("[controller, broker]", "'Controller, BROKER'")
    assert parse_backend(roles, "f").nodes[0].roles == ("controller", "broker")


@EACH_KIND
@pytest.mark.parametrize("level", ["warn", "WARN"])
def test_warn_is_warning(parse, least, level):
    assert parse(f"{least}logging: {{level: {level}}}", "f").logging.level == "warning"


def test_eventual_in_any_case_holds_no_write():
    assert parse_sidecar(f"{SIDECAR}consistency: {{level: EVENTUAL}}", "f").consistency.write_barrier == "none"


def test_a_dollar_without_braces_is_text_and_stays_out_of_the_log(caplog):
    assert str(parse_sidecar(f"{SIDECAR}state_file: $HOME/ports", "f").state_file) == "$HOME/ports"
    assert caplog.messages == ["f:2: state_file: is taken as text; an environment variable has braces: `${NAME}`"]


def test_warnings_have_the_format_of_the_log(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    settings = {"state_file": "$NAME", "logging": {"format": "json"}}
    with SidecarProcess(f"127.0.0.1:{free_ports(1)[0]}", settings=settings, wait=False) as sidecar:
        assert json.loads(sidecar.wait_for_line("is taken as text"))["level"] == "warning"


def test_options_in_any_case():
    config = from_arguments(bootstrap="kafka", level="LINEARIZABLE", write_barrier="Effective", identity="CLIENT")
    assert config == from_arguments(bootstrap="kafka", level="linearizable", write_barrier="effective")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        # Docker Compose gives the same results.
        ("${SET:-default}", "value"),
        ("${EMPTY:-default}", "default"),
        ("${UNSET:-default}", "default"),
        ("${SET-default}", "value"),
        ("${EMPTY-default}", ""),
        ("${UNSET-default}", "default"),
        ("${UNSET:-}", ""),
        ("${UNSET:--1}", "-1"),
        ("${UNSET:-a-1:9092, b:-c}", "a-1:9092, b:-c"),
        ("${UNSET:-a}:${SET:-b}:${EMPTY:-c}}", "a:value:c}"),
        ("${UNSET:-${OTHER}}", "other"),
        ("${UNSET:-$OTHER/a}", "other/a"),
        ("${UNSET:-${EMPTY:-a}b}c", "abc"),
        ("${SET:-${UNSET}}", "value"),
        ("${UNSET:-$$OTHER $1}", "$OTHER $1"),
        ("${UNSET:-$${OTHER}}", "${OTHER}"),
        ("${SET:-{a}}", "value"),
        ("${UNSET:-${DOLLAR}}", "${OTHER}"),
        ("$${UNSET:-default}", "${UNSET:-default}"),
        # Outside of a default, only braces make a variable.
        ("a$OTHER $$ ${UNSET:-b}", "a$OTHER $$ b"),
    ],
)
def test_default_of_a_variable(text, expected):
    document = read_document(f"key: '{text}'", "f", ENVIRONMENT)
    assert (document.value, document.faults) == ({"key": expected}, ())


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("${UNSET:-${UNSET_TOO}}", "environment variable UNSET_TOO is not set"),
        ("${UNSET:-a", "a variable must be `${NAME}` or `${NAME:-default}`"),
        ("${SET:-${9}}", "a variable must be"),
        ("${SET:a}", "a variable must be"),
        ("${SET:?a}", "a variable must be"),
        ("${A:-" * 600 + "}" * 600, "defaults of variables must not nest deeper than 16 levels"),
    ],
    ids=lambda text: text[:20],
)
def test_faulty_default(text, reason):
    (fault,) = read_document(f"key: '{text}'", "f", ENVIRONMENT).faults
    assert fault.reason.startswith(reason)


@given(st.lists(st.sampled_from(["$", "${", "{", "}", ":-", "-", "SET", "UNSET"]), max_size=12))
def test_any_variable_gives_text_or_a_fault(parts):
    document = read_document(f"key: '{''.join(parts)}'", "f", ENVIRONMENT)
    assert document.faults or isinstance(document.value["key"], str)


def test_defaults_of_every_type():
    sections = {
        "cluster": {"bootstrap_servers": "${KAFKA:-a:1,b:2}"},
        "consistency": {"level": "${LEVEL:-eventual}", "wait_timeout_ms": "${MS:-500}", "expose_state": "${ON-true}"},
    }
    Draft202012Validator(sidecar_schema()).validate(sections)
    text = json.dumps(sections)
    assert parse_sidecar(text, "f", {}) == parse_sidecar(re.sub(r"\$\{\w+:?-(.*?)\}", r"\1", text), "f", {})


@pytest.mark.parametrize("path", ["~/data", "${DATA:-~/data}", "'~/data/'"])
def test_data_dir_at_home(path, home, caplog):
    assert parse_backend(f"{BACKEND}data_dir: {path}", "f", {}).data_dir == home / "data"
    assert not caplog.records


def test_tilde_alone(home):
    assert parse_backend(f"{BACKEND}data_dir: '~'", "f").data_dir == home
    assert parse_backend(f"{BACKEND}data_dir: ~", "f").data_dir is None


@pytest.mark.parametrize("path", ["./~/data", "~data", "a/~/data"])
def test_other_tildes_are_names(path, home):
    assert parse_backend(f"{BACKEND}data_dir: {path}", "f").data_dir == Path(path)


@pytest.mark.parametrize(("model", "parse"), [(SidecarConfig, parse_sidecar), (BackendConfig, parse_backend)])
def test_every_file_may_be_at_home(model, parse, home, monkeypatch):
    """Most keys are valid only beside others, so an invalid home folder shows here that a path was expanded."""
    monkeypatch.setenv("HOME", "/\a")
    keys = [key for key in keys_of(model).values() if str(key).endswith(("_file", "_dir"))]
    assert len(keys) > 10
    for key in keys:
        tree = {key.pattern[-1]: "~/a"}
        for part in reversed(key.pattern[:-1]):
            tree = [tree] if part == ANY else {part: tree}
        with pytest.raises(ConfigError) as caught:
            parse(json.dumps(tree), "f", {})
        path = dotted(tuple(0 if part == ANY else part for part in key.pattern))
        assert f"{path}: must not contain control characters" in str(caught.value)


def test_program_and_ticket_cache_at_home(home):
    sasl = with_sasl("mechanism: OAUTHBEARER, token_command: [~/token, ~/argument]")
    assert sasl.token_command == (str(home / "token"), "~/argument")
    assert with_sasl("mechanism: GSSAPI, kerberos_ticket_cache: ~/cache").kerberos_ticket_cache == str(home / "cache")


def test_text_keeps_its_tilde(home):
    sasl = with_sasl("mechanism: PLAIN, username: ~/a, password_file: ~/a")
    assert (sasl.username, sasl.password_file) == ("~/a", home / "a")


def test_path_that_exists_in_a_folder_named_tilde_is_refused(home):
    Path("~/data").mkdir(parents=True)
    with pytest.raises(ConfigError, match=r"f:3: data_dir: may mean the home folder.*`mv \./~ NAME`"):
        parse_backend(f"{BACKEND}data_dir: ~/data", "f")
    assert parse_backend(f"{BACKEND}data_dir: ~/other", "f").data_dir == home / "other"


def test_pattern_in_a_folder_named_tilde_is_refused(home):
    Path("~").mkdir()
    Path("~/ca-1.pem").touch()
    Path("login.yaml").write_text("protocol: SSL\nssl:\n  ca_file: ~/ca-*.pem\n  crl_file: ~/crl.pem")
    with pytest.raises(ConfigError, match=r"^login\.yaml:3: ssl\.ca_file: may mean the home folder.*$"):
        load_cluster("kafka", "login.yaml")


def test_tilde_is_refused_for_a_user_without_home(home, monkeypatch):
    monkeypatch.delenv("HOME")
    monkeypatch.setattr("os.getuid", lambda: 2**31 - 3)
    with pytest.raises(ConfigError, match=r"f:3: data_dir: .* has no home folder; write the path out"):
        parse_backend(f"{BACKEND}data_dir: ~/data", "f")


def test_reload_keeps_a_literal_tilde(home):
    config = parse_sidecar(f"{SIDECAR}state_file: ./~/state", "f")
    assert changes(config, config).config.state_file == Path("~/state")


def test_properties_keep_their_tilde(home):
    (home / "client.properties").write_text("security.protocol=SSL\nssl.ca.location=~/ca.pem\n")
    cluster = parse_sidecar("cluster: {bootstrap_servers: kafka, command_config: ~/client.properties}", "f").cluster
    assert cluster.command_config == home / "client.properties"
    assert cluster.security.ssl.ca_file == Path("~/ca.pem")


@EACH_KIND
@pytest.mark.parametrize("keys", ["metrics: {port: 9464}", "metrics:", "admin: {metrics_port: 1}", "prometheus: true"])
def test_metrics_point_to_admin_bind(parse, least, keys):
    with pytest.raises(ConfigError, match=r"unknown key; .* `admin\.bind`$"):
        parse(least + keys, "f")
