"""What the sidecar makes of rare results of the Kerberos library, which is replaced here; no KDC is asked."""

import ctypes
import subprocess
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from tests.support.kdc import gssapi
from tidegate.sidecar.net.credentials.sasl import LoginFailed
from tidegate.sidecar.net.credentials.token_renewal import NoToken

GSS_S_FAILURE = 13 << 16
KRB5_ERROR_BASE = -1765328384
"""The codes of krb5.h count from here, the first 128 as in RFC 4120, 7.5.9."""


@pytest.fixture
def library(monkeypatch):
    found = Mock()
    for name in ("Credentials", "SecurityContext", "Name"):
        monkeypatch.setattr(gssapi(), name, getattr(found, name))
    found.Credentials.return_value = SimpleNamespace(name="app", lifetime=100)
    return found


@pytest.fixture
def gss(library, monkeypatch):
    from tidegate.sidecar.net.credentials import gss

    monkeypatch.setattr(gss, "time", SimpleNamespace(time=lambda: 1000))
    return gss


def error_of(code):
    error = gssapi().exceptions.GSSError(GSS_S_FAILURE, 0)
    error.min_code = 0 if code is None else (KRB5_ERROR_BASE + code) % 2**32
    error.get_all_statuses = lambda asked, is_maj: [
        {(GSS_S_FAILURE, True): "in general", (error.min_code, False): "in detail"}[asked, is_maj]
    ]
    return error


@pytest.mark.parametrize(
    ("codes", "remedy", "is_retriable"),
    [
        ({"SVC_UNAVAILABLE": 29, "KDC_UNREACH": 156, "REALM_CANT_RESOLVE": 220}, "the KDC cannot be reached", True),
        ({"NEVER_VALID": 11, "TKT_EXPIRED": 32, "TKT_NYV": 33, "SKEW": 37, "KDCREP_SKEW": 148}, "the clocks", False),
        ({"PREAUTH_FAILED": 24, "BAD_INTEGRITY": 31}, "the key in keytab is wrong", False),
        ({"REALM_UNKNOWN": 154, "CONFIG_NODEFREALM": 224}, "the realm is unknown", False),
        ({"CC_NOTFOUND": 141, "KT_NOTFOUND": 181, "FCC_NOFILE": 195}, "keytab has no key of app", False),
        ({"S_PRINCIPAL_UNKNOWN": 7}, "the KDC does not know this service", False),
        ({"GENERIC": 60}, "in detail", False),
        ({"none": None}, "in general", False),
    ],
)
def test_each_error_has_its_remedy_and_only_an_absent_kdc_is_retried(gss, library, codes, remedy, is_retriable):
    for name, code in codes.items():
        library.Credentials.side_effect = error_of(code)
        with pytest.raises(NoToken, match=f"^{remedy}") as caught:
            gss.Keytab(Path("keytab"), "app").renew(None)
        assert caught.value.is_retriable is is_retriable, name
        assert isinstance(caught.value, gss.UnknownService) is (name == "S_PRINCIPAL_UNKNOWN")


def test_a_keytab_takes_turns_with_two_caches(gss):
    keytab, caches = gss.Keytab(Path("keytab"), "app"), [None]
    for _ in range(3):
        cache, token = keytab.renew(caches[-1])
        caches.append(cache)
    assert caches[1] == caches[3] != caches[2]
    assert (token.value, token.expires_s) == ("app", 1100)


@pytest.mark.parametrize("offer", [b"\1\0\0\0", b"\7\0\1\0", b"\6\1\1\1", b"\1\0\0", b"\1\0\0\0\0"])
def test_a_login_agrees_on_no_security_layer_if_the_broker_offers_that(gss, library, offer):
    """RFC 4752, 3.1."""
    context = gss.Context(None, "app", "kafka", "host", gss.ServiceName.CANONICAL)
    inner = library.SecurityContext.return_value
    inner.unwrap.return_value.message = offer
    inner.wrap = lambda message, encrypt: SimpleNamespace(message=(message, encrypt))
    if offer in (b"\1\0\0\0", b"\7\0\1\0"):
        assert context.respond(b"wrapped") == ((b"\1\0\0\0", False), True)
        assert context.first_message == b"", "a connection keeps no ticket"
    else:
        with pytest.raises(LoginFailed, match="requires a security layer"):
            context.respond(b"wrapped")


