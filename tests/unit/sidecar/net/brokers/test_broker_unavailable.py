"""The reasons why a broker is unavailable."""

import asyncio
import errno
import os
import ssl

import pytest

from tests.support.simulated_time import elapsed_s, in_simulated_time
from tests.unit.sidecar.net.brokers.network import failure
from tidegate.sidecar.net.brokers.broker_unavailable import closed_error, connect_error, in_time
from tidegate.sidecar.net.credentials.access import ClientTls

TLS = ClientTls(context=None, server_hostname="kafka")


def mismatch():
    error = ssl.SSLCertVerificationError()
    error.verify_message = "Hostname mismatch"
    error.verify_code = 62
    return error


@pytest.mark.parametrize(
    ("error", "tls", "cause", "beginning"),
    [
        (UnicodeError(), None, "resolve", "the host name has a label that is empty"),
        (mismatch(), TLS, "tls", "the certificate is not for kafka:"),
        (ConnectionResetError(), TLS, "tls", "the connection was closed during the TLS handshake"),
        (ConnectionRefusedError(), TLS, "connect", "cannot connect: Connection refused"),
        (OSError(errno.ECONNRESET, ""), None, "connect", f"cannot connect: {os.strerror(errno.ECONNRESET)}"),
        (OSError(), None, "connect", "cannot connect: none of its addresses accepts connections"),
        (TimeoutError(), TLS, "timeout", "no response within 70 ms"),
    ],
)
def test_a_failure_to_connect_is_named(error, tls, cause, beginning):
    found = connect_error(error, "10.0.0.1", tls, 70)
    assert (found.cause, str(found)[: len(beginning)]) == (cause, beginning)


@pytest.mark.parametrize("tls", [None, TLS])
def test_a_reset_may_be_a_connection_limit(tls):
    error = connect_error(ConnectionResetError(), "10.0.0.1", tls, 70)
    assert "max.connections.per.ip" in str(error)
    assert error.is_early_close
    assert not connect_error(ConnectionRefusedError(), "10.0.0.1", tls, 70).is_early_close


@pytest.mark.parametrize(
    ("responses", "known", "words"),
    [
        (0, {}, "or the port requires TLS"),
        (0, {"is_tls": True}, "probably requires a client certificate"),
        (1, {"unauthenticated": True}, "probably requires SASL"),
        (1, {}, "closed before the response"),
        (2, {"unauthenticated": True}, "closed before the response"),
    ],
)
def test_a_close_is_explained_by_how_far_the_connection_got(responses, known, words):
    assert words in str(closed_error("closed", responses, **known))


@pytest.mark.parametrize(
    ("error", "other_cause"),
    [
        (closed_error("closed", 0), "or the port requires TLS"),
        (connect_error(ConnectionResetError(), "10.0.0.1", TLS, 70), "or the port does not use TLS"),
        (connect_error(ConnectionResetError(), "10.0.0.1", None, 70), "or a connection limit is reached"),
    ],
)
def test_a_port_that_accepts_and_closes_may_belong_to_a_starting_broker(error, other_cause):
    assert "either the broker is still starting" in str(error)
    assert other_cause in str(error)
    assert "probably" not in str(error)


def test_a_peer_that_has_shown_tls_is_not_said_to_be_starting():
    assert str(closed_error("tls_alert", 0)).startswith("this port requires TLS; ")
    assert "starting" not in str(closed_error("tls_alert", 0))


@in_simulated_time
async def test_a_wait_for_a_broker_ends_at_its_timeout():
    async def waits():
        async with in_time(1500):
            await asyncio.sleep(60)

    assert (await failure(waits()), elapsed_s()) == (("timeout", "no response in time"), 1.5)
