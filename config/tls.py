"""Creates TLS contexts from the configured files. If a file cannot be used, a `ConfigError` says which file it is and
what to do.

Passwords of private keys are read when they are needed, and are not stored.
"""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import re
import ssl
import sys
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from operator import attrgetter
from pathlib import Path
from typing import IO, TYPE_CHECKING, Final

from tidegate.config.faults import ConfigError
from tidegate.config.file_patterns import matching_files
from tidegate.config.files import DefaultTrustStore, Inline, Source, file_error, read_secret
from tidegate.config.sidecar import ClientAuth, Ssl

if TYPE_CHECKING:
    from tidegate.config.key_stores import Label

log = logging.getLogger("tidegate.config")

_CERTIFICATE: Final = "-----BEGIN CERTIFICATE-----"
_END: Final = "-----END CERTIFICATE-----"
_VALIDITY: Final = re.compile(rb"0.(?:\x17\r\d{12}|\x18\x0f\d{14})Z(?:\x17\r(\d{12})|\x18\x0f(\d{14}))Z", re.DOTALL)
"""Matches the validity period in a DER certificate, and captures the expiry time.

It accepts the two time formats that RFC 5280 (4.1.2.5) allows. An X.509 library would take 8 MB of memory for this one
field.
"""
_VERIFY: Final = {"none": ssl.CERT_NONE, "optional": ssl.CERT_OPTIONAL, "required": ssl.CERT_REQUIRED}
_VERSIONS: Final = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}


class _TlsObject(ssl.SSLObject):
    """A faster subclass of `ssl.SSLObject`. Its methods `read`, `write` and `pending` call the C implementation
    directly, and skip the standard library's Python wrappers.

    The event loop calls these methods for every TLS record.
    """

    read = property(attrgetter("_sslobj.read"))
    write = property(attrgetter("_sslobj.write"))
    pending = property(attrgetter("_sslobj.pending"))


class TlsContext(ssl.SSLContext):
    """A TLS context that records which certificates it trusts, and when its own certificate expires.

    Attributes:
        trusted: hashes of the contents of `ca_file` and `crl_file`. Hashes are cheap to compare, which matters
            because this is done for thousands of connections.
        presented: the file with the certificate chain that is sent to peers, and the chain's earliest expiry time, in
            seconds since 1970.
    """

    sslobject_class = _TlsObject
    trusted: tuple[bytes, ...] = ()
    presented: tuple[Source, float] | None = None


def client_context(files: Ssl) -> TlsContext:
    """Return a TLS context for outgoing connections. The context always verifies the server's certificate.

    Without `ca_file` the system's certificate authorities are trusted.

    Raises:
        ConfigError: a file cannot be used.
    """
    context = TlsContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = files.verify_hostname
    # As in a Java trust store, a trusted certificate does not have to be a root certificate.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if files.ca_file is None:
        context.load_default_certs()
    _load_common(context, files)
    if files.cert_file is not None:
        _load_certificate(context, files.cert_file, files)
    return context


def server_context(files: Ssl, client_auth: ClientAuth) -> TlsContext:
    """Create and return a TLS context for incoming connections. `client_auth` says whether clients must present a
    certificate.

    `files` must have a `cert_file`, and a `ca_file` unless `client_auth` is none.

    Raises:
        ConfigError: a file cannot be used.
    """
    assert files.cert_file is not None, "validated by the configuration"
    context = TlsContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = _VERIFY[client_auth]
    _load_common(context, files)
    _load_certificate(context, files.cert_file, files)
    return context


def files_of(files: Ssl) -> list[Path]:
    """Return the paths of the files that the TLS settings `files` refer to, such as the certificate and the private
    key. The caller can then watch these paths for changes.

    If `ca_file` is a pattern, this function reads a directory.
    """
    authorities: Sequence[Source | None] = [files.ca_file]
    if files.ca_file is not None:
        # If the pattern matches no file, the reload of the configuration reports the error.
        with contextlib.suppress(ConfigError):
            authorities = matching_files(files.ca_file, "ca_file")
    named = (
        *authorities,
        files.ca_password_file,
        files.crl_file,
        files.cert_file,
        files.key_file,
        files.key_password_file,
    )
    return [file for file in named if isinstance(file, Path)]


def _load_common(context: TlsContext, files: Ssl) -> None:
    context.minimum_version = _VERSIONS[files.min_version]
    if files.cipher_suites:
        context.set_ciphers(":".join(files.cipher_suites))
    if files.ca_file is not None:
        try:
            for file in matching_files(files.ca_file, "ca_file"):
                _load_authorities(context, file, files.ca_password_file)
        except ConfigError as error:
            if not isinstance(files.ca_file, DefaultTrustStore):
                raise
            reason = (
                f"{error}. Correct the store or -Djavax.net.ssl.trustStorePassword, name another store in "
                "ssl.truststore.location (for an OAuth token endpoint, as an option in sasl.jaas.config), or remove "
                "the option -Djavax.net.ssl.trustStore to trust the system's CAs"
            )
            raise file_error("-Djavax.net.ssl.trustStore", reason) from None
    if files.crl_file is not None:
        revoked = _pem(files.crl_file, "X509 CRL", "revocation list")
        context.trusted += (_hash(revoked),)
        context.verify_flags |= ssl.VERIFY_CRL_CHECK_LEAF
        try:
            with _as_file(revoked) as path:
                context.load_verify_locations(cafile=path)
        except (ssl.SSLError, OSError) as error:
            raise file_error(files.crl_file, f"has a revocation list that cannot be read ({_reason(error)})") from None


