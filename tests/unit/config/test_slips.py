"""Whatever slip is made with a secret, no output has it: no error, warning, traceback or /config."""

import logging
import random
import re
import traceback
from pathlib import Path

import pytest

from tests.support.aws import use_made_up_credentials
from tidegate.backend.settings_from_config import settings_of
from tidegate.config.backend import BackendConfig
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.load import load_any, parse_sidecar
from tidegate.config.sidecar import SidecarConfig
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.reloading import SecurityFiles

MARK = "zq7xk"
SECRETS = (
    *("zq7xk", "Zq7xk==", "/zq7xk+a/zq7xk=", "a,zq7xk", "$zq7xk", "${zq7xk}", "!zq7xk!a", "*zq7xk", "a zq7xk"),
    *('a"zq7xk', 'a" zq7xk="b', "a\\zq7xk", "%zq7xk", "a:zq7xk", "a;zq7xk", "a\nzq7xk", "eyJa.zq7xk.zq7xk"),
    "-----BEGIN PRIVATE KEY----- zq7xk -----END PRIVATE KEY-----",
)
SASL = "security.protocol=SASL_SSL\nsasl.mechanism="
OAUTH = f"{SASL}OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=http://127.0.0.1:1/\n"
PROVIDER = "config.providers=p\nconfig.providers.p.class=a.{}ConfigProvider\n"
CLUSTER = "cluster:\n  bootstrap_servers: h\n  security:\n    protocol: SASL_SSL\n"
FILES = {
    # In each, `KEY<>` is a setting that has the secret, or should name its file.
    "librdkafka": f"{SASL}PLAIN\nsasl.username=a\nsasl.password<>\n",
    "librdkafka's key": "security.protocol=SSL\nssl.ca.location=probe\nssl.key.password<>\n",
    "key store": "security.protocol=SSL\nssl.keystore.location<>\n",
    "store's password": "security.protocol=SSL\nssl.keystore.location=gone.p12\nssl.keystore.password<>\n",
    "JAAS": f"{SASL}PLAIN\nsasl.jaas.config=a.PlainLoginModule required username='a' \\\n  password<>;\n",
    "OAuth": f"{OAUTH}sasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret<>\n",
    "Strimzi": f"{SASL}OAUTHBEARER\nsasl.jaas.config=a.OAuthBearerLoginModule required oauth.access.token.location<>;",
    "YAML": f"{CLUSTER}    sasl:\n      mechanism: PLAIN\n      username: a\n      password_file<>\n",
    "YAML in braces": f"{CLUSTER}    sasl: {{mechanism: PLAIN, username: a, password<>}}\n",
    "token": f"{CLUSTER}    sasl: {{mechanism: OAUTHBEARER, token_file<>}}\n",
    "unread file": f"{CLUSTER}    sasl:\n      mechanism: OAUTHBEARER\n      token_endpoint: http://127.0.0.1:1/\n"
    "      client_id: a\n      client_secret_file: f\n      token_endpoint_ca_password_file<>\n",
    "admin token": "cluster: {bootstrap_servers: h}\nadmin:\n  token_file<>\n",
    "listener's key": "cluster: {bootstrap_servers: h}\nlisteners:\n- security:\n    protocol: SSL\n    ssl:\n"
    "      cert_file<>\n",
    "backend": "cluster_id: c\nnodes: [{id: 1, roles: [broker, controller], listen: '127.0.0.1:1'}]\n"
    "security:\n  protocol: SASL_PLAINTEXT\n  delegation_token_secret_file<>\n",
}
SEPARATORS = ("=", ": ", ":", " ", "", ".", "==", " = ", "=\n", ":\n", ":\n        ", "\t")
WRAPPINGS = ("{}", '"{}"', "'{}'", '"{}', '{}"', "${{{}}}", "${{p:{}}}", "{{{}}}", "[{}]", "${{SECRET}}", "“{}”")


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    use_made_up_credentials(monkeypatch)
    # Loading the system's authorities would take most of the time.
    monkeypatch.setattr("ssl.SSLContext.load_default_certs", lambda _: None)
    caplog.set_level(logging.DEBUG, "tidegate")


