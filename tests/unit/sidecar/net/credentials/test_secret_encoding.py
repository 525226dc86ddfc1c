"""Some issuers decode the client id and the client secret as a form (RFC 6749, 2.3.1), and others do not."""

import base64

import pytest

from tests.support.command_config import load_security
from tests.support.issuer import Issuer
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials.token_renewal import NoToken
from tidegate.sidecar.net.credentials.token_sources import token_source


def basic(text):
    return f"Basic {base64.b64encode(text.encode()).decode()}"


RAW, ENCODED = basic("my:app:ab+cd é"), basic("my%3Aapp:ab%2Bcd+%C3%A9")


@pytest.fixture
def issuer():
    with Issuer() as issuer:
        yield issuer


@pytest.fixture
def source(issuer, tmp_path):
    def source(client_id="my:app", text="ab+cd é"):
        (file := tmp_path / "secret").write_text(text, encoding="utf-8")
        return token_source(
            Sasl(mechanism="OAUTHBEARER", token_endpoint=issuer.url, client_id=client_id, client_secret_file=file)
        )

    return source


@pytest.mark.parametrize(("accepted", "sent"), [(RAW, [RAW, RAW]), (ENCODED, [RAW, ENCODED, ENCODED])])
def test_the_form_that_works_is_kept(issuer, source, accepted, sent):
    issuer.login, fetch = accepted, source()
    assert fetch().value
    assert fetch().value
    assert issuer.logins == sent


def test_an_issuer_may_stop_decoding(issuer, source):
    issuer.login, fetch = ENCODED, source()
    fetch()
    issuer.login = RAW
    assert fetch().value


def test_a_wrong_secret_is_sent_once_in_each_form(issuer, source):
    with pytest.raises(NoToken, match="HTTP 401 and invalid_client"):
        source()()
    assert issuer.logins == [RAW, ENCODED]


def test_a_secret_that_needs_no_encoding_is_sent_once(issuer, source):
    with pytest.raises(NoToken, match="HTTP 401"):
        source("alice", "wrong")()
    assert len(issuer.logins) == 1


@pytest.mark.parametrize("response", [(400, {"error": "invalid_scope"}), (404, {}), (503, {})])
def test_other_errors_cause_no_second_request(issuer, source, response):
    issuer.response = response
    with pytest.raises(NoToken, match=f"HTTP {response[0]}"):
        source()()
    assert issuer.logins == [RAW]


def test_a_clients_properties_are_sent_as_java_sends_them(issuer, tmp_path):
    (file := tmp_path / "f").write_text(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n"
        f"sasl.oauthbearer.token.endpoint.url={issuer.url}\n"
        "sasl.oauthbearer.client.credentials.client.id=alice\nsasl.oauthbearer.client.credentials.client.secret=ab+cd\n"
    )
    security = load_security(file)
    with pytest.raises(NoToken, match="HTTP 401"):
        token_source(security.sasl, security.advice)()
    assert issuer.logins == [basic("alice:ab+cd")]