def _load_authorities(context: TlsContext, ca_file: Source, password_file: Source | None) -> None:
    authorities = _pem(ca_file, "CERTIFICATE", "certificate of an authority", password_file)
    context.trusted += (_hash(authorities),)
    try:
        context.load_verify_locations(cadata=authorities)
    except (ssl.SSLError, ValueError) as error:
        raise file_error(ca_file, f"has a certificate that cannot be read ({_reason(error)})") from None


def _load_certificate(context: TlsContext, cert_file: Source, files: Ssl) -> None:
    """Load the certificate chain from `cert_file` into the TLS context, together with the certificate's private key.

    A client's properties can have several candidates for the key's password, and each is tried. If all fail, the error
    of the first is raised.
    """
    password = files.key_password_file
    errors = []
    for each in (password, *(password.alternatives if isinstance(password, Inline) else ())):
        try:
            _load_with_password(context, cert_file, files.model_copy(update={"key_password_file": each}))
        except ConfigError as error:
            errors.append(error)
        else:
            return
    raise errors[0]


def _load_with_password(context: TlsContext, cert_file: Source, files: Ssl) -> None:
    key_file = files.key_file or cert_file
    certificates = _pem(cert_file, "CERTIFICATE", "certificate", files.key_password_file, own=True)
    key = _pem(key_file, "PRIVATE KEY", "private key", files.key_password_file, own=True)
    password = None if files.key_password_file is None else read_secret(files.key_password_file, "key_password_file")
    is_encrypted = False

    def password_callback() -> str:
        # Without a callback OpenSSL would prompt on the terminal.
        nonlocal is_encrypted
        is_encrypted = True
        return password or ""

    try:
        with _as_file(certificates) as chain_path, _as_file(key) as key_path:
            context.load_cert_chain(chain_path, key_path, password=password_callback)
    except (ssl.SSLError, OSError, ValueError) as error:
        fault = _key_fault(error, is_encrypted=is_encrypted, cert_file=cert_file, key_file=key_file, files=files)
    else:
        context.presented = cert_file, first_expiration(certificates)
        _warn_if_expired(*context.presented)
        return
    # Raised outside the handler, so that no traceback contains the frame with the password.
    raise fault


def _warn_if_expired(file: Source, expires_s: float) -> None:
    """Log a warning if the certificate chain in `file` has expired.

    This is not an error, because a peer might not need the expired part of the chain, or might not verify certificates.
    """
    expires = datetime.fromtimestamp(expires_s, UTC)
    if expires < datetime.now(UTC):
        log.warning("%s: has a certificate that expired on %s; renew it", file, f"{expires:%Y-%m-%d at %H:%M} UTC")


def first_expiration(certificates: str) -> float:
    """Return the earliest expiry time of the PEM `certificates`, in seconds since 1970.

    Pass only certificates that OpenSSL has already accepted.
    """
    ends = []
    for block in certificates.split(_CERTIFICATE)[1:]:
        der = ssl.PEM_cert_to_DER_cert(_CERTIFICATE + block.partition(_END)[0] + _END)
        if (found := _VALIDITY.search(der)) is not None:
            short, long = found.groups()
            century = b"" if long else b"20" if short < b"50" else b"19"
            ends.append(datetime.strptime((century + (long or short)).decode(), "%Y%m%d%H%M%S").replace(tzinfo=UTC))
    return min(end.timestamp() for end in ends)


def _key_fault(error: Exception, *, is_encrypted: bool, cert_file: Source, key_file: Source, files: Ssl) -> ConfigError:
    if isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH":
        return file_error(key_file, f"is not the private key of the first certificate in {cert_file}")
    if is_encrypted and files.key_password_file is None:
        return file_error(
            key_file,
            "is encrypted; name the file that holds its password in key_password_file, or set ssl.key.password",
        )
    if is_encrypted:
        return file_error(key_file, f"cannot be opened with the password in {files.key_password_file}")
    return file_error(cert_file, f"or its private key in {key_file} cannot be read ({_reason(error)})")


def _pem(source: Source, label: Label, what: str, password_file: Source | None = None, *, own: bool = False) -> str:
    # Imported here, like tempfile below, because a sidecar without TLS does not need these modules.
    from tidegate.config.key_stores import read_pem

    if not (text := read_pem(source, label, password_file, own=own)):
        raise file_error(source, f"holds no {what} in PEM (a block with {label}), DER, PKCS12 or JKS")
    return text


@contextlib.contextmanager
def _as_file(text: str) -> Iterator[str]:
    """Write `text` to a temporary file that has no name, and yield a `/dev/fd/...` path that opens this file. This is
    needed because Python's `ssl` module can load a private key only from a path.

    The path is valid only in this process, and must be read only once.
    """
    with _file_without_name() as file:
        file.write(text.encode())
        file.flush()
        file.seek(0)  # On macOS, a file that is opened through /dev/fd shares this file offset.
        yield f"/dev/fd/{file.fileno()}"


def _file_without_name() -> IO[bytes]:
    if sys.platform == "linux":
        with contextlib.suppress(AttributeError, OSError):
            return open(os.memfd_create("tidegate"), "w+b")
    import tempfile

    return tempfile.TemporaryFile()


def _hash(text: str) -> bytes:
    return hashlib.sha256(text.encode()).digest()


def _reason(error: Exception) -> str:
    return (isinstance(error, ssl.SSLError) and error.reason) or type(error).__name__
