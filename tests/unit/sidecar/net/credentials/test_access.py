"""How the sidecar connects to brokers: which files are read again for every login."""

from pathlib import Path

import pytest

from tests.support.certificates import Authority
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import ClusterSecurity
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.sasl import Credentials

pytestmark = pytest.mark.row("5.4")


def bearer(token_file: Path) -> ClusterSecurity:
    sasl = {"mechanism": "OAUTHBEARER", "token_file": str(token_file)}
    return ClusterSecurity.model_validate({"protocol": "SASL_PLAINTEXT", "sasl": sasl})


def test_without_sasl_and_tls_there_is_nothing_to_say() -> None:
    access = Access(ClusterSecurity())
    assert access.login is None
    assert access.tls("broker") is None


@pytest.mark.logs("the previous credentials remain in use")
def test_a_token_is_read_again_for_every_login(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    file = tmp_path / "token"
    file.write_text("first\n")
    access = Access(bearer(file))
    assert access.login is access
    login = access
    assert login.current() == Credentials(mechanism="OAUTHBEARER", token="first")
    file.write_text("second\n")
    assert login.current().token == "second"
    file.unlink()
    assert login.current().token == "second"
    assert login.current().token == "second"
    words = f"{file}: cannot be read: No such file or directory; the previous credentials remain in use"
    assert [record.getMessage() for record in caplog.records] == [words]
    file.write_text("third")
    assert login.current().token == "third"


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
