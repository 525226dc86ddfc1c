"""A file for kcat means what it means to kcat and librdkafka, and a file for Java what it meant before."""

from pathlib import Path

import pytest

from tests.support.command_config import load_security
from tests.unit.config.clients.kcat_files import CA, KEY_STORES, LOGIN, PASSWORDS, PLAIN, with_key_store
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline
from tidegate.config.tls import client_context


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def cluster_of(text):
    Path("kcat.conf").write_bytes(text.encode())
    return load_cluster(None, "kcat.conf")


@pytest.mark.parametrize(("text", "password"), PASSWORDS)
def test_login_is_kcats(text, password):
    cluster = cluster_of(text)
    sasl = cluster.security.sasl
    assert list(map(str, cluster.bootstrap_servers)) == ["127.0.0.1:9092"]
    assert (sasl.mechanism, sasl.password_file) == ("PLAIN", Inline("", password))


def test_password_stays_beside_plain_brokers():
    assert cluster_of(PLAIN + r"sasl.password=a\=b\:").security.sasl.password_file == Inline("", r"a\=b\:")


@pytest.mark.parametrize(
    ("servers", "expected"),
    [
        (r"SASL_PLAINTEXT\://a\:1, b\:2", "a:1 b:2"),
        ("sasl_plaintext://a:1/,sasl_plaintext://b:2/bootstrap", "a:1 b:2"),
        (":1,[::1]:2", "localhost:1 [::1]:2"),
    ],
)
def test_brokers_are_librdkafkas(servers, expected):
    cluster = cluster_of(f"{LOGIN}sasl.password=a\nbootstrap.servers={servers}")
    assert " ".join(map(str, cluster.bootstrap_servers)) == expected


def test_token_endpoint_may_be_escaped():
    settings = ("method=oidc", "client.id=a", "client.secret=b", r"token.endpoint.url=https\://issuer/token")
    text = PLAIN.replace("=PLAIN", "=OAUTHBEARER") + "".join(f"sasl.oauthbearer.{each}\n" for each in settings)
    assert cluster_of(text).security.sasl.token_endpoint == "https://issuer/token"


@pytest.mark.parametrize(
    ("settings", "password"),
    [
        *KEY_STORES,
        (r"ssl.keystore.password=a\\b\u00eb", r"a\bë"),
        ("ssl.key.password=secret\nssl.keystore.password=other", "secret"),
        (CA + r"ssl.keystore.password=a\=", r"a\="),
    ],
)
def test_key_store_opens(tmp_path, settings, password):
    security = load_security(with_key_store(tmp_path, settings, password))
    assert client_context(security.ssl).presented[0] == Path("own.p12")


def test_wrong_passwords_are_refused(tmp_path):
    security = load_security(with_key_store(tmp_path, "ssl.key.password=a\\b\nssl.keystore.password=c", "secret"))
    with pytest.raises(ConfigError, match=r"cannot be opened with the password in .*:3: ssl\.key\.password"):
        client_context(security.ssl)


def test_reload_notices_store_password(tmp_path):
    settings = "ssl.key.password=other\nssl.keystore.password="
    old, new = (load_security(with_key_store(tmp_path, settings + each, each)) for each in ("old", "new"))
    assert old != new
