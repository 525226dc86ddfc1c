"""Reads configuration files and files with secrets.

File sizes are limited. Every failure is a `ConfigError` with the name of the file, never with its content. The name is
hidden too if the user might have written the secret itself instead of a file name.
"""

from __future__ import annotations

import codecs
import io
from collections.abc import Iterable
from pathlib import Path, PosixPath
from typing import Final, TypeAlias, final

from tidegate.config.faults import ConfigError, Fault
from tidegate.config.redaction import is_content, is_file_name

DOCUMENT_BYTES_MAX: Final = 1 << 20
SECRET_BYTES_MAX: Final = 65_536
NOT_DECODED: Final = "\ufffd"
"""The character that replaces a byte that a decoder cannot read. Such a byte is harmless in a comment or in a setting
that the sidecar does not use, so only a used value with this character is refused.
"""
_SAVE_AS_UTF_8: Final = "save the file as UTF-8"


@final
class Inline:
    """A secret or a certificate that the user has given as text, instead of as the name of a file. `str()` and `repr()`
    of this object show only the name of the setting, never the secret.

    This is not a dataclass, because pydantic would dump a dataclass with its content.

    Attributes:
        alternatives: other passwords to try, if this is the password of a private key and does not decrypt the key.
    """

    def __init__(self, place: str, text: str, alternatives: Iterable[str] = ()) -> None:
        self._place = place
        self.content = text.encode(errors="surrogatepass")
        self.alternatives: tuple[Inline, ...] = tuple(Inline(place, each) for each in alternatives)

    def __repr__(self) -> str:
        return self._place

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Inline) and (self.content, self.alternatives) == (other.content, other.alternatives)

    def __hash__(self) -> int:
        return hash(self.content)


@final
class DefaultTrustStore(PosixPath):
    """The path of the trust store that the Java option `-Djavax.net.ssl.trustStore` specifies.

    As in Java, only this store is trusted. But it often has the public certificate authorities and one more, so it does
    not count as a CA that the user has configured (see `Ssl.has_configured_ca`).
    """


Source: TypeAlias = Path | Inline


def read_text(path: str | Source) -> str:
    """Return the text of a file. The file must be UTF-8, with or without a byte order mark.

    Raises:
        ConfigError: the file cannot be read, is too large, or is not UTF-8.
    """
    return text_of(path, read_bytes(path))


def read_secret(path: str | Source, key: str = "password_file") -> str:
    """Read a password from a file, and return the password. Newlines at the end are removed, but spaces are kept. The
    file must not be larger than 64 KiB.

    Args:
        key: the name of the setting that refers to the file, for error messages.

    Raises:
        ConfigError: the file cannot be read, is empty, too large, or is not UTF-8.
    """
    return _not_empty(path, text_of(path, read_bytes(path, SECRET_BYTES_MAX, key)).rstrip("\r\n"))


def read_token(path: str | Source) -> str:
    """Read a bearer token from a file, and return the token without surrounding whitespace.

    Raises the same errors as `read_secret`.
    """
    return _not_empty(path, text_of(path, read_bytes(path, SECRET_BYTES_MAX, "token_file")).strip())


def read_signing_key(path: str | Path) -> str:
    """Read the secret key that signs delegation tokens from a file, and return the key. One newline at the end of the
    file is removed, and all other whitespace is kept.

    Even a byte order mark of UTF-8 stays part of the key, so that existing delegation tokens stay valid. Raises the
    same errors as `read_secret`.
    """
    content = read_bytes(path, SECRET_BYTES_MAX, "delegation_token_secret_file")
    text = _utf_8(path, content, f"{_SAVE_AS_UTF_8} without a byte order mark")
    return _not_empty(path, text[:-1].removesuffix("\r") if text.endswith("\n") else text)


def read_bytes(path: str | Source, bytes_max: int = DOCUMENT_BYTES_MAX, key: str | None = None) -> bytes:
    """Return the content of a file. Raises `ConfigError` if the file cannot be read, or is too large.

    Args:
        key: the name of the setting, if the file has a secret. Errors show it instead of `path` if `path` might be
            the secret itself.
    """
    if isinstance(path, Inline):
        return path.content
    try:
        with open(path, "rb") as file:
            content = file.read(bytes_max + 1)
    except OSError as error:
        reason = f"cannot be read: {error.strerror or type(error).__name__}"
    except ValueError:
        reason = "cannot be read: not a file name"
    else:
        if len(content) > bytes_max:
            raise file_error(path, f"must be at most {bytes_max} bytes")
        return content
    # Raised outside the `except` blocks, because their exceptions contain the file name and would appear in a
    # traceback.
    if is_content(str(path)) or (key is not None and not is_file_name(str(path))):
        remedy = "it must be the name of a file, not its content, and is not shown because it may be a secret"
        raise file_error(key or "the configuration", f"{reason}; {remedy}")
    raise file_error(path, reason)


def read_unmarked(path: str | Source) -> bytes:
    """Return the bytes of a text file, for a caller that chooses the encoding. See `without_mark`."""
    return without_mark(path, read_bytes(path))


def without_mark(path: str | Source, content: bytes) -> bytes:
    """Return the `content` of the text file `path` without the byte order mark of UTF-8, which Notepad may write.

    Raises:
        ConfigError: the file is UTF-16, as `>` in PowerShell 5 writes it. No keys would be found in such a file.
    """
    if content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) or b"\0" in content[:2]:
        raise file_error(path, f"is UTF-16, or is not text; {_SAVE_AS_UTF_8}")
    return content.removeprefix(codecs.BOM_UTF8)


def text_of(path: str | Source, content: bytes) -> str:
    """Decode `content`, which was read from the file `path`. Raises `ConfigError` if the content is not UTF-8."""
    return _utf_8(path, without_mark(path, content), _SAVE_AS_UTF_8)


def with_newlines(text: str) -> str:
    """Return the text with a line feed at the end of each line, whichever line ends the editor has written.

    `str.splitlines` is not suitable, because it also splits at characters that a password can contain.
    """
    return io.StringIO(text, newline=None).read()


def file_error(path: str | Source, reason: str) -> ConfigError:
    """Return a `ConfigError` that concerns a whole file, and so has no line number."""
    return ConfigError([Fault(name=str(path), reason=reason)])


def _utf_8(path: str | Source, content: bytes, remedy: str) -> str:
    try:
        return content.decode()
    except UnicodeDecodeError as error:
        at = error.start
    # Raised outside the handler: the decoding error contains the secret, and would appear in a traceback.
    raise file_error(path, f"must be UTF-8 text, but the byte at offset {at} is not; {remedy}")


def _not_empty(path: str | Source, secret: str) -> str:
    if not secret:
        raise file_error(path, "is empty; it must hold a secret")
    return secret
