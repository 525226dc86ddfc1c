"""How the sidecar connects to brokers: which files are read again for every login."""

import asyncio
import ssl
import sys
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.support.certificates import Authority
from tests.support.waiting import PATIENCE_S
from tidegate.config.advice import OF_CONFIG_FILE
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import ClusterSecurity
from tidegate.sidecar.net.credentials import token_renewal
from tidegate.sidecar.net.credentials.access import Access, explain_tls, resolved_address_of
from tidegate.sidecar.net.credentials.sasl import Credentials, fetch_credentials


@pytest.fixture(autouse=True)
def patient_reads(monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.net.credentials.secret_file.READ_TIMEOUT_S", PATIENCE_S)


pytestmark = pytest.mark.row("5.4")


def bearer(token_file: Path) -> ClusterSecurity:
    sasl = {"mechanism": "OAUTHBEARER", "token_file": str(token_file)}
    return ClusterSecurity.model_validate({"protocol": "SASL_PLAINTEXT", "sasl": sasl})


def test_without_sasl_and_tls_there_is_nothing_to_say() -> None:
    access = Access(ClusterSecurity())
    assert access.login is None
    assert access.tls("broker") is None


@pytest.mark.logs("the previous credentials remain in use")
async def test_a_token_is_read_again_for_every_login(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "token"
    file.write_text("first\n")
    access = Access(bearer(file))
    assert access.login is access
    login = access
    assert login.current() == Credentials(mechanism="OAUTHBEARER", token="first")
    file.write_text("second\n")
    assert (await fetch_credentials(login)).token == "second"
    file.unlink()
    assert (await fetch_credentials(login)).token == "second"
    assert (await fetch_credentials(login)).token == "second"
    words = f"{file}: cannot be read: No such file or directory; the previous credentials remain in use"
    assert [record.getMessage() for record in caplog.records] == [words]
    file.write_text("third")
    assert (await fetch_credentials(login)).token == "third"


def test_a_missing_file_at_the_start_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match="cannot be read"):
        Access(bearer(tmp_path / "none"))


@pytest.mark.row("5.1")
def test_an_invalid_file_does_not_replace_the_tls_context(tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    security = ClusterSecurity.model_validate({"protocol": "SSL", "ssl": {"ca_file": str(authority.ca_file)}})
    access = Access(security)
    tls = access.tls("broker-1")
    assert tls is not None
    assert tls.server_hostname == "broker-1"
    assert tls.context is access.context
    content = authority.ca_file.read_text()
    authority.ca_file.write_text("")
    with pytest.raises(ConfigError, match="holds no certificate"):
        access.replace(Access.prepare(security))
    assert access.tls("broker-1") == tls
    authority.ca_file.write_text(content)
    access.replace(Access.prepare(security))
    assert access.tls("broker-1") != tls


def sasl(**keys):
    return ClusterSecurity.model_validate({"protocol": "SASL_PLAINTEXT", "sasl": keys})


async def test_a_file_that_is_lost_a_second_time_is_reported_again(tmp_path, caplog):
    (file := tmp_path / "token").write_text("first")
    access = Access(bearer(file))
    for _ in range(2):
        file.write_text("next")
        await fetch_credentials(access)
        file.unlink()
        await fetch_credentials(access.login_at("broker"))
    assert len(caplog.messages) == 2


@pytest.mark.parametrize(
    ("password", "warnings"),
    [("secret\n", 0), pytest.param("secret \n", 1, marks=pytest.mark.logs("blanks around the secret"))],
)
def test_blanks_around_a_password_get_a_warning(tmp_path, caplog, password, warnings):
    (file := tmp_path / "password").write_text(password)
    Access(sasl(mechanism="PLAIN", username="alice", password_file=str(file)))
    warning = f"{file}: blanks around the secret count as part of it; remove them unless they are"
    assert caplog.messages == [warning] * warnings


def test_the_login_for_one_broker_names_its_host_and_follows_a_reload(tmp_path):
    for name in ("old", "new"):
        (tmp_path / name).write_text(name)
    access = Access(bearer(tmp_path / "old"))
    login = access.login_at("broker-1")
    access.replace(Access.prepare(bearer(tmp_path / "new")))
    assert login.current() == Credentials(mechanism="OAUTHBEARER", token="new", host="broker-1")
    assert access.current().host == ""


@pytest.mark.parametrize("source", ["tokens", "tickets"])
def test_a_renewal_ends_with_a_reload_only_if_that_changes_the_login(tmp_path, source):
    (file := tmp_path / "token").write_text("t")
    access, renewal = Access(ClusterSecurity()), Mock()
    access.replace(replace(Access.prepare(bearer(file)), **{source: renewal}))
    access.replace(Access.prepare(bearer(file)))
    assert (getattr(access.current(), source), renewal.close.called) == (renewal, False)
    access.replace(Access.prepare(ClusterSecurity()))
    assert renewal.close.called


@pytest.mark.parametrize(
    ("source", "words"), [("tokens", "waits for an OAuth token"), ("tickets", "waits for the KDC")]
)
def test_a_login_says_whom_it_waits_for(tmp_path, source, words):
    (file := tmp_path / "token").write_text("t")
    access, renewal = Access(ClusterSecurity()), Mock(is_awaited=False)
    assert access.awaited is None
    access.replace(replace(Access.prepare(bearer(file)), **{source: renewal}))
    assert access.awaited is None
    renewal.is_awaited = True
    assert words in access.awaited


@pytest.mark.parametrize(("by_endpoint", "attempt_s"), [(True, 40), (False, 0)])
def test_retries_take_their_times_from_the_configuration(tmp_path, monkeypatch, by_endpoint, attempt_s):
    (file := tmp_path / "secret").write_text("s")
    endpoint = {"token_endpoint": "http://127.0.0.1:9/token", "client_id": "alice", "client_secret_file": str(file)}
    monkeypatch.setattr(token_renewal, "TokenRenewal", lambda _fetch, retries: retries)
    prepared = Access.prepare(
        sasl(mechanism="OAUTHBEARER", **(endpoint if by_endpoint else {"token_command": ["true"]}))
    )
    assert prepared.tokens == token_renewal.Retries(backoff_s=0.1, backoff_max_s=10, attempt_s=attempt_s)


def test_brokers_are_verified_only_by_their_names_and_an_authority_of_our_choice(tmp_path):
    trust = {"ca_file": str(Authority(tmp_path).ca_file)}
    access = Access(ClusterSecurity.model_validate({"protocol": "SSL", "ssl": trust}))
    assert access.verifies_brokers
    assert access.tls("broker.test.").server_hostname == "broker.test"
    prepared = Access.prepare(ClusterSecurity())
    for keys in ({"protocol": "SSL", "ssl": trust | {"verify_hostname": False}}, {"protocol": "SSL"}, {}):
        access.replace(replace(prepared, security=ClusterSecurity.model_validate(keys)))
        assert not access.verifies_brokers


@pytest.mark.parametrize(("peer", "address"), [(("::1", 9092, 0, 0), "[::1]:9092"), (None, "")])
def test_the_resolved_address_is_that_of_the_peer(peer, address):
    assert resolved_address_of(asyncio.Transport({"peername": peer})) == address
    assert resolved_address_of(None) == ""


@pytest.mark.parametrize(
    ("kind", "said", "explanation"),
    [
        (
            ssl.SSLCertVerificationError,
            "no local issuer",
            "the certificate is not trusted: no local issuer; add the certificate of its CA to",
        ),
        (ssl.SSLCertVerificationError, None, "the certificate is not trusted: not valid; "),
        (ssl.SSLError, "TLSV13_ALERT_CERTIFICATE_REQUIRED", "the broker rejected the client certificate (TLSV13_"),
        (ssl.SSLError, "TLSV1_ALERT_UNKNOWN_CA", "the broker rejected the client certificate (TLSV1_"),
        (ssl.SSLError, "SSLV3_ALERT_CERTIFICATE_EXPIRED", "the client certificate has expired"),
        (ssl.SSLError, "TLSV1_ALERT_PROTOCOL_VERSION", "the broker has no version of TLS in common"),
        (ssl.SSLError, "WRONG_VERSION_NUMBER", "this port has no TLS; "),
        (ssl.SSLError, "NO_SHARED_CIPHER", "TLS failed: NO_SHARED_CIPHER"),
        (ssl.SSLEOFError, None, "TLS failed: SSLEOFError"),
    ],
)
def test_a_failure_of_tls_is_explained(kind, said, explanation):
    error = kind()
    error.verify_code = 20
    error.reason = error.verify_message = said
    assert explain_tls(error, "host", OF_CONFIG_FILE).startswith(explanation)


@pytest.mark.parametrize(
    ("code", "said", "verdict"),
    [
        (62, "Hostname mismatch", "not for host"),
        (64, "IP address mismatch", "not for host"),
        (30, "authority and subject key identifier mismatch", "not trusted"),
    ],
)
def test_wrong_name_is_told_by_its_code(code, said, verdict):
    error = ssl.SSLCertVerificationError()
    error.verify_code = code
    error.verify_message = said
    assert explain_tls(error, "host", OF_CONFIG_FILE).startswith(f"the certificate is {verdict}: {said}; ")


def test_gssapi_without_its_extra_says_what_to_install(monkeypatch):
    monkeypatch.setitem(sys.modules, "tidegate.sidecar.net.credentials.kerberos", None)
    with pytest.raises(ConfigError, match="its extra `kerberos`"):
        Access(sasl(mechanism="GSSAPI"))
