"""Reads PKCS12 stores; results are DER. A wrong password, or a damaged store, is a `PermissionError`.

Import it only for such a store: `cryptography` takes 15 MB.
"""

from __future__ import annotations

import re
import warnings
from typing import Final, NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, pkcs12

CHAIN_MAX: Final = 10
"""Java's `jdk.tls.maxCertificateChainLength`: brokers refuse a longer one."""

_KEY_BAG: Final = re.compile(re.escape(bytes.fromhex("060b2a864886f70d010c0a01")) + rb"[\x01\x02]")
"""The OIDs of keyBag and pkcs8ShroudedKeyBag (RFC 7292, 4.2)."""
_ALIAS: Final = re.compile(re.escape(bytes.fromhex("06092a864886f70d010914")) + rb"\x31\x81?.\x1e\x81?(.)", re.DOTALL)
"""The OID of friendlyName, and the length of the BMPString after it."""


class Identity(NamedTuple):
    """The first key of a store.

    Attributes:
        keys: that key; none if the store has only certificates.
        chain: its certificate, and those of its issuers.
        aliases: of all keys, in the order of the store; empty for a key without one.
    """

    keys: list[bytes]
    chain: list[bytes]
    aliases: list[str]


def trusted(store: bytes, password: str | None) -> list[bytes]:
    """Return all certificates."""
    return [each.public_bytes(Encoding.DER) for each in _load(store, password)[1]]


def identity(store: bytes, password: str | None) -> Identity:
    """Return the first key with its chain. The store may also have authorities, and the chains of other keys."""
    keys, certificates = _load(store, password)
    with warnings.catch_warnings(action="ignore"):
        chain = _chain(certificates[0], certificates[1:]) if keys and certificates else certificates
    return Identity(keys, [each.public_bytes(Encoding.DER) for each in chain], _aliases_of_keys(store))


def _load(store: bytes, password: str | None) -> tuple[list[bytes], list[x509.Certificate]]:
    try:
        # It warns of BER, and of old authorities' serial numbers; OpenSSL and Java accept both.
        with warnings.catch_warnings(action="ignore"):
            key, first, others = pkcs12.load_key_and_certificates(store, password.encode() if password else None)
    except (ValueError, UnsupportedAlgorithm):
        raise PermissionError from None
    keys = [] if key is None else [key.private_bytes(Encoding.DER, PrivateFormat.PKCS8, NoEncryption())]
    return keys, [each for each in (first, *others) if each is not None]


def _aliases_of_keys(store: bytes) -> list[str]:
    """`cryptography` tells of one key only. keytool and OpenSSL encrypt a key, but not the bag with its alias."""
    aliases = []
    for bag in _KEY_BAG.split(store)[1:]:
        found = _ALIAS.search(bag)
        aliases.append(bag[found.end() :][: ord(found[1])].decode("utf-16-be", "replace") if found else "")
    return aliases


def _chain(own: x509.Certificate, others: list[x509.Certificate]) -> list[x509.Certificate]:
    """Follow the issuers, the newest first. A renewed or cross-signed authority has several, and any may be needed."""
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
        pass  # A signature that the library cannot check is left to the peer.
    return is_named
