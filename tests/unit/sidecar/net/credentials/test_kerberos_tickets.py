"""When the KDC is asked for which ticket, in simulated time and without the library; `test_kerberos` has both."""

import asyncio
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.kdc import gssapi
from tests.support.simulated_time import elapsed_s, in_simulated_time, skip_to, sleep_until
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials import token_renewal
from tidegate.sidecar.net.credentials.sasl import LoginFailed
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Retries, Token, TokenRenewal


class Kdc:
    """Stands in for the library; its ticket-granting tickets last for 100 s.

    Attributes:
        asked: host and form of the name of each request for a broker's ticket.
        faults: by the same.
    """

    def __init__(self, monkeypatch):
        gssapi()
        from tidegate.sidecar.net.credentials import gss, kerberos

        self.gss, self.module, self.asked, self.faults, self.renewed_s = gss, kerberos, [], {}, []
        self.responds_in_s, self.on_request, self.works = 0, lambda: None, []
        monkeypatch.setattr(gss, "Context", self._context)
        monkeypatch.setattr(gss, "TicketCache", lambda *_: Mock(renew=self._renew))
        monkeypatch.setattr(kerberos, "time", SimpleNamespace(monotonic=elapsed_s))
        monkeypatch.setattr(kerberos, "TokenRenewal", lambda fetch, **named: TokenRenewal(fetch, elapsed_s, **named))
        for module in (kerberos, token_renewal):
            monkeypatch.setattr(module, "in_thread", self._in_thread)
        self.tickets = kerberos.Kerberos(Sasl(mechanism="GSSAPI"), Retries())

    async def _in_thread(self, work):
        self.works.append(work)
        await asyncio.sleep(self.responds_in_s)
        return work()

    def _renew(self, _in_use):
        self.renewed_s.append(elapsed_s())
        return f"cache {len(self.renewed_s)}", Token("app", elapsed_s() + 100)

    def _context(self, cache, _principal, _service, host, form):
        self.asked.append((host, form.name))
        self.on_request()
        if (host, form.name) in self.faults:
            raise self.faults[host, form.name]
        return cache

    async def login(self, host):
        """Returns the cache that the ticket is from, or the failure."""
        try:
            return await self.tickets.begin(host)
        except LoginFailed as error:
            return str(error)


@pytest.fixture
def kdc(monkeypatch):
    return Kdc(monkeypatch)


@in_simulated_time
async def test_a_renewal_gets_the_tickets_of_known_brokers_for_three_seconds(kdc):
    for host in "abcde":
        await kdc.login(host)
    kdc.asked.clear()
    kdc.faults["a", "CANONICAL"], kdc.on_request = NoToken("refused"), lambda: skip_to(elapsed_s() + 1)
    await sleep_until(60)
    assert kdc.asked == [("a", "CANONICAL"), ("b", "CANONICAL"), ("c", "CANONICAL")]
    assert await kdc.login("e") == "cache 2"


@pytest.mark.parametrize(("hosts", "remembered"), [(2, 2), (3, 1)])
@in_simulated_time
async def test_the_number_of_known_brokers_is_bounded(kdc, monkeypatch, hosts, remembered):
    monkeypatch.setattr(kdc.module, "HOSTS_MAX", 2)
    for host in range(hosts):
        await kdc.login(str(host))
    await sleep_until(60)
    assert len(kdc.asked) == hosts + remembered


@in_simulated_time
async def test_a_broker_that_the_kdc_no_longer_knows_is_forgotten(kdc):
    await kdc.login("a")
    kdc.faults = {("a", "CANONICAL"): kdc.gss.UnknownService("unknown"), ("a", "LITERAL"): NoToken("a later fault")}
    kdc.faults["a", "IN_DEFAULT_REALM"] = NoToken("no default realm")
    assert await kdc.login("a") == "no Kerberos ticket for kafka/a: unknown"
    await sleep_until(60)
    assert kdc.asked == [("a", "CANONICAL"), ("a", "CANONICAL"), ("a", "LITERAL"), ("a", "IN_DEFAULT_REALM")]


@in_simulated_time
async def test_logins_share_one_timeout(kdc):
    await kdc.login("a")
    kdc.responds_in_s = 999
    failures = await asyncio.gather(kdc.login("b"), kdc.login("b"))
    assert [each.partition(";")[0] for each in failures] == [
        "no Kerberos ticket for kafka/b: the KDC does not respond"
    ] * 2
    assert elapsed_s() == 120
    kdc.responds_in_s = 0
    await sleep_until(180)  # The renewal has been waiting for the KDC too.
    assert (await kdc.login("b")).startswith("cache")


@pytest.mark.parametrize("refused_by", ["the KDC", "the broker"])
@in_simulated_time
async def test_the_ticket_granting_ticket_is_renewed_early_after_a_refusal_by(kdc, refused_by):
    kdc.faults["b", "CANONICAL"] = NoToken("revoked")
    await kdc.login("a")
    await kdc.login("b") if refused_by == "the KDC" else kdc.tickets.refused()
    await sleep_until(10)
    await kdc.login("a")
    await sleep_until(11)
    kdc.tickets.close()
    await sleep_until(200)
    assert kdc.renewed_s == [0, 10]


@in_simulated_time
async def test_the_kdc_is_awaited_only_while_it_is_asked(kdc):
    awaited = []
    kdc.on_request = lambda: awaited.append(kdc.tickets.is_awaited)
    await kdc.login("a")
    assert (awaited, kdc.tickets.is_awaited) == ([True], False)


@in_simulated_time
async def test_a_host_with_control_characters_is_not_asked_for(kdc):
    assert await kdc.login("a\nb") == r"no Kerberos ticket for kafka/a\nb: that is no host name"
    assert kdc.asked == []


def test_a_library_that_cannot_be_told_a_file_takes_only_the_default_cache(kdc, monkeypatch, tmp_path):
    monkeypatch.setattr(kdc.gss, "CHOOSES_STORES", False)
    kdc.module.Kerberos(Sasl(mechanism="GSSAPI"), Retries())
    for keys in ({"kerberos_ticket_cache": "named"}, {"kerberos_keytab_file": tmp_path, "kerberos_principal": "app"}):
        with pytest.raises(ConfigError, match="takes only the default ticket cache"):
            kdc.module.Kerberos(Sasl(mechanism="GSSAPI", **keys), Retries())


@in_simulated_time
async def test_a_renewal_that_hangs_gets_no_second_thread_beside_it(kdc):
    failures = []

    def next_renewal_is_due():
        try:
            kdc.works[0]()
        except NoToken as error:
            failures.append(str(error).partition(";")[0])

    await kdc.login("a")
    kdc.on_request = next_renewal_is_due
    await sleep_until(60)
    assert (failures, kdc.renewed_s) == (["the KDC does not respond"], [0, 50])


@in_simulated_time
async def test_a_later_login_tries_again_while_the_failure_of_an_earlier_one_is_still_kept(kdc):
    kdc.faults["a", "CANONICAL"] = NoToken("away")
    with pytest.raises(LoginFailed) as kept:
        await kdc.tickets.begin("a")
    kdc.faults.clear()
    assert (await kdc.login("a"), str(kept.value)) == ("cache 1", "no Kerberos ticket for kafka/a: away")


@in_simulated_time
async def test_library_has_time_to_fail_over(kdc):
    kdc.responds_in_s = 45
    assert await kdc.login("a") == "cache 1"
