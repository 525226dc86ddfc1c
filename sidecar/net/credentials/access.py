"""Provides the TLS context and the sidecar's SASL credentials for connections to brokers.

Certificates are read at startup and on a reload. The file with the SASL password or the OAuth token is read again for
every login, so a replaced secret takes effect at the next login. `token_renewal` renews the OAuth tokens that the
sidecar fetches itself, and `kerberos` renews Kerberos tickets.
"""

import asyncio
import copy
import logging
import ssl
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from tidegate.config.advice import Advice
from tidegate.config.faults import ConfigError, Fault
from tidegate.config.files import Inline, read_secret
from tidegate.config.rules import is_tls
from tidegate.config.sidecar import ClusterSecurity, Sasl
from tidegate.config.tls import TlsContext, client_context
from tidegate.config.values import HostPort
from tidegate.sidecar.net.credentials.login_attempts import LoginAttempts
from tidegate.sidecar.net.credentials.sasl import Credentials, Login
from tidegate.sidecar.net.credentials.secret_file import SecretFile
from tidegate.sidecar.net.tls import SELF_SIGNED, open_tls

if TYPE_CHECKING:
    from tidegate.sidecar.net.credentials.kerberos import Kerberos
    from tidegate.sidecar.net.credentials.token_renewal import Retries, TokenRenewal

log = logging.getLogger("tidegate.access")

