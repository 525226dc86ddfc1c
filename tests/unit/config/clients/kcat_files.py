"""Files for `kcat -F`, and what they mean; tests/differential asks kcat."""

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, Encoding, PrivateFormat, pkcs12

from tests.support.certificates import Authority

LOGIN = "security.protocol=SASL_PLAINTEXT\nsasl.mechanisms=PLAIN\nsasl.username=app\n"
ESCAPED = f"{LOGIN}bootstrap.servers=127.0.0.1\\:9092\n"
PLAIN = f"{LOGIN}bootstrap.servers=127.0.0.1:9092\n"
PASSWORDS = [
    (ESCAPED + r"sasl.password=YWI\=", "YWI="),
    (ESCAPED + r"sasl.password=a\:b\\=c\\\:d", "a:b=c:d"),
    (ESCAPED + r"sasl.password=a\b\\c\#d" + "\\", r"a\b\\c\#d" + "\\"),
    (ESCAPED.replace("bootstrap.servers", "metadata.broker.list") + r"sasl.password=YWI\=", "YWI="),
    (PLAIN + "sasl.password= \tZoë #1=2 \r\n", "Zoë #1=2"),
    (PLAIN + "sasl.password='a'", "'a'"),
    (f"bootstrap.servers=prod:9092\n{LOGIN}metadata.broker.list=127.0.0.1:9092\nsasl.password=a", "a"),
    (f"metadata.broker.list=prod:9092\n{PLAIN}sasl.password=a", "a"),
    (f"sasl.mechanism=SCRAM-SHA-256\n{PLAIN}sasl.password=a", "a"),
]
"""Each has the broker 127.0.0.1:9092, the mechanism PLAIN, and this password."""

CA = "ssl.ca.location=authority.pem\n"
PAIR = "ssl.certificate.location=other.pem\nssl.key.location=other.key\n"
KEY_STORES = [
    ("ssl.key.password=other\nssl.keystore.password=secret", "secret"),
    (f"{CA}ssl.key.password=other\nssl.keystore.password=secret", "secret"),
    (f"{PAIR}ssl.key.password=other\nssl.keystore.password=secret", "secret"),
    (CA + r"ssl.keystore.password=YWI\=", "YWI="),
    (r"ssl.keystore.password=a\b", r"a\b"),
    (r"ssl.keystore.password=a\b\=", r"a\b="),
    (r"ssl.keystore.password=corp\user", r"corp\user"),
    ("ssl.keystore.password=Zoë", "Zoë"),
    ("ssl.keystore.password=secret\nenable.ssl.certificate.verification=1", "secret"),
]
"""Settings with which kcat opens a key store that has this password."""


def with_key_store(folder, settings, password):
    """Saves a key store, another certificate and key, and a file with these settings; returns that file."""
    authority = Authority(folder)
    for name in ("own", "other"):
        signed = authority.sign(name)
        key = serialization.load_pem_private_key(signed.key_file.read_bytes(), None)
        certificate = x509.load_pem_x509_certificate(signed.cert_file.read_bytes())
        if name == "own":
            encryption = BestAvailableEncryption(password.encode())
            store = pkcs12.serialize_key_and_certificates(b"own", key, certificate, None, encryption)
            (folder / "own.p12").write_bytes(store)
        else:
            encrypted = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(b"other"))
            (folder / "other.key").write_bytes(encrypted)
            (folder / "other.pem").write_bytes(certificate.public_bytes(Encoding.PEM))
    file = folder / "kcat.conf"
    file.write_text(f"security.protocol=SSL\nssl.keystore.location=own.p12\n{settings}\n", "utf-8")
    return file