@pytest.fixture
def kinit(gss, monkeypatch):
    monkeypatch.setattr(gss.shutil, "which", lambda name: name)
    monkeypatch.setattr(subprocess, "run", run := Mock(return_value=SimpleNamespace(returncode=0, stderr=b"")))
    return run


@pytest.mark.parametrize(("lifetime_s", "is_renewed"), [(101, True), (99, True), (102, False), (98, False)])
@pytest.mark.parametrize(("cache", "option"), [(None, []), ("named", ["-c", "named"])])
def test_a_ticket_in_a_cache_is_renewed_unless_its_owner_has_replaced_it(
    gss, library, kinit, lifetime_s, is_renewed, cache, option
):
    tickets = gss.TicketCache(cache, None)
    tickets.renew(None)
    library.Credentials.return_value.lifetime = lifetime_s
    tickets.renew(None)
    assert [each.args[0] for each in kinit.mock_calls] == [["kinit", "-R", *option, "--", "app"]] * is_renewed


@pytest.mark.parametrize(
    ("outcome", "clause"),
    [
        ("", ""),
        ("missing", ", and kinit is not on the PATH to renew one"),
        ("hangs", ", and `kinit -R` did not finish"),
        ("fails", ", and it could not be renewed (kinit: not renewable)"),
    ],
)
def test_an_expired_ticket_comes_with_the_reason_why_it_was_not_renewed(
    gss, library, kinit, monkeypatch, outcome, clause
):
    def run(command, *, timeout, check, capture_output, stdin):
        assert (timeout, check, capture_output, stdin) == (5, False, True, subprocess.DEVNULL)
        if outcome == "hangs":
            raise subprocess.TimeoutExpired(command, timeout)
        return SimpleNamespace(returncode=outcome == "fails", stderr=b"kinit:\n not renewable\n")

    kinit.side_effect = run
    if outcome == "missing":
        monkeypatch.setattr(gss.shutil, "which", lambda name: None)
    tickets = gss.TicketCache("named", "app")
    for _ in range(2):
        tickets.renew(None)
    library.Credentials.return_value.lifetime = 0
    with pytest.raises(NoToken) as caught:
        tickets.renew(None)
    assert (
        str(caught.value) == f"named has no valid ticket of app{clause}; run kinit, or name a keytab (Ticket expired)"
    )


@pytest.mark.parametrize(
    ("form", "name"), [("CANONICAL", "kafka@host"), ("LITERAL", "kafka/host@"), ("IN_DEFAULT_REALM", "kafka/host")]
)
def test_a_login_names_its_broker_and_requires_it_to_prove_itself(gss, library, form, name):
    gss.Context(None, "app", "kafka", "host", gss.ServiceName[form])
    flags = gssapi().RequirementFlag
    required = flags.mutual_authentication | flags.out_of_sequence_detection | flags.integrity
    assert [each.args[0] for each in library.Name.mock_calls] == [name, "app"]
    assert library.SecurityContext.call_args.kwargs["flags"] == required


def test_a_keytab_empties_a_cache_before_it_fills_it_and_frees_what_that_takes(gss, library, monkeypatch):
    monkeypatch.setattr(ctypes, "CDLL", lambda _file: library)
    library.krb5_init_context.return_value = library.krb5_cc_resolve.return_value = 0
    cache, _ = gss.Keytab(Path("keytab"), "app").renew(None)
    steps = ["krb5_init_context", "krb5_cc_resolve", "krb5_cc_destroy", "krb5_free_context", "Name", "Credentials"]
    assert [name for name, _, _ in library.mock_calls] == steps
    assert library.Credentials.call_args.kwargs["store"] == {"ccache": cache, "client_keytab": "FILE:keytab"}