_USE_STRONGER_CERTIFICATE: Final = "give the broker a certificate with a longer key and SHA-256, from such an authority"
_WRONG_NAME: Final = (62, 64)  # HOSTNAME_MISMATCH, IP_ADDRESS_MISMATCH
_NO_REVOCATION_LIST: Final = 3  # UNABLE_TO_GET_CRL
_OLD_REVOCATION_LIST: Final = 12  # CRL_HAS_EXPIRED
_REMEDIES: Final = {
    9: "check the clock of this machine",  # CERT_NOT_YET_VALID
    10: "renew the certificate of the broker or of its authority, or correct this machine's clock",  # CERT_HAS_EXPIRED
    11: "check the clock of this machine",  # CRL_NOT_YET_VALID
    23: "give the broker a new certificate",  # CERT_REVOKED
    26: "give the broker a certificate with the extended key usage serverAuth",  # INVALID_PURPOSE
    66: _USE_STRONGER_CERTIFICATE,  # EE_KEY_TOO_SMALL
    67: _USE_STRONGER_CERTIFICATE,  # CA_KEY_TOO_SMALL
    68: _USE_STRONGER_CERTIFICATE,  # CA_MD_TOO_WEAK
}
"""Advice for the certificate errors that no setting of the sidecar can fix, by OpenSSL's `X509_V_ERR_` code."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClientTls:
    """The TLS settings of one outgoing connection.

    Attributes:
        server_hostname: the host name that is sent (SNI) and verified against the broker's certificate.
    """

    context: ssl.SSLContext
    server_hostname: str


class Endpoint(NamedTuple):
    """Everything that is needed to connect to a broker: its resolved address, the TLS settings and the sidecar's SASL
    login.

    `tls` and `login` are None if they are not configured.
    """

    host: str
    port: int
    tls: ClientTls | None
    login: "Access | None"


def resolved_address_of(transport: asyncio.BaseTransport | None) -> str:
    """Returns the IP address and port of the connection's peer as text, or an empty string if they are unknown.

    A metadata offset that a probe has found is valid for all connections to the same address.
    """
    peer = transport.get_extra_info("peername") if transport is not None else None
    return str(HostPort(peer[0], peer[1])) if peer else ""


async def open_transport(
    protocol: asyncio.Protocol, tls: ClientTls | None, on_tcp: Callable[[], None] | None = None, **where: Any
) -> None:
    """Opens a connection to a broker for an asyncio protocol, with TLS if ``tls`` is given. The caller must set a
    timeout.

    Args:
        on_tcp: called as soon as the TCP connection is open, before the end of the TLS handshake.
        where: ``host`` and ``port``, or ``sock``, as for ``loop.create_connection``.

    Raises:
        OSError: the connection or its TLS handshake has failed.
    """

    async def connect(factory: Callable[[], asyncio.Protocol]) -> None:
        await asyncio.get_running_loop().create_connection(factory, **where)
        if on_tcp is not None:
            on_tcp()

    if tls is None:
        await connect(lambda: protocol)
    else:
        await open_tls(connect, protocol, tls.context, server_hostname=tls.server_hostname)


@dataclass(slots=True, kw_only=True)
class LoadedSecurity:
    """The configuration section `cluster.security`, together with the TLS context and the credentials that were loaded
    from its files.
    """

    security: ClusterSecurity
    context: TlsContext | None
    credentials: Credentials | None
    tokens: "TokenRenewal | None"
    tickets: "Kerberos | None"


def _retries(sasl: Sasl) -> "Retries":
    from tidegate.sidecar.net.credentials.token_renewal import Retries

    return Retries(
        backoff_s=sasl.token_retry_backoff_ms / 1000,
        backoff_max_s=sasl.token_retry_backoff_max_ms / 1000,
        attempt_s=(sasl.token_connect_timeout_ms + sasl.token_read_timeout_ms) / 1000 if sasl.token_endpoint else 0,
    )


def _kerberos(sasl: Sasl) -> "Kerberos | None":
    if sasl.mechanism != "GSSAPI":
        return None
    try:
        from tidegate.sidecar.net.credentials.kerberos import Kerberos
    except ImportError as error:
        reason = (
            f"needs the package gssapi ({error}): install Tidegate with its extra `kerberos` "
            "(docs/deploy.md#installing), or use an image with KERBEROS=true"
        )
        raise ConfigError([Fault(name="GSSAPI", reason=reason)]) from None
    return Kerberos(sasl, _retries(sasl))


def _token_renewal(security: ClusterSecurity) -> "TokenRenewal | None":
    sasl = security.sasl
    if not (sasl.token_endpoint or sasl.token_command or sasl.mechanism == "AWS_MSK_IAM"):
        return None
    # Imported here, so that a sidecar that fetches no tokens does not load an HTTP client.
    from tidegate.sidecar.net.credentials.token_renewal import TokenRenewal
    from tidegate.sidecar.net.credentials.token_sources import token_source

    return TokenRenewal(token_source(sasl, security.advice), retries=_retries(sasl))


def _warn_of_whitespace(sasl: Sasl, password: str) -> None:
    """Logs a warning if the secret in a password file or a client secret file begins or ends with whitespace.

    Editors add whitespace that the user does not see, and the broker reports only that the password is wrong.
    """
    secrets = {sasl.password_file: password}
    if isinstance(sasl.client_secret_file, Path):
        secrets[sasl.client_secret_file] = read_secret(sasl.client_secret_file, "client_secret_file")
    for file, secret in secrets.items():
        if isinstance(file, Path) and secret != secret.strip():
            log.warning("%s: blanks around the secret count as part of it; remove them unless they are", file)


def with_secret(security: ClusterSecurity, secret: str) -> ClusterSecurity:
    """Returns a copy of ``security`` with ``secret`` as its SASL password. If an OAuth token endpoint is configured,
    ``secret`` replaces the client secret instead.
    """
    key = "password_file" if security.sasl.token_endpoint is None else "client_secret_file"
    sasl = security.sasl.model_copy(update={key: Inline(key.removesuffix("_file"), secret)})
    return security.model_copy(update={"sasl": sasl})


@dataclass(slots=True)
class _InUse:
    """The current security settings and secret. An `Access` shares this object with the copies that `Access.login_at`
    makes for individual brokers.
    """

    prepared: LoadedSecurity
    secret: SecretFile
    on_recovery: Callable[[], None] = lambda: None


class Access:
    """Provides the current TLS settings and SASL credentials for new connections to brokers.

    Args:
        attempts: records the result of each login, and may prevent a login after a rejection. By default, this object
            has a `LoginAttempts` of its own.

    Raises:
        config.faults.ConfigError: a file cannot be used.
    """

    def __init__(self, security: ClusterSecurity, attempts: LoginAttempts | None = None) -> None:
        prepared = self.prepare(security)
        self._attempts = attempts or LoginAttempts()
        self._is_offered = self._is_for_client = False
        self._in_use = _InUse(prepared, SecretFile(security, prepared.credentials))
        self._host = ""

    @property
    def _prepared(self) -> LoadedSecurity:
        return self._in_use.prepared

    @staticmethod
    def prepare(security: ClusterSecurity, *, keeps_login: bool = False) -> LoadedSecurity:
        """Loads the certificates and secrets that ``security`` refers to. Pass the result to `replace` to start using
        them.

        Args:
            keeps_login: do not read the files of the `sasl` section, which must equal the section that is in use.

        Raises:
            config.faults.ConfigError: a file cannot be used.
        """
        context = client_context(security.ssl) if is_tls(security.protocol) else None
        if keeps_login:
            return LoadedSecurity(security=security, context=context, credentials=None, tokens=None, tickets=None)
        tokens, tickets = _token_renewal(security), _kerberos(security.sasl)
        credentials = Credentials.of(security, tokens, tickets)
        _warn_of_whitespace(security.sasl, credentials.password if credentials else "")
        return LoadedSecurity(
            security=security, context=context, credentials=credentials, tokens=tokens, tickets=tickets
        )

    def replace(self, prepared: LoadedSecurity) -> None:
        """Uses the given security settings for all new connections. Open connections stay open, and use the new
        credentials when they next re-authenticate.
        """
        if prepared.security.sasl == self._prepared.security.sasl:
            # Keep the current tokens and tickets, because their issuer may be unreachable right now.
            prepared.tokens, prepared.tickets = self._prepared.tokens, self._prepared.tickets
        else:
            self.close()
            self._in_use.secret = SecretFile(prepared.security, prepared.credentials)
        self._in_use.prepared = prepared
        self.report_recovery(self._in_use.on_recovery)
        if prepared.tickets is not None:
            # The keytab may have been replaced, and only the Kerberos library reads it.
            self._attempts.end_pause(self.current())

    def report_recovery(self, on_recovery: Callable[[], None]) -> None:
        """Sets the callback that is called whenever an OAuth token or a Kerberos ticket is fetched after a failed
        fetch. The callback stays set after `replace`.
        """
        self._in_use.on_recovery = on_recovery
        if (source := self._prepared.tokens or self._prepared.tickets) is not None:
            source.report_recovery(on_recovery)

    @property
    def inline_secret(self) -> str:
        """The SASL password or OAuth client secret, if the configuration contains its value directly. It is empty if
        the secret is in a file, or if there is no secret.

        This is the secret that `with_secret` replaces.
        """
        sasl = self._prepared.security.sasl
        source = sasl.password_file if sasl.token_endpoint is None else sasl.client_secret_file
        return source.content.decode(errors="surrogatepass") if isinstance(source, Inline) else ""

    def with_secret(self, secret: str) -> "Access":
        """Returns a new `Access` that logs in with another password or OAuth client secret. This object stays
        unchanged.

        Both objects share the TLS context, because the certificate files may no longer exist.

        Raises:
            config.faults.ConfigError: the secret cannot be used.
        """
        security = with_secret(self._prepared.security, secret)
        tokens = _token_renewal(security)
        credentials = Credentials.of(security, tokens)
        prepared = replace(self._prepared, security=security, credentials=credentials, tokens=tokens)
        other = copy.copy(self)
        other._in_use = _InUse(prepared, SecretFile(security, credentials))
        other._is_offered = True
        return other

    def end_pause(self, secret: str) -> None:
        """Lets the result of `with_secret` log in with ``secret`` at once, even if a broker has just rejected it."""
        # A client secret has no pause here, because `with_secret` creates a new source of OAuth tokens.
        if self._prepared.tokens is None:
            self._attempts.end_pause(replace(self.current(), password=secret))

    def take_login(self, other: "Access") -> ClusterSecurity:
        """Uses the SASL credentials of ``other`` for all further logins, and returns the updated section
        `cluster.security`.

        ``other`` must be a result of `with_secret`.
        """
        self.replace(replace(other._prepared, context=self.context))
        return self._prepared.security

    @property
    def is_rejected(self) -> bool:
        """Whether a broker rejected the most recent login with the current credentials."""
        return self.login is not None and self._attempts.is_rejected(self.current())

    def close(self) -> None:
        """Stops renewing OAuth tokens and Kerberos tickets."""
        if (source := self._prepared.tokens or self._prepared.tickets) is not None:
            source.close()

    def tls(self, host: str) -> ClientTls | None:
        """Returns the TLS settings for a connection to ``host``, or None if TLS is not configured."""
        context = self.context
        # A DNS name may end with a dot, but neither SNI (RFC 6066) nor a certificate includes that dot.
        return None if context is None else ClientTls(context=context, server_hostname=host.removesuffix("."))

    @property
    def context(self) -> TlsContext | None:
        """The TLS context for new connections, or None if TLS is not configured."""
        return self._prepared.context

    @property
    def advice(self) -> Advice:
        """The `Advice` object, whose texts tell the user which setting to change if a connection fails."""
        return self._prepared.security.advice

    @property
    def verifies_brokers(self) -> bool:
        """Whether each broker must present a TLS certificate that matches its host name and is signed by a CA that the
        user has configured.

        The system's CAs are not enough, because they issue a certificate for any host to the owner of that host.
        """
        security = self._prepared.security
        return is_tls(security.protocol) and security.ssl.verify_hostname and security.ssl.has_configured_ca

    @property
    def login(self) -> "Access | None":
        """The source of the sidecar's own SASL credentials, or None if SASL is not configured."""
        return None if self._in_use.secret.credentials is None else self

    @property
    def awaited(self) -> str | None:
        """A text for error messages, which says that the login is still waiting for a Kerberos ticket or an OAuth
        token. It is None if no login needs a ticket or token that is still being fetched.
        """
        tokens, tickets = self._prepared.tokens, self._prepared.tickets
        if tickets is not None and tickets.is_awaited:
            return "the login still waits for the KDC; check it, and its address in krb5.conf (KRB5_CONFIG)"
        if tokens is not None and tokens.is_awaited:
            return "the login still waits for an OAuth token; check its issuer"
        return None

    def login_at(self, host: str) -> "Access | None":
        """Returns the sidecar's `Login` for the broker that advertises ``host``, or None if SASL is not configured.

        The host is needed because a Kerberos ticket is valid for only one host.
        """
        access = copy.copy(self)
        access._host = host
        return access.login

    def for_client(self) -> Login:
        """Returns the sidecar's `Login` for the connection of a client of a listener with ``identity: sidecar``."""
        access = copy.copy(self)
        access._is_for_client = True
        return access

    async def refresh(self) -> None:
        """Reads the password file or token file again."""
        await self._in_use.secret.refresh()

    def current(self) -> Credentials:
        """Returns the sidecar's SASL credentials, with the password or token that was read most recently."""
        prepared = self._prepared
        credentials = self._in_use.secret.credentials
        assert credentials is not None, "called only if `login` is not None"
        return replace(
            credentials,
            tokens=prepared.tokens,
            tickets=prepared.tickets,
            host=self._host,
            is_offered=self._is_offered,
            is_for_client=self._is_for_client,
            attempts=self._attempts,
            advice=self.advice,
        )


