"""Gets Kerberos tickets and performs Kerberos logins with the system's GSS-API library.

This module can be imported only if the extra `kerberos` is installed. Every call that may contact the KDC blocks, so
the module `kerberos` makes these calls in threads. A failure to get a ticket is raised as `NoToken`, with the library's
own message and advice for the user.
"""

import contextlib
import ctypes
import secrets
import shutil
import subprocess
import time
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any, Final

import gssapi
from gssapi.exceptions import ExpiredCredentialsError, GeneralError, GSSError

from tidegate.sidecar.net.credentials.sasl import LoginFailed
from tidegate.sidecar.net.credentials.token_renewal import NoToken, Token

CHOOSES_STORES: Final = hasattr(gssapi.raw, "acquire_cred_from")
"""Whether the library lets the caller choose a keytab or a ticket cache. MIT's library does, and macOS's does not."""
KINIT_TIMEOUT_S: Final = 5.0

_NO_SECURITY_LAYER: Final = 1
# These error codes are from krb5.h.
_UNKNOWN_SERVICE: Final = -1765328377
_KDC_UNREACHABLE: Final = (-1765328228, -1765328355, -1765328164)
_CLOCK_SKEW: Final = (-1765328347, -1765328236, -1765328351, -1765328373)
_WRONG_KEY: Final = (-1765328360, -1765328353)
_UNKNOWN_REALM: Final = (-1765328230, -1765328160)
_NO_TICKET: Final = (-1765328243, -1765328189, -1765328203)
_EXPIRED: Final = (-1765328352,)
_CHECK_CLOCKS: Final = "the clocks of this machine and of the KDC differ too much; synchronise them"


class UnknownService(NoToken):
    """The KDC does not know the broker's service principal."""


class WrongKey(NoToken):
    """The KDC has rejected the key in the keytab. Repeated rejections may lock the account."""

    may_lock_account = True


class ServiceName(Enum):
    """The formats for the name of a broker's Kerberos service principal, in the order in which they are tried.

    Attributes:
        CANONICAL: the library chooses the host name and the realm according to krb5.conf, and may use DNS for that.
            librdkafka does the same.
        LITERAL: the host name is used unchanged. The realm is the user's realm, or the realm to which its KDC refers.
        IN_DEFAULT_REALM: the host name is used unchanged, and the realm is `default_realm`. Java does the same if
            krb5.conf has no `[domain_realm]`.
    """

    CANONICAL = "{service}@{host}"
    LITERAL = "{service}/{host}@"
    IN_DEFAULT_REALM = "{service}/{host}"


class Context:
    """The state of one SASL GSSAPI login at one broker (RFC 4752). The constructor may block to contact the KDC, but
    `respond` does not.

    Args:
        cache: the ticket cache; None for the default cache.

    Attributes:
        first_message: the first SASL message, which contains the ticket for the broker.
    """

    def __init__(self, cache: str | None, principal: str, service: str, host: str, form: ServiceName) -> None:
        self.principal = principal
        with _translate_errors():
            types = gssapi.NameType
            name_type = types.hostbased_service if form is ServiceName.CANONICAL else types.kerberos_principal
            name = gssapi.Name(form.value.format(service=service, host=host), name_type)
            flags = gssapi.RequirementFlag
            self._context = gssapi.SecurityContext(
                name=name,
                # Each login has its own credentials object, because the library locks that object while it waits for
                # the KDC.
                creds=_credentials(principal, ccache=cache),
                mech=gssapi.MechType.kerberos,
                flags=flags.mutual_authentication | flags.out_of_sequence_detection | flags.integrity,
                usage="initiate",
            )
            self.first_message: bytes = self._context.step()

    def respond(self, challenge: bytes) -> tuple[bytes, bool]:
        """Returns the reply to the broker's SASL challenge, and whether this reply is the last message of the login.

        Raises:
            LoginFailed: the broker has not proven that it has the service's key, or it requires a SASL security layer,
                which Kafka never does.
        """
        try:
            if not self._context.complete:
                return self._context.step(challenge) or b"", False
            layers = self._context.unwrap(challenge).message
            if len(layers) != 4 or not layers[0] & _NO_SECURITY_LAYER:
                raise LoginFailed("SASL GSSAPI: the broker requires a security layer, which Kafka does not have")
            last = self._context.wrap(bytes([_NO_SECURITY_LAYER, 0, 0, 0]), encrypt=False).message
        except (GSSError, GeneralError):
            raise LoginFailed("SASL GSSAPI: the broker's response does not verify") from None
        # Free the memory now. Each connection keeps this object, and a sidecar may have thousands of connections.
        self._context, self.first_message = None, b""
        return last, True


class Keytab:
    """Gets Kerberos tickets with a keytab, and keeps them in memory.

    It alternates between two ticket caches. Logins use one cache while the other cache is filled, so the tickets in use
    are not lost if the KDC is unreachable.
    """

    def __init__(self, file: Path, principal: str) -> None:
        self._file = file
        self._principal = principal
        self._caches = [f"MEMORY:tidegate-{secrets.token_hex(8)}" for _ in range(2)]

    def renew(self, in_use: str | None) -> tuple[str | None, Token]:
        """Gets a new ticket-granting ticket from the KDC. This object has two ticket caches: ``in_use`` names the cache
        that logins use now, and the new ticket goes into the other cache.

        Returns:
            The name of that cache, and a `Token` with the principal as its value and with the ticket's expiry time.
        """
        cache = next(each for each in self._caches if each != in_use)
        _destroy_ticket_cache(cache)
        remedies = {
            _WRONG_KEY: f"the key in {self._file} is wrong or out of date; compare `klist -k` with the KDC's version",
            _NO_TICKET: f"{self._file} has no key of {self._principal}; `klist -k` lists its principals",
            _EXPIRED: _CHECK_CLOCKS,
        }
        with _translate_errors(remedies):
            return cache, _token(_credentials(self._principal, ccache=cache, client_keytab=f"FILE:{self._file}"))

    def close(self) -> None:
        """Destroys this object's Kerberos ticket caches, which frees their memory."""
        for cache in self._caches:
            _destroy_ticket_cache(cache)


