"""Creates CAs and certificates for tests.

    authority = Authority(tmp_path)
    broker = authority.sign("broker", names=["localhost"], ips=["127.0.0.1"])
    Ssl(cert_file=broker.cert_file, key_file=broker.key_file)

Keys are on P-256, which takes milliseconds. Files are PEM; keys are PKCS #8, which Kafka reads too.
"""

import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import NameOID

from tests.support.programs import openssl
from tests.support.waiting import PATIENCE_S

LOOPBACK = "127.0.0.1"
_VALID = timedelta(days=2)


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
        self._key, self._name = _new_key(self._key_file), _named(name)
        # From Python 3.13 on, clients' default contexts refuse an authority without a key usage.
        others = ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement")
        unused = dict.fromkeys((*others, "encipher_only", "decipher_only"), False)
        usage = x509.KeyUsage(key_cert_sign=True, crl_sign=True, **unused)
        builder = self._builder(self._name, self._key, x509.random_serial_number())
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        self._write(builder.add_extension(usage, critical=True), self.ca_file)

    def sign(
        self,
        name: str,
        *,
        ips: Sequence[str] = (LOOPBACK,),
        names: Sequence[str] = (),
        uris: Sequence[str] = (),
        age_days: float = 0,
    ) -> Identity:
        """Signs a certificate with the subject ``CN=name`` for these addresses, host names and URIs."""
        self._serial += 1
        stem = f"{name.replace('/', '_')}-{self._serial}"
        cert, key, both = (self._folder / f"{stem}.{end}" for end in ("pem", "key", "both"))
        builder = self._builder(_named(name), _new_key(key), self._serial, age_days)
        alternatives = [
            *(x509.IPAddress(ip_address(ip)) for ip in ips),
            *map(x509.DNSName, names),
            *map(x509.UniformResourceIdentifier, uris),
        ]
        if alternatives:
            builder = builder.add_extension(x509.SubjectAlternativeName(alternatives), critical=False)
        self._write(builder, cert)
        both.write_text(key.read_text() + cert.read_text())
        return Identity(cert_file=cert, key_file=key, both_file=both)

    def sign_namesake(self) -> Identity:
        """Signs a certificate with the CA's own subject and without key identifiers, as `openssl x509 -req` can."""
        cert, key, both = (self._folder / f"namesake.{end}" for end in ("pem", "key", "both"))
        now = datetime.now(UTC)
        builder = x509.CertificateBuilder(
            self._name, self._name, _new_key(key).public_key(), x509.random_serial_number(), now, now + _VALID
        )
        names = x509.SubjectAlternativeName([x509.IPAddress(ip_address(LOOPBACK)), x509.DNSName("localhost")])
        self._write(builder.add_extension(names, critical=False), cert)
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

    def _builder(
        self, subject: x509.Name, key: ec.EllipticCurvePrivateKey, serial: int, age_days: float = 0
    ) -> x509.CertificateBuilder:
        now = datetime.now(UTC) - timedelta(days=age_days)
        return (
            x509.CertificateBuilder()
            .issuer_name(self._name)
            .subject_name(subject)
            .public_key(key.public_key())
            .serial_number(serial)
            .not_valid_before(now)
            .not_valid_after(now + _VALID)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(self._key.public_key()), critical=False)
        )

    def _write(self, builder: x509.CertificateBuilder, file: Path) -> None:
        file.write_bytes(builder.sign(self._key, hashes.SHA256()).public_bytes(Encoding.PEM))


def _new_key(file: Path) -> ec.EllipticCurvePrivateKey:
    key = ec.generate_private_key(ec.SECP256R1())
    file.touch(0o600)
    file.write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()))
    return key


def _named(name: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])


def encrypted(key_file: Path, password: str) -> Path:
    """Returns a copy of the key, encrypted with this password."""
    file = key_file.with_suffix(".locked")
    _openssl("pkcs8", "-topk8", "-in", key_file, "-out", file, "-passout", f"pass:{password}")
    return file


def _openssl(*arguments: str | Path) -> str:
    command = [openssl(), *map(str, arguments)]
    return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE_S).stdout