def output_of(text, name="f"):
    """What `check --files` prints and /config shows."""
    Path("f").write_text(text)
    try:
        config = load_any(name)
        if isinstance(config, BackendConfig):
            settings_of(config)
        elif isinstance(config, SidecarConfig):
            SecurityFiles(config, former=config)
        else:
            Access.prepare(config.security)
    except ConfigError as error:
        return "".join(traceback.format_exception(error, limit=0))
    return config.model_dump_json()


@pytest.mark.parametrize("name", FILES)
@pytest.mark.ci
def test_no_slip_shows_a_secret(name, monkeypatch, caplog):
    draw = random.Random(name)
    for _ in range(120):
        secret = draw.choice(SECRETS)
        monkeypatch.setenv("SECRET", secret)
        usual = ": " if ":\n" in FILES[name] else "="
        slip = draw.choice([usual, draw.choice(SEPARATORS)]) + draw.choice(["{}", draw.choice(WRAPPINGS)]).format(
            secret
        )
        text = FILES[name].replace("<>", slip)
        if usual == "=":
            text += "\n" + PROVIDER.format(draw.choice(["EnvVar", "File", "Directory"]))
        if draw.random() < 0.2:
            # The line is joined to the one before it.
            text = re.sub(r"\n(?=(ssl.keystore.password|ssl.key.password| +password_file))", " ", text)
        assert MARK not in (output_of(text) + caplog.text).lower(), text


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            FILES["YAML"].replace("<>", ": ${SECRET}"),
            "password_file: cannot be read: No such file or directory; it must",
        ),
        (FILES["key store"].replace("<>", f"={SECRETS[-1]}"), "f:2: ssl.keystore.location: must name a file; put PEM"),
        (FILES["librdkafka's key"].replace("<>", ": zq7xk=="), "f:3: ssl.key.password...: must be NAME=VALUE"),
        (FILES["YAML in braces"].replace("<>", ":zq7xk"), "f:5: cluster.security.sasl.password...: unknown key; write"),
        (f"{CLUSTER}    sasl: {{zqxk: password_file}}", "f:5: cluster.security.sasl....: unknown key"),
        # Names that are evidently no secrets are what the reader needs.
        (FILES["YAML"].replace("<>", ": /etc/gone/kafka"), "/etc/gone/kafka: cannot be read"),
        (FILES["key store"].replace("<>", "=gone.p12"), "gone.p12: cannot be read"),
        (FILES["YAML"].replace("<>", ": ${KAFKA_PASSWORD_FILE}"), "variable KAFKA_PASSWORD_FILE is not set"),
    ],
)
def test_the_error_still_says_where_and_what(text, expected, monkeypatch):
    monkeypatch.setenv("SECRET", MARK)
    assert expected in (output := output_of(text))
    assert MARK not in output


def test_content_in_the_place_of_the_configuration_is_not_shown():
    output = output_of("", name=FILES["librdkafka"].replace("<>", f"={MARK}"))
    assert "must be the name of a file" in output
    assert MARK not in output


def test_a_dict_is_treated_alike():
    for security in ({"security.protocol": "SSL", f"ssl.key.password={MARK}": "x"}, {"sasl": {f"password={MARK}": 1}}):
        with pytest.raises(ConfigError, match=r"password\.\.\.") as caught:
            load_cluster("h", security=security)
        assert MARK not in str(caught.value)


def test_parameters_of_a_token_request_are_not_shown():
    sasl = f"{{mechanism: OAUTHBEARER, token_endpoint: 'https://h/t?key={MARK}', token_parameters: [key={MARK}]"
    config = parse_sidecar(f"{CLUSTER}    sasl: {sasl}, client_id: a, client_secret_file: f}}", "y")
    assert MARK not in config.model_dump_json()


@pytest.mark.parametrize(("after", "warnings"), [("\r\n", 0), (" \n", 1), ("\n  \n", 1)])
def test_blanks_after_a_password_are_pointed_out(after, warnings, caplog):
    Path("password").write_text(MARK + after)
    assert MARK not in output_of(FILES["YAML"].replace("<>", ": password")) + caplog.text
    assert caplog.text.count("password: blanks around the secret count as part of it") == warnings