class TicketCache:
    """Takes Kerberos tickets from a ticket cache that another program has filled. Like Kafka's clients, it renews the
    tickets with `kinit -R`.

    Args:
        cache: the ticket cache; None for the default cache.
        principal: None for the cache's default principal.
    """

    def __init__(self, cache: str | None, principal: str | None) -> None:
        self._cache = cache
        self._principal = principal
        self._expires_s = 0.0
        self._renewal_failure = ""

    def renew(self, in_use: str | None) -> tuple[str | None, Token]:
        """Reads the ticket-granting ticket from the cache. Runs `kinit -R` to renew it if the ticket in the cache has
        not changed since the previous call.

        This call blocks. The result has the same form as the result of `Keytab.renew`.
        """
        token = self._read()
        if abs(token.expires_s - self._expires_s) < 2:  # The library counts whole seconds.
            self._renewal_failure = self._kinit(token.value)
            token = self._read()
        self._expires_s = token.expires_s
        return self._cache, token

    def close(self) -> None:
        """Does nothing, because the ticket cache belongs to another program."""

    def _read(self) -> Token:
        whose = f" of {self._principal}" if self._principal else ""
        remedy = f"{self._cache or 'the default ticket cache'} has no valid ticket{whose}{self._renewal_failure}"
        with _translate_errors({_NO_TICKET + _EXPIRED: f"{remedy}; run kinit, or name a keytab"}):
            return _token(_credentials(self._principal, ccache=self._cache))

    def _kinit(self, principal: str) -> str:
        """Renews the ticket with `kinit -R`. Returns an empty string on success, and otherwise a text to append to an
        error message.
        """
        if (kinit := shutil.which("kinit")) is None:
            return ", and kinit is not on the PATH to renew one"
        command = [kinit, "-R", *(["-c", self._cache] if self._cache else []), "--", principal]
        try:
            done = subprocess.run(  # noqa: S603 - no shell
                command, stdin=subprocess.DEVNULL, capture_output=True, timeout=KINIT_TIMEOUT_S, check=False
            )
        except (OSError, subprocess.TimeoutExpired):
            return ", and `kinit -R` did not finish"
        said = " ".join(done.stderr.decode(errors="replace").split())
        return f", and it could not be renewed ({said})" if done.returncode else ""


def _credentials(principal: str | None, **store: str | None) -> Any:
    return gssapi.Credentials(
        name=principal and gssapi.Name(principal, gssapi.NameType.kerberos_principal),
        usage="initiate",
        mechs=[gssapi.MechType.kerberos],
        store={key: value for key, value in store.items() if value is not None} or None,
    )


def _token(credentials: Any) -> Token:
    if not (lifetime_s := credentials.lifetime):
        raise ExpiredCredentialsError(ExpiredCredentialsError.ROUTINE_CODE, 0)
    return Token(str(credentials.name), time.time() + lifetime_s)


@contextlib.contextmanager
def _translate_errors(own_remedies: dict[tuple[int, ...], str] | None = None) -> Iterator[None]:
    remedies: dict[tuple[int, ...], str] = {
        _KDC_UNREACHABLE: "the KDC cannot be reached; check it, and its address in krb5.conf (KRB5_CONFIG)",
        _CLOCK_SKEW: _CHECK_CLOCKS,
        _UNKNOWN_REALM: "the realm is unknown; add it to krb5.conf, or name that file in KRB5_CONFIG",
        (_UNKNOWN_SERVICE,): (
            "the KDC does not know this service; check the service name, the broker's host name, "
            "and its realm in [domain_realm] of krb5.conf"
        ),
        **(own_remedies or {}),
    }
    try:
        yield
    except GSSError as error:
        code = ctypes.c_int32(error.min_code).value
        said = "; ".join(error.get_all_statuses(error.min_code or error.maj_code, is_maj=not error.min_code))
        if isinstance(error, ExpiredCredentialsError):
            code, said = _EXPIRED[0], "Ticket expired"
        remedy = next((text for codes, text in remedies.items() if code in codes), None)
        kind = UnknownService if code == _UNKNOWN_SERVICE else WrongKey if code in _WRONG_KEY else NoToken
        raise kind(f"{remedy} ({said})" if remedy else said, is_retriable=code in _KDC_UNREACHABLE) from None


def _destroy_ticket_cache(cache: str) -> None:
    """Destroys a ticket cache by calling the Kerberos library directly, because GSS-API has no function for that.

    An in-memory cache would otherwise stay until the process exits.
    """
    # Loading gssapi's extension module gives access to the Kerberos library that the module is linked to.
    krb5, context, handle = ctypes.CDLL(gssapi.raw.creds.__file__), ctypes.c_void_p(), ctypes.c_void_p()
    if krb5.krb5_init_context(ctypes.byref(context)) == 0:
        if krb5.krb5_cc_resolve(context, cache.encode(), ctypes.byref(handle)) == 0:
            krb5.krb5_cc_destroy(context, handle)
        krb5.krb5_free_context(context)
