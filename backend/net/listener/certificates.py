"""Formats the subject of an X.509 certificate as Java does (RFC 2253), for use as the name of a Kafka principal.

DER encodes every element as a tag, a length and content. The subject is a sequence of sets of attributes, and is
written in reverse order. Attribute types that RFC 2253 does not name are written as OIDs, with the hex of their DER
value. The TLS library has already verified the certificate.

Stored ACLs name these principals, so their text must never change. The package `cryptography` cannot do the parsing. It
refuses certificates that TLS accepts, such as the EC certificates of Java 8, and it decodes a T61String differently.
"""

from collections.abc import Iterator
from typing import Final, NamedTuple

_NAMES: Final = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
_ENCODINGS: Final = {12: "utf-8", 19: "ascii", 20: "latin-1", 22: "ascii", 28: "utf-32-be", 30: "utf-16-be"}
"""UTF8String, PrintableString, T61String, IA5String, UniversalString, BMPString."""
_SUBJECT: Final = 5
"""Index of the subject if the version is explicit: version, serial, algorithm, issuer, validity, subject."""
_VERSION_TAG: Final = 0xA0
_SPECIAL: Final = frozenset(',+"\\<>;')
_HIGH_BIT: Final = 0x80


class BadCertificate(Exception):
    """The certificate cannot be parsed."""


class _Element(NamedTuple):
    tag: int
    content: bytes
    whole: bytes


def subject_of(certificate: bytes) -> str:
    """The subject of a DER certificate, for instance `CN=ann,OU=ops,O=Acme`.

    Raises:
        BadCertificate: The certificate cannot be parsed.
    """
    try:
        (whole,) = _elements(certificate)
        (signed, *_) = _elements(whole.content)
        elements = list(_elements(signed.content))
        subject = elements[_SUBJECT if elements[0].tag == _VERSION_TAG else _SUBJECT - 1]
        names = [
            "+".join(_attribute(attribute) for attribute in _elements(rdn.content))
            for rdn in _elements(subject.content)
        ]
    except (IndexError, ValueError, LookupError) as error:
        raise BadCertificate("the certificate's subject cannot be parsed") from error
    return ",".join(reversed(names))


def _elements(encoded: bytes) -> Iterator[_Element]:
    at = 0
    while at < len(encoded):
        start, tag, size, at = at, encoded[at], encoded[at + 1], at + 2
        if size & _HIGH_BIT:
            width = size & ~_HIGH_BIT
            size, at = int.from_bytes(encoded[at : at + width], "big"), at + width
        if at + size > len(encoded):
            raise ValueError("truncated")
        yield _Element(tag, encoded[at : at + size], encoded[start : at + size])
        at += size


def _attribute(attribute: _Element) -> str:
    kind, value = _elements(attribute.content)
    oid = _oid(kind.content)
    name, encoding = _NAMES.get(oid), _ENCODINGS.get(value.tag)
    if name is None or encoding is None:
        return f"{name or oid}=#{value.whole.hex()}"
    return f"{name}={_escaped(value.content.decode(encoding))}"


def _oid(encoded: bytes) -> str:
    arcs: list[int] = []
    arc = 0
    for byte in encoded:
        arc = arc << 7 | byte & 0x7F
        if not byte & _HIGH_BIT:
            arcs.append(arc)
            arc = 0
    first = min(arcs[0] // 40, 2)
    return ".".join(map(str, (first, arcs[0] - 40 * first, *arcs[1:])))


def _escaped(value: str) -> str:
    escaped = "".join(f"\\{char}" if char in _SPECIAL else char for char in value)
    if value.startswith(("#", " ")):
        escaped = f"\\{escaped}"
    if value.endswith(" ") and len(value) > 1:
        escaped = f"{escaped[:-1]}\\ "
    return escaped
