"""Gets and renews the sidecar's Kerberos tickets, and starts logins with them. All requests to the KDC run in threads,
so they never block the event loop.

    at the first login, and after half of   get a ticket-granting ticket; `token_renewal` schedules this
    a ticket's lifetime
    with each ticket-granting ticket        get tickets for the brokers at which the sidecar has logged in before
    at each login                           take the broker's ticket from the cache, or else get it from the KDC

So while the tickets are valid, logins at known brokers work even if the KDC is unreachable. The module `gss` calls the
Kerberos library.
"""

import asyncio
import contextlib
import hashlib
import logging
import os
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Final
from weakref import WeakValueDictionary

from tidegate.config.clients.system_properties import system_properties
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import file_error, read_bytes
from tidegate.config.sidecar import Sasl
from tidegate.sidecar.net.credentials import gss
from tidegate.sidecar.net.credentials.sasl import LoginFailed
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Retries, Token, TokenRenewal, in_thread

log = logging.getLogger("tidegate.access")

KDC_TIMEOUT_S: Final = 120.0
"""The time limit for getting a ticket. It is only a last resort, because the library has its own timeouts.

The library waits 10 s for each KDC that hangs before it asks the next KDC. It does so again for each of the requests
that one ticket needs.
"""
PREFETCH_S: Final = 3.0
"""How long a renewal fetches tickets for brokers in advance. The remaining brokers get theirs at the next login."""
SYSTEM_KRB5_CONF: Final = "/etc/krb5.conf"
"""This file is read in addition to the file in Java's option `java.security.krb5.conf`.

Java's file may be meant for another program, and may lack the brokers' realm.
"""
HOSTS_MAX: Final = 1000
REJECTED_KEYTAB_S: Final = 3600.0
"""How long trial connections, which only test the login, do not send a rejected key to the KDC again.

A KDC may lock the account after a few rejections. This pause no longer applies once any other login has needed a
ticket.
"""
_SILENT_KDC: Final = "the KDC does not respond; check it, and its address in krb5.conf (KRB5_CONFIG)"
_KEYTAB_FORMATS: Final = (b"\x05\x01", b"\x05\x02")


@dataclass
class _Queue:
    """The logins that are waiting for a Kerberos ticket for the same broker host.

    They ask for the ticket one at a time. If one request fails, all waiting logins fail with its error.
    """

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    fault: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Rejection:
    """Records that the KDC has rejected the key in a keytab, so that the same key is not tried again too soon."""

    digest: bytes
    reason: str
    ends_s: float


