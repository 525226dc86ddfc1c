"""The sidecar's own tokens: each source, and when they are renewed. Issuers are on loopback."""

import asyncio
import base64
import json
import math
import queue
import threading
import time
from unittest.mock import Mock

import pytest

from tests.support.aws import use_made_up_credentials
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.issuer import LOGIN, Issuer, encoded
from tests.support.waiting import PATIENCE_S, until
from tests.unit.sidecar.net.credentials.logins import ScriptedBroker
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline
from tidegate.config.sidecar import ClusterSecurity, Sasl, Ssl
from tidegate.config.tls import server_context
from tidegate.sidecar.net.brokers.broker_connection import connect
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.credentials import token_renewal, token_sources
from tidegate.sidecar.net.credentials.access import Access
from tidegate.sidecar.net.credentials.sasl import Credentials, LoginFailed, fetch_credentials, login
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token, TokenRenewal
from tidegate.sidecar.net.credentials.token_sources import read_token_response, token_source

JWT = "a." + encoded(b'{"exp": 500}') + ".c"
BEHIND, AHEAD = (f"a.{encoded(claims)}.c" for claims in (b'{"exp": 50}', b'{"iat": 900, "exp": 960}'))
"""From issuers whose clocks differ from ours."""


class Source:
    """Hangs until the test gives it a result; has the clock."""

    def __init__(self):
        self.now_s = 0
        self.results = queue.SimpleQueue()
        self.renewal = TokenRenewal(self.fetch, lambda: self.now_s)
        self.credentials = Credentials(mechanism="OAUTHBEARER", tokens=self.renewal)

    def fetch(self):
        result = self.results.get(timeout=PATIENCE_S)
        if isinstance(result, NoToken):
            raise result
        return result

    async def gives(self, result):
        fetching = self.renewal._fetching
        self.results.put(result)
        await fetching

    async def token_at(self, now_s):
        self.now_s = now_s
        return await self.renewal.token()


@pytest.fixture
async def source(monkeypatch):
    monkeypatch.setattr(token_renewal, "RETRY_S_MIN", 100)
    source = Source()
    source.results.put(Token("first", 1000))
    assert await asyncio.gather(source.token_at(0), source.token_at(0)) == ["first", "first"]
    yield source
    source.renewal.close()


@pytest.fixture
def issuer():
    with Issuer() as running:
        yield running


def at(issuer, given="alice-secret", **keys):
    return Sasl(
        mechanism="OAUTHBEARER",
        token_endpoint=issuer.url,
        client_id="alice",
        client_secret_file=Inline("", given),
        **keys,
    )


async def test_no_login_waits_for_a_renewal(source):
    assert await source.token_at(499) == "first"
    assert source.renewal._fetching is None
    assert await source.token_at(500) == "first"
    await source.gives(Token("second", 2000))
    assert await source.token_at(501) == "second"


async def test_an_outage_costs_nothing_while_the_token_lasts(source, caplog):
    for now_s in (500, 999):
        assert await source.token_at(now_s) == "first"
        await source.gives(NoToken("down"))
    assert len(caplog.messages) == 1
    for now_s in (1000, 1100):
        assert source.renewal._fetching is None
        with pytest.raises(LoginFailed, match="no OAuth token: down"):
            await source.token_at(now_s)
    await source.gives(Token("second"))
    assert await source.token_at(1101) == "second"


async def test_a_refused_token_is_replaced_but_not_at_once(source):
    with pytest.raises(LoginFailed):
        await login(ScriptedBroker(lambda _: b"no"), await fetch_credentials(source.credentials))
    await source.token_at(9)
    assert source.renewal._fetching is None
    await source.token_at(10)
    await source.gives(Token("second"))
    assert await source.token_at(11) == "second"


async def test_a_token_that_has_expired_is_not_used(source):
    source.results.put(Token("second", 1500))
    with pytest.raises(LoginFailed, match="check the clock"):
        await source.token_at(2000)


async def test_an_issuer_that_hangs_is_not_taken_for_a_slow_broker(source, monkeypatch):
    monkeypatch.setattr(token_renewal, "FETCH_TIMEOUT_S", 0.1)
    source.now_s = 1000
    async with FakeCluster(1) as cluster:
        connection = await connect(
            *cluster.brokers[1].address, credentials=None, timeout_ms=60_000, frame_bytes_max=9999
        )
        with pytest.raises(BrokerUnavailable, match="no OAuth token: none came within") as caught:
            await connection.log_in(source.credentials, timeout_ms=1)
    source.results.put(Token("late"))
    assert caught.value.cause == "login"


