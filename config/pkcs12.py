"""Reads PKCS12 key stores, and returns their keys and certificates in DER encoding.

A store that cannot be opened, as with a wrong password, raises `PermissionError`. A certificate that cannot be read
raises `ValueError`. Both have a message for users. Import this module only when a PKCS12 store must be read, because
`cryptography` takes 9 MB of memory.
"""

from __future__ import annotations

import re
import warnings
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_der_private_key,
    pkcs12,
)

CHAIN_MAX: Final = 10
"""The maximum length of a certificate chain. Brokers reject a longer chain (Java's
`jdk.tls.maxCertificateChainLength`).
"""

_KEY_BAG: Final = re.compile(re.escape(bytes.fromhex("060b2a864886f70d010c0a01")) + rb"[\x01\x02]")
"""Matches the start of a private key's entry, which is the object identifier keyBag or pkcs8ShroudedKeyBag (RFC 7292,
4.2).
"""
_ALIAS: Final = re.compile(re.escape(bytes.fromhex("06092a864886f70d010914")) + rb"\x31\x81?.\x1e\x81?(.)", re.DOTALL)
"""Matches the start of an entry's alias (the attribute friendlyName), and captures the alias's length in bytes."""
_NOT_STRICT: Final = (
    "has a certificate that is not strictly encoded (Java 8's keytool writes such certificates for EC keys); the "
    "password is right. Convert it: keytool -importkeystore -srckeystore FILE -destkeystore client.jks "
    "-deststoretype JKS"
)
_OTHER_CAUSES: Final = (
    "If the password is right, the store has an algorithm that is not supported, or has different passwords for the "
    "store and for its key. Then export the certificates: `openssl pkcs12 -legacy -nokeys -in FILE -out chain.pem`. "
    "For a key store, set ssl.certificate.location to chain.pem, ssl.key.location to this store, and ssl.key.password "
    "to the key's password (in YAML, cert_file, key_file and key_password_file)"
)
"""`cryptography` raises the same error for these causes as for a wrong password."""


class Identity(NamedTuple):
    """The first private key of a key store, with its certificate chain.

    Attributes:
        keys: a list with the first key. It is empty if the store has only certificates.
        chain: the key's certificate, followed by the certificates of its issuers.
        aliases: the aliases of all keys, in the order of the store. A key without an alias has an empty string.
    """

    keys: list[bytes]
    chain: list[bytes]
    aliases: list[str]


def trusted(store: bytes, password: str | None) -> list[bytes]:
    """Return all certificates in the key store, in DER encoding."""
    return [each.public_bytes(Encoding.DER) for each in _load(store, password)[1]]


def identity(store: bytes, password: str | None) -> Identity:
    """Return the store's first private key with its certificate chain. Certificates that do not belong to this chain
    are left out.
    """
    keys, certificates = _load(store, password)
    with warnings.catch_warnings(action="ignore"):
        chain = _chain(certificates[0], certificates[1:]) if keys and certificates else certificates
    return Identity(keys, [each.public_bytes(Encoding.DER) for each in chain], _aliases_of_keys(store))


def key_alone(store: bytes, password: str | None) -> bytes | None:
    """Decrypt the first private key in the key store, and return the key. The rest of the store is not decrypted.
    Return None if `password` is not the password of this key.

    This also works if the password of the store differs from the password of the key.
    """
    if (bag := _KEY_BAG.search(store)) is None or not password:
        return None
    try:
        key = load_der_private_key(_element(store[bag.end() :]), password.encode())
    except (ValueError, TypeError, IndexError, UnsupportedAlgorithm):
        return None
    return key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())


def _load(store: bytes, password: str | None) -> tuple[list[bytes], list[x509.Certificate]]:
    try:
        # `cryptography` warns of BER encoding, and of the serial numbers of old CAs. OpenSSL and Java accept both.
        with warnings.catch_warnings(action="ignore"):
            key, first, others = pkcs12.load_key_and_certificates(store, password.encode() if password else None)
    except (ValueError, UnsupportedAlgorithm) as error:
        raise (ValueError(_NOT_STRICT) if "Certificate" in str(error) else PermissionError(_OTHER_CAUSES)) from None
    keys = [] if key is None else [key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())]
    return keys, [each for each in (first, *others) if each is not None]


def _element(der: bytes) -> bytes:
    """Return the content of the first DER element in `der`."""
    start = 2 + (der[1] & 0x7F if der[1] & 0x80 else 0)
    end = start + (int.from_bytes(der[2:start]) if der[1] & 0x80 else der[1])
    if der[1] == 0x80 or end > len(der):
        raise ValueError("not DER")
    return der[start:end]


def _aliases_of_keys(store: bytes) -> list[str]:
    """Return the alias of each private key in the store.

    `cryptography` returns only one key, so this function searches the bytes. That works because keytool and OpenSSL
    encrypt a key, but not its alias.
    """
    aliases = []
    for bag in _KEY_BAG.split(store)[1:]:
        found = _ALIAS.search(bag)
        aliases.append(bag[found.end() :][: ord(found[1])].decode("utf-16-be", "replace") if found else "")
    return aliases


def _chain(own: x509.Certificate, others: list[x509.Certificate]) -> list[x509.Certificate]:
    """Build and return the certificate chain of the certificate `own`. The chain has `own`, then its issuer, then the
    issuer's issuer, and so on. The issuers are taken from `others`.

    A renewed or cross-signed authority has several certificates, and the peer might need any of them. So all are
    included, and the one that expires last comes first.
    """
    chain: list[x509.Certificate] = []
    pending = [own]
    while pending and len(chain) < CHAIN_MAX:
        if (certificate := pending.pop()) not in chain:
            chain.append(certificate)
            issuers = [other for other in others if _has_issued(other, certificate)]
            pending += sorted(issuers, key=lambda issuer: issuer.not_valid_after_utc)
    return chain


def _has_issued(issuer: x509.Certificate, certificate: x509.Certificate) -> bool:
    is_named = False
    try:
        if is_named := issuer.subject.rfc4514_string().casefold() == certificate.issuer.rfc4514_string().casefold():
            certificate.verify_directly_issued_by(issuer)
    except InvalidSignature:
        return False
    except (ValueError, TypeError, UnsupportedAlgorithm):
        pass  # If the library cannot check the signature, the peer will check it.
    return is_named