class Kerberos:
    """Manages the Kerberos tickets of the configured principal. No ticket is fetched before the first call of `begin`.

    Raises:
        ConfigError: the keytab cannot be used.
    """

    def __init__(self, sasl: Sasl, retries: Retries) -> None:
        _use_krb5_conf_of_java()
        self._source = _source(sasl)
        self._keytab_file = sasl.kerberos_keytab_file
        self._rejection: _Rejection | None = None
        self._service = sasl.kerberos_service_name
        self._cache: str | None = None
        self._name_forms: dict[str, gss.ServiceName] = {}
        self._queues: WeakValueDictionary[str, _Queue] = WeakValueDictionary()
        self._pending_hosts: list[str] = []
        self._renewing = threading.Lock()
        self._renewal = TokenRenewal(
            self._renew, retries=retries, noun="Kerberos ticket", timeout=(KDC_TIMEOUT_S, _SILENT_KDC)
        )

    async def begin(self, host: str, *, is_trial: bool = False) -> gss.Context:
        """Gets a ticket for the broker that advertises ``host``, and returns the GSS-API context for a login at that
        broker.

        Raises:
            LoginFailed: no ticket for the broker could be obtained.
        """
        principal = await self._renewal.token(is_trial=is_trial)
        host = host.lower().removesuffix(".")
        queue = self._queues.setdefault(host, _Queue())
        async with queue.lock:
            if not queue.fault:
                try:
                    async with asyncio.timeout(KDC_TIMEOUT_S):
                        return await in_thread(partial(self._context_for_login, self._cache, principal, host))
                except (NoToken, TimeoutError) as error:
                    queue.fault = str(error) or _SILENT_KDC
                # The KDC may have revoked the ticket-granting ticket, or the cache may have a newer one by now.
                self._renewal.refused()
                # Later logins must try again, with a new queue. The exception's traceback would keep this queue alive.
                del self._queues[host]
        raise LoginFailed(f"no Kerberos ticket for {self._service}/{ascii(host)[1:-1]}: {queue.fault}")

    @property
    def is_awaited(self) -> bool:
        """Whether the sidecar is still waiting for a Kerberos ticket that it needs for a login.

        This stays true even if the login has timed out meanwhile.
        """
        return self._renewal.is_awaited or bool(self._pending_hosts)

    def refused(self) -> None:
        """Records that a broker has rejected a ticket, so that the tickets are renewed early.

        The key of the broker's service principal may have been replaced.
        """
        self._renewal.refused()

    def report_recovery(self, on_recovery: Callable[[], None]) -> None:
        """Sets the callback that is called whenever a renewal of the tickets succeeds after a failed renewal."""
        self._renewal.report_recovery(on_recovery)

    def close(self) -> None:
        """Stops renewing tickets, and frees the tickets that were obtained with a keytab."""
        self._renewal.close()
        self._source.close()

    # These methods run in threads

    def _renew(self) -> Token:
        if not self._renewing.acquire(blocking=False):
            raise NoToken(_SILENT_KDC)
        try:
            ends_s = time.monotonic() + PREFETCH_S
            cache, token = self._ticket_granting_ticket()
            for host in list(self._name_forms):
                if time.monotonic() < ends_s:
                    with contextlib.suppress(NoToken):
                        self._context(cache, token.value, host)
            self._cache = cache
            return token
        finally:
            self._renewing.release()

    def _ticket_granting_ticket(self) -> tuple[str | None, Token]:
        if self._renewal.is_needed or self._keytab_file is None:
            return self._source.renew(self._cache)
        digest = hashlib.sha256(read_bytes(self._keytab_file)).digest()
        rejection = self._rejection
        if rejection is not None and rejection.digest == digest and time.monotonic() < rejection.ends_s:
            raise NoToken(rejection.reason)
        try:
            return self._source.renew(self._cache)
        except gss.WrongKey as error:
            self._rejection = _Rejection(digest=digest, reason=str(error), ends_s=time.monotonic() + REJECTED_KEYTAB_S)
            raise

    def _context_for_login(self, cache: str | None, principal: str, host: str) -> gss.Context:
        self._pending_hosts.append(host)
        try:
            return self._context(cache, principal, host)
        finally:
            self._pending_hosts.remove(host)

    def _context(self, cache: str | None, principal: str, host: str) -> gss.Context:
        """Creates the GSS-API context for a broker. It tries each format of the broker's principal name
        (`ServiceName`), starting with the format that worked last time.
        """
        if not host.isprintable():
            raise NoToken("that is no host name")
        known = self._name_forms.get(host)
        first, *others = sorted(gss.ServiceName, key=lambda form: form is not known)
        try:
            return self._context_named(cache, principal, host, first)
        except gss.UnknownService:
            self._name_forms.pop(host, None)
            for form in others:
                with contextlib.suppress(NoToken):
                    return self._context_named(cache, principal, host, form)
            raise

    def _context_named(self, cache: str | None, principal: str, host: str, form: gss.ServiceName) -> gss.Context:
        context = gss.Context(cache, principal, self._service, host, form)
        if len(self._name_forms) >= HOSTS_MAX:
            self._name_forms.clear()
        self._name_forms[host] = form
        return context


def _use_krb5_conf_of_java() -> None:
    """Makes the Kerberos library use the krb5.conf file that is given in the Java option `java.security.krb5.conf`.

    This sets `KRB5_CONFIG` in the environment of the process, because GSS-API has no other way to choose that file. If
    the user has set `KRB5_CONFIG`, the Java option is ignored.
    """
    if (named := system_properties().get("java.security.krb5.conf")) is None:
        return
    if own := os.environ.get("KRB5_CONFIG"):
        if os.path.realpath(own) != os.path.realpath(named.value):
            log.warning("%s", named.fault("is ignored, because KRB5_CONFIG names another file"))
    elif os.access(named.value, os.R_OK):
        # Do not set this in os.environ, because the command that `tidegate run` starts would inherit it from there.
        os.putenv("KRB5_CONFIG", f"{os.path.abspath(named.value)}:{SYSTEM_KRB5_CONF}")
    else:
        log.warning("%s", named.fault("is ignored, because its file cannot be read"))


def _source(sasl: Sasl) -> gss.Keytab | gss.TicketCache:
    keytab, cache = sasl.kerberos_keytab_file, sasl.kerberos_ticket_cache
    if (keytab or cache) and not gss.CHOOSES_STORES:
        reason = "this system's Kerberos library takes only the default ticket cache; run kinit, and name no file"
        raise ConfigError([Fault(name="GSSAPI", reason=reason)])
    if keytab is None:
        return gss.TicketCache(cache, sasl.kerberos_principal)
    if not read_bytes(keytab).startswith(_KEYTAB_FORMATS):
        raise file_error(keytab, "is not a keytab; if it is in Base64, decode it")
    assert sasl.kerberos_principal, "validated by the configuration"
    return gss.Keytab(keytab, sasl.kerberos_principal)