async def test_renewal_needs_no_login(monkeypatch):
    monkeypatch.setattr(token_renewal, "UNKNOWN_LIFETIME_RENEWAL_S", 0.001)
    fetched = []
    renewal = TokenRenewal(lambda: fetched.append(1) or Token("t"))
    await renewal.token()
    await until(lambda: len(fetched) > 2)
    renewal.close()


async def test_a_login_has_scope_and_extensions_and_a_reload_keeps_the_token(issuer):
    issuer.response = 200, {"access_token": "t", "expires_in": 3600}
    security = ClusterSecurity(protocol="SASL_PLAINTEXT", sasl=at(issuer, scope="a b", extensions="x=1,y=2"))
    access, broker = Access(security), ScriptedBroker(lambda _: b"")
    for _ in range(2):
        await login(broker, await fetch_credentials(access))
        assert broker.asked[-1][2] == {"auth_bytes": b"n,,\x01auth=Bearer t\x01x=1\x01y=2\x01\x01"}
        access.replace(Access.prepare(security))
    access.close()
    assert issuer.forms == [{"grant_type": "client_credentials", "scope": "a b"}]


@pytest.mark.parametrize(
    ("content", "token"),
    [
        ("\ufeffya29.t \r\n", Token("ya29.t", math.inf)),
        (JWT, Token(JWT, 500)),
        (f'{{"access_token": "{JWT}", "expires_in": "60"}}', Token(JWT, 500)),
        (f'{{"access_token": "{JWT}", "expires_in": 3600}}', Token(JWT, 500)),
        (f'{{"access_token": "{BEHIND}", "expires_in": "60"}}', Token(BEHIND, 160)),
        (f'{{"access_token": "{AHEAD}", "expires_in": 3600}}', Token(AHEAD, 160)),
        (f'{{"access_token": "{JWT}", "expires_in": NaN}}', Token(JWT, 500)),
        ('{"accessToken": "t", "expires_on": 700}', Token("t", 700)),
        ('{"status": {"token": "t", "expirationTimestamp": "1970-01-01T01:00:00Z"}}', Token("t", 3600)),
    ],
)
def test_forms_of_a_token(content, token):
    assert read_token_response(content.encode(), now_s=100) == token


def test_failures_of_an_endpoint_are_named_without_secrets():
    with Issuer() as issuer:
        for issuer.response, reason in (
            (None, "HTTP 401 and invalid_client; check its URL"),
            ((302, {}), "HTTP 302 and no token"),
            ((400, {"error": LOGIN}), "HTTP 400 and no token"),
            ((200, {"access_token": "x" * 70_000}), "HTTP 200 and no token"),
            ((200, {"access_token": LOGIN}), "neither a bearer token"),
        ):
            with pytest.raises(NoToken, match=reason) as caught:
                token_source(at(issuer, "wrong"))()
            assert "Basic" not in str(caught.value)
    with pytest.raises(NoToken, match="does not respond"):
        token_source(at(issuer))()


def test_advice_for_an_endpoint_with_the_subject_of_its_ca_works(tmp_path):
    authority = Authority(tmp_path)
    namesake = authority.sign_namesake()
    with Issuer(server_context(Ssl(cert_file=namesake.both_file), "none")) as issuer:
        with pytest.raises(NoToken, match=r"add this certificate itself.*token_endpoint_ca_file"):
            token_source(at(issuer, token_endpoint_ca_file=authority.ca_file))()
        assert token_source(at(issuer, token_endpoint_ca_file=namesake.cert_file))().expires_s > time.time()


def test_the_secret_goes_only_to_a_trusted_endpoint(tmp_path):
    authority = Authority(tmp_path)
    with Issuer(server_context(Ssl(cert_file=authority.sign("issuer").both_file), "none")) as issuer:
        with pytest.raises(NoToken, match="is not trusted"):
            token_source(at(issuer))()
        assert issuer.forms == []
        assert token_source(at(issuer, token_endpoint_ca_file=authority.ca_file))().expires_s > time.time()


@pytest.mark.parametrize(
    ("script", "limit_s", "reason"),
    [
        ("echo t; exit 3", PATIENCE_S, "exit code 3"),
        ("yes", PATIENCE_S, "neither a bearer"),
        ("sleep 900; :", 0.05, "^sh did not end within"),
    ],
)
def test_failures_of_a_command(monkeypatch, script, limit_s, reason):
    monkeypatch.setattr(token_sources, "COMMAND_TIMEOUT_S", limit_s)
    with pytest.raises(NoToken, match=reason):
        token_source(Sasl(token_command=["sh", "-c", script]))()


