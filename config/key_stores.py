"""Reads certificates, keys and revocation lists in the formats PEM, DER, PKCS12 and JKS, and converts them to PEM for
OpenSSL.

The format is detected from the first bytes of the file. Java does this too, so a store with the configured type JKS
might be PKCS12.
"""

from __future__ import annotations

import base64
import logging
import os
import re
from pathlib import Path
from typing import Final, Literal, TypeAlias

from tidegate.config import jks
from tidegate.config.files import (
    DefaultTrustStore,
    Source,
    file_error,
    read_bytes,
    read_secret,
    with_newlines,
    without_mark,
)

log = logging.getLogger("tidegate.config")

_KeysAndCertificates: TypeAlias = tuple[list[bytes], list[bytes]]
Label: TypeAlias = Literal["CERTIFICATE", "PRIVATE KEY", "X509 CRL"]

_KEYS: Final = {
    ("CERTIFICATE", False): "ca_file, or the location of the trust store",
    ("CERTIFICATE", True): "cert_file, or the location of the key store or certificate",
    ("PRIVATE KEY", True): "key_file, or ssl.key.location",
    ("X509 CRL", False): "crl_file, or ssl.crl.location",
}
_BLOCK: Final = re.compile(r"-----BEGIN ([A-Z0-9 ]+)-----(.*?)(?=-----|\Z)(-----END \1-----)?", re.DOTALL)
_COMMENT: Final = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_HEADER: Final = re.compile(r"(?:Proc-Type|DEK-Info): \S+")
_SEQUENCE: Final = rb"\x30(?:\x80|\x81.|\x82..|\x83...)"
_DER: Final = re.compile(_SEQUENCE + rb"([\x02\x30])", re.DOTALL)
"""Matches the start of a DER file. The first element is an integer (the version) in a key, and a sequence in a
certificate or a revocation list.
"""
_PKCS12: Final = re.compile(_SEQUENCE + rb"\x02\x01\x03", re.DOTALL)


def read_pem(source: Source, label: Label, password_file: Source | None = None, *, own: bool = False) -> str:
    """Read the file `source`, and return its entries of the type `label` as PEM text. `label` selects certificates,
    private keys or revocation lists.

    The result is empty if there is none. An encrypted key in a PEM file stays encrypted.

    Args:
        source: a file, or a directory that `openssl rehash` has prepared.
        own: return Tidegate's private key or its certificate chain, rather than the trusted certificates of the store.

    Raises:
        ConfigError: the file cannot be read or decrypted.
    """
    if (
        isinstance(source, Path)
        and not own
        and os.path.isdir(source)
        and (files := sorted(source.glob("????????.[0-9]")))
    ):
        return "".join(read_pem(file, label) for file in files if file.is_file())
    content = read_bytes(source, key=_KEYS.get((label, own), "key_file"))
    password_key = "key_password_file" if own else "ca_password_file"
    password = None if password_file is None else read_secret(password_file, password_key)
    try:
        if content.startswith(jks.MAGICS):
            keys, certificates = jks.identity(content, password) if own else ([], jks.trusted(content, password))
        elif _PKCS12.match(content):
            keys, certificates = _pkcs12(source, content, password, label, own)
        elif der := _DER.match(content):
            return _encoded(label, content) if (der[1] == b"\x02") == (label == "PRIVATE KEY") else ""
        else:
            return _blocks(without_mark(source, content).decode("latin-1"), label)
    except PermissionError as error:
        reason = f"cannot be opened with the password in {password_file}, or is damaged"
        if password_file is None and isinstance(source, DefaultTrustStore):
            reason = "needs its password in -Djavax.net.ssl.trustStorePassword"
        elif password_file is None:
            names = "ssl.keystore.password, or key" if own else "ssl.truststore.password, or ca"
            reason = f"needs its password; set {names}_password_file in YAML"
        elif error.args:
            reason += f". {error}"
    except ValueError as error:
        reason = str(error)
    else:
        return "".join(
            _encoded(label, each) for each in {"PRIVATE KEY": keys, "CERTIFICATE": certificates}.get(label, ())
        )
    # Raised outside the `except` blocks, so that no traceback contains the stack frames that decrypt the key.
    raise file_error(source, reason)


def _blocks(text: str, label: Label) -> str:
    r"""Find the PEM blocks in `text` that have the type `label`, such as `CERTIFICATE`. Return these blocks as one
    string in the standard PEM layout.

    The text outside these blocks is ignored.

    Inside a block, a properties file has spaces instead of line breaks, and an environment variable has `\n`.
    """
    blocks = []
    for name, body, end in _BLOCK.findall(_COMMENT.sub("", with_newlines(text)).replace("\\n", "\n")):
        if name == label or (label == "PRIVATE KEY" and name.endswith(label)):
            data = "".join(_HEADER.sub("", body).split())
            headers = _HEADER.findall(body)
            blocks.append(_block(name, data, [*headers, ""] if headers else []))
            if not end or not blocks[-1].isascii():
                raise ValueError(f"has a block {name} that is cut off or damaged")
    return "".join(blocks)


def _encoded(label: Label, der: bytes) -> str:
    return _block(label, base64.b64encode(der).decode(), [])


def _block(name: str, data: str, headers: list[str]) -> str:
    return "\n".join((f"-----BEGIN {name}-----", *headers, *re.findall(".{1,64}", data), f"-----END {name}-----\n"))


def _pkcs12(source: Source, content: bytes, password: str | None, label: Label, own: bool) -> _KeysAndCertificates:
    # Imported here, because it takes 9 MB of memory, and only this format needs it.
    from tidegate.config import pkcs12

    if not own:
        return [], pkcs12.trusted(content, password)
    try:
        keys, chain, aliases = pkcs12.identity(content, password)
    except (PermissionError, ValueError):
        # The certificates may come from another file.
        if label == "PRIVATE KEY" and (key := pkcs12.key_alone(content, password)):
            return [key], []
        raise
    if len(aliases) > 1 and label == "PRIVATE KEY":
        log.warning(
            "%s: has the private keys %s; the sidecar presents %s, and Java may present another; keep only one key: %s",
            source,
            jks.listed(aliases),
            jks.listed(aliases[:1]),
            jks.CONVERT,
        )
    return keys, chain
