"""Clients are served and protected soon after a long outage of the OAuth issuer, in simulated time."""

import contextlib
from functools import partial

import pytest

from tests.support.fake_login import FakeSasl
from tests.support.simulated_time import elapsed_s, in_simulated_time, sleep_until
from tests.unit.sidecar.net.brokers.network import wait
from tests.unit.sidecar.net.credentials.directory import is_healthy, logged_in, seconds_until
from tests.unit.sidecar.net.simulated_sidecar import ACKS_ONE, simulated
from tidegate.sidecar.net.credentials import token_renewal, token_sources
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token, TokenRenewal
from tidegate.sidecar.reloading import SecurityFiles

LIFETIME_S = 20


class Issuer:
    """Stands in for the command that prints a token, because simulated time would wait for no thread or clock."""

    def __init__(self, monkeypatch):
        self.is_up, self.issued_s = True, None
        monkeypatch.setattr(token_renewal, "in_thread", lambda fetch: fetch())
        monkeypatch.setattr(token_renewal, "TokenRenewal", partial(TokenRenewal, now_s=elapsed_s))
        monkeypatch.setattr(token_sources, "token_source", lambda *_: self._fetch)

    async def _fetch(self):
        if not self.is_up:
            raise NoToken("the issuer is down")
        self.issued_s = elapsed_s()
        return Token("token", elapsed_s() + LIFETIME_S)


@contextlib.asynccontextmanager
async def running(network):
    security = {"protocol": "SASL_PLAINTEXT", "sasl": {"mechanism": "OAUTHBEARER", "token_command": ["true"]}}
    sasl = FakeSasl(tokens={"token": "alice"}, lifetime_ms=LIFETIME_S * 1000)
    async with simulated(network, sasl=sasl, listener={"identity": "sidecar"}, cluster={"security": security}) as found:
        found.catch_up()
        yield found


def change_token_command(sidecar):
    former = sidecar.app.config
    sasl = former.cluster.security.sasl.model_copy(update={"token_command": ("false",)})
    security = former.cluster.security.model_copy(update={"sasl": sasl})
    config = former.model_copy(update={"cluster": former.cluster.model_copy(update={"security": security})})
    sidecar.app.reconfigure(config, SecurityFiles(config, former))


@pytest.mark.parametrize("is_reloaded", [False, True])
@pytest.mark.parametrize("ends_s", [102, 105, 109])
@in_simulated_time
async def test_records_and_protection_are_back_within_10_s_of_the_issuer(network, monkeypatch, ends_s, is_reloaded):
    issuer = Issuer(monkeypatch)
    async with running(network) as sidecar:
        await wait(5)
        if is_reloaded:
            change_token_command(sidecar)
            await wait(1)
        issuer.is_up = False
        await sleep_until(ends_s)
        assert not logged_in(sidecar)
        issuer.is_up = True
        assert await seconds_until(lambda: issuer.issued_s >= ends_s) <= 10.1
        await sidecar.connect(1, first=ACKS_ONE)
        assert (sidecar.produced(), logged_in(sidecar), is_healthy(sidecar)) == (1, {1, 2}, True)


@pytest.mark.parametrize("ends_s", [42, 45, 49])
@in_simulated_time
async def test_a_sidecar_that_starts_during_the_outage_is_ready_with_its_first_token(network, monkeypatch, ends_s):
    issuer = Issuer(monkeypatch)
    issuer.is_up = False
    async with running(network) as sidecar:
        await sleep_until(ends_s)
        issuer.is_up = True
        assert await seconds_until(partial(is_healthy, sidecar)) <= 10.3
        assert elapsed_s() - issuer.issued_s < 0.3