def test_arguments_of_a_command_are_not_shown():
    sasl = Sasl(token_command=["echo", "hunter2"])
    assert token_source(sasl)() == Token("hunter2")
    assert "hunter2" not in sasl.model_dump_json()


def test_what_is_missing_is_an_error_at_the_start(monkeypatch):
    use_made_up_credentials(monkeypatch)
    monkeypatch.delenv("AWS_REGION")
    with pytest.raises(ConfigError, match="must be a program"):
        token_source(Sasl(token_command=["echo t"]))
    with pytest.raises(ConfigError, match="AWS_REGION"):
        token_source(Sasl(mechanism="AWS_MSK_IAM"))
    monkeypatch.setattr(token_sources, "find_spec", lambda _: None)
    with pytest.raises(ConfigError, match="its extra `msk`"):
        token_source(Sasl(mechanism="AWS_MSK_IAM"))


def test_iam_signs_with_the_profile_for_the_region(monkeypatch, tmp_path):
    use_made_up_credentials(monkeypatch)
    (tmp_path / "profiles").write_text("[ops]\naws_access_key_id=bob\naws_secret_access_key=bob-secret\n")
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "profiles"))
    token = token_source(Sasl(mechanism="AWS_MSK_IAM", aws_region="eu-west-3", aws_profile="ops"))()
    url = base64.urlsafe_b64decode(token.value + "==").decode()
    assert "Credential=bob%2F" in url
    assert "%2Feu-west-3%2F" in url
    assert 0 < token.expires_s - time.time() <= 900
    with pytest.raises(NoToken, match="ProfileNotFound"):
        token_source(Sasl(mechanism="AWS_MSK_IAM", aws_profile="other"))()


@pytest.mark.parametrize(
    ("claims", "expires_in", "expires_s"),
    [
        ({"iat": 130, "exp": 190}, None, 190),
        ({"iat": 131, "exp": 190}, None, 159),
        ({"iat": 190, "exp": 190}, None, 190),
        ({"exp": 101}, 60, 101),
        ({"exp": 100}, 60, 160),
        ({"exp": 100}, None, 100),
    ],
)
def test_a_token_expires_by_its_claim_unless_the_clocks_differ_by_more_than_30_s(claims, expires_in, expires_s):
    jwt = f"a.{encoded(json.dumps(claims).encode())}.c"
    content = json.dumps({"access_token": jwt, "expires_in": expires_in}).encode()
    assert read_token_response(content, now_s=100).expires_s == expires_s


def test_a_token_has_64_kib_at_most_and_is_not_shown():
    assert "x" not in repr(read_token_response(b"x" * 65_536, 0)).replace("expires", "")
    for content in (b"x" * 65_537, b'{"token": 5}'):
        with pytest.raises(NoToken, match="neither a bearer token"):
            read_token_response(content, 0)


@pytest.mark.parametrize(
    ("script", "reason"),
    [
        ("printf %065536d 0; exit 3", "^sh ended with exit code 3"),
        ("printf %065537d 0; exit 3", "neither a bearer token"),
    ],
)
def test_too_much_output_of_a_command_is_named_before_its_exit_code(monkeypatch, script, reason):
    monkeypatch.setattr(threading, "Timer", timer := Mock())
    with pytest.raises(NoToken, match=reason):
        token_source(Sasl(token_command=["sh", "-c", script]))()
    assert timer.call_args.args[0] == 25
    assert timer.return_value.cancel.called, "its process id may be another's by then"


def test_a_command_that_has_gone_since_the_start_is_named(tmp_path):
    (program := tmp_path / "program").touch(0o700)
    fetch = token_source(Sasl(token_command=[str(program), "secret"]))
    program.unlink()
    with pytest.raises(NoToken, match=f"^{program} cannot be started: No such file or directory$"):
        fetch()


def test_a_missing_client_secret_is_an_error_at_the_start(tmp_path):
    keys = {"token_endpoint": "http://127.0.0.1:9/token", "client_id": "a", "client_secret_file": tmp_path / "none"}
    with pytest.raises(ConfigError, match="cannot be read"):
        token_source(Sasl(mechanism="OAUTHBEARER", **keys))