def explain_tls(error: ssl.SSLError, host: str, advice: Advice) -> str:
    """Returns an error message that says why the TLS connection to a broker failed, and what the user can do about
    it.
    """
    if isinstance(error, ssl.SSLCertVerificationError):
        what = error.verify_message or "not valid"
        if error.verify_code in _WRONG_NAME:
            return (
                f"the certificate is not for {host}: {what}; connect to a name in it, or {advice.skip_hostname_check()}"
            )
        remedies = {
            **_REMEDIES,
            _NO_REVOCATION_LIST: advice.add_revocation_list(),
            _OLD_REVOCATION_LIST: advice.renew_revocation_list(),
        }
        if remedy := remedies.get(error.verify_code):
            return f"the certificate is not accepted: {what}; {remedy}"
        remedy = advice.trust_self_signed() if error.verify_code == SELF_SIGNED else advice.trust_authority()
        return f"the certificate is not trusted: {what}; {remedy}"
    reason = (error.reason or "").upper()
    if "CERTIFICATE_EXPIRED" in reason:
        return f"the client certificate has expired ({reason}); renew it, and {advice.check_certificate()}"
    if "PROTOCOL_VERSION" in reason or "UNSUPPORTED_PROTOCOL" in reason:
        return f"the broker has no version of TLS in common with Tidegate ({reason}); {advice.check_tls_version()}"
    if "CERTIFICATE" in reason or "UNKNOWN_CA" in reason:
        return f"the broker rejected the client certificate ({reason}); {advice.check_certificate()}"
    if reason in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "HTTP_REQUEST", "PACKET_LENGTH_TOO_LONG"):
        return f"this port has no TLS; {advice.use_no_tls()}, or use the TLS port"
    return f"TLS failed: {reason or type(error).__name__}"
