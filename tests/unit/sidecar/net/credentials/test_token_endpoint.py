"""One request to a token endpoint on loopback: which failures may pass, and by which way it goes."""

import http.client
import socket
from contextlib import nullcontext
from unittest.mock import Mock

import pytest

from tests.support.certificates import Authority
from tests.support.issuer import Issuer
from tidegate.config.files import Inline
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials.token_endpoint import request_token
from tidegate.sidecar.net.credentials.token_renewal import NoToken


@pytest.fixture(scope="module")
def issuer():
    with Issuer() as running:
        yield running


def at(url, **keys):
    return Sasl(mechanism="OAUTHBEARER", token_endpoint=url, client_id="a", client_secret_file=Inline("", "s"), **keys)


def failure(sasl):
    with pytest.raises(NoToken) as caught:
        request_token(sasl)
    return str(caught.value), caught.value.is_retriable


@pytest.mark.parametrize(
    ("statuses", "is_retriable", "remedy"),
    [
        ((200, 300, 407, 409, 415, 505), False, "; check its URL, the client's id and secret, and the scope"),
        ((202, 416, 502, 506), True, ""),
    ],
)
def test_the_status_says_whether_a_response_without_a_token_is_retried(issuer, statuses, is_retriable, remedy):
    for status in statuses:
        issuer.response = status, {"error": "server_error"}
        reason = f"the token endpoint at 127.0.0.1:{issuer.server_port} responds with HTTP {status} and server_error"
        assert failure(at(issuer.url)) == (reason + remedy, is_retriable)


def test_a_token_counts_only_with_the_status_200_or_201(issuer):
    issuer.response = 201, {"access_token": "t"}
    assert request_token(at(issuer.url)) == b'{"access_token": "t"}'
    issuer.response = 202, {"access_token": "t"}
    assert "HTTP 202 and no token" in failure(at(issuer.url))[0]


@pytest.mark.parametrize(
    ("content", "missing_bytes", "is_retriable"),
    [(b"", 0, True), (b"x", None, False), (bytes(65_536), 1, True), (bytes(65_537), 1, False)],
    ids=["empty", "whole", "cut off", "too long"],
)
def test_a_success_without_a_token_is_retried_only_if_it_was_cut_off(monkeypatch, content, missing_bytes, is_retriable):
    response = Mock(status=200, length=missing_bytes, read=lambda size: content[:size])
    monkeypatch.setattr("urllib.request.OpenerDirector.open", lambda *_, timeout: nullcontext(response))
    assert failure(at("http://127.0.0.1:9/token"))[1] is is_retriable


@pytest.mark.parametrize(("error", "is_retriable"), [(http.client.BadStatusLine, True), (ValueError, False)])
def test_of_a_failed_request_only_the_kind_is_shown(monkeypatch, error, is_retriable):
    monkeypatch.setattr("urllib.request.OpenerDirector.open", Mock(side_effect=error("a secret")))
    reason = f"the request to the token endpoint at 127.0.0.1:9 failed: {error.__name__}"
    assert failure(at("http://127.0.0.1:9/token")) == (reason, is_retriable)


def test_connecting_and_reading_have_their_own_timeouts(monkeypatch):
    connect = Mock(**{"return_value.sendall.side_effect": TimeoutError("timed out")})
    monkeypatch.setattr(socket, "create_connection", connect)
    sasl = at("http://127.0.0.1:9/token", token_connect_timeout_ms=3000, token_read_timeout_ms=7000)
    assert failure(sasl) == ("the token endpoint at 127.0.0.1:9 does not respond: timed out", True)
    assert connect.call_args.args[1] == 3
    connect.return_value.settimeout.assert_called_once_with(7)


@pytest.mark.parametrize(("host", "asked"), [("issuer.test", "proxy.test"), ("127.0.0.1", "127.0.0.1")])
def test_only_an_endpoint_on_another_host_is_asked_through_the_proxy(monkeypatch, tmp_path, host, asked):
    monkeypatch.setenv("https_proxy", "http://proxy.test:3128")
    monkeypatch.setenv("no_proxy", "other.test")
    monkeypatch.setattr(socket, "create_connection", connect := Mock(side_effect=ConnectionRefusedError))
    failure(at(f"https://{host}/token", token_endpoint_ca_file=Authority(tmp_path).ca_file))
    assert connect.call_args.args[0][0] == asked


def test_refused_secret_mentions_escape(issuer):
    issuer.response = 401, {"error": "invalid_client"}
    reason, _ = failure(at(issuer.url).model_copy(update={"client_secret_file": Inline("", r"YWI\=")}))
    assert "the secret was sent with its backslash" in reason
    assert "YWI" not in reason
