"""Creates CAs and certificates for tests with the openssl command.

    authority = Authority(tmp_path)
    broker = authority.sign("broker", names=["localhost"], ips=["127.0.0.1"])
    Ssl(cert_file=broker.cert_file, key_file=broker.key_file)

Keys are on P-256, which takes milliseconds. Files are PEM; keys are PKCS #8, which Kafka reads too.
"""

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

from tests.support.programs import openssl
from tests.support.waiting import PATIENCE_S

LOOPBACK = "127.0.0.1"
_NEW_KEY = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout")


@dataclass(frozen=True, slots=True, kw_only=True)
class Identity:
    """A certificate with its key.

    Attributes:
        cert_file: PEM chain; key_file: PEM key; both_file: the key and the chain in one file, as Kafka takes them.
    """

    cert_file: Path
    key_file: Path
    both_file: Path


class Authority:
    """A CA, whose certificates are below ``folder``.

    Attributes:
        ca_file: its own certificate.
    """

    def __init__(self, folder: Path, name: str = "authority") -> None:
        self.ca_file = folder / f"{name}.pem"
        self._folder = folder
        self._key_file = folder / f"{name}.key"
        self._serial = 1
        # From Python 3.13 on, clients' default contexts refuse an authority without a key usage.
        named = ("-subj", f"/CN={name}", "-addext", "keyUsage=critical,keyCertSign,cRLSign")
        _openssl("req", "-x509", *_NEW_KEY, self._key_file, "-out", self.ca_file, "-days", "2", *named)

    def sign(
        self, name: str, *, ips: Sequence[str] = (LOOPBACK,), names: Sequence[str] = (), uris: Sequence[str] = ()
    ) -> Identity:
        """Signs a certificate with the subject ``CN=name`` for these addresses, host names and URIs."""
        self._serial += 1
        stem, subject = f"{name.replace('/', '_')}-{self._serial}", name.replace("/", r"\/")
        cert, key, both, asked = (self._folder / f"{stem}.{end}" for end in ("pem", "key", "both", "csr"))
        _openssl("req", "-new", *_NEW_KEY, key, "-out", asked, "-subj", f"/CN={subject}")
        alternatives = [
            *(f"IP:{ip}" for ip in ips),
            *(f"DNS:{host}" for host in names),
            *(f"URI:{uri}" for uri in uris),
        ]
        extensions = self._folder / f"{stem}.ext"
        extensions.write_text(f"subjectAltName={','.join(alternatives)}\n" if alternatives else "")
        by = ("-CA", self.ca_file, "-CAkey", self._key_file, "-set_serial", str(self._serial))
        _openssl("x509", "-req", "-in", asked, "-out", cert, "-days", "2", *by, "-extfile", extensions)
        both.write_text(key.read_text() + cert.read_text())
        return Identity(cert_file=cert, key_file=key, both_file=both)

    def revoke(self, *identities: Identity) -> Path:
        """Returns a file with the revocation list of these certificates."""
        database, settings, crl_file = (self._folder / name for name in ("database", "ca.cnf", "revoked.pem"))
        serials = [
            _openssl("x509", "-noout", "-serial", "-in", i.cert_file).strip().partition("=")[2] for i in identities
        ]
        database.write_text(
            "".join(f"R\t991231000000Z\t200101000000Z\t{serial}\tunknown\t/CN=x\n" for serial in serials)
        )
        settings.write_text(f"[ca]\ndefault_ca=own\n[own]\ndatabase={database}\ndefault_md=sha256\n")
        by = ("-cert", self.ca_file, "-keyfile", self._key_file)
        _openssl("ca", "-gencrl", "-config", settings, *by, "-crldays", "2", "-out", crl_file)
        return crl_file


def encrypted(key_file: Path, password: str) -> Path:
    """Returns a copy of the key, encrypted with this password."""
    file = key_file.with_suffix(".locked")
    _openssl("pkcs8", "-topk8", "-in", key_file, "-out", file, "-passout", f"pass:{password}")
    return file


def _openssl(*arguments: str | Path) -> str:
    command = [openssl(), *map(str, arguments)]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE_S).stdout
