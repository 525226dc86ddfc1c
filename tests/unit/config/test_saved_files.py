"""YAML, tokens and certificates as people and their editors save them."""

import ssl
import subprocess

import pytest

from tests.support import programs
from tests.support.certificates import Authority
from tidegate.config.faults import ConfigError
from tidegate.config.files import read_signing_key, read_token
from tidegate.config.load import load_any, load_backend, load_sidecar, parse_sidecar, read_command_config
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context
from tidegate.config.users import read_users

CLUSTER = "cluster: {bootstrap_servers: 'h:9092', security: {protocol: SSL}}\n"
FORMS = {
    "accent": lambda pem: f"# F\u0151tan\u00fas\u00edtv\u00e1ny\n{pem}".encode(),
    "latin-1": lambda pem: f"subject=Zo\u00eb\n{pem}".encode("latin-1"),
    "notepad": lambda pem: pem.replace("\n", " \r\n").encode("utf-8-sig"),
    "indented": lambda pem: f"\n{pem}".replace("\n", "\n    ").encode(),
    "one line": lambda pem: pem.replace("\n", "\\n").encode(),
    "der": lambda pem: ssl.PEM_cert_to_DER_cert(pem.replace("PRIVATE KEY", "CERTIFICATE")),
}


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    authority = Authority(tmp_path_factory.mktemp("authority"))
    own = authority.sign("own")
    return {"ca_file": authority.ca_file, "cert_file": own.cert_file, "key_file": own.key_file}


@pytest.mark.parametrize(
    "text",
    [
        CLUSTER.replace("h:9092", " PLAINTEXT://h , "),
        CLUSTER.replace("'h:9092'", "[' SASL_SSL://h:9092 ']"),
        CLUSTER.replace("SSL", "' ssl', ssl: "),
        CLUSTER + "consistency:\n  # level: session\nlisteners:\n  # - name: a\n",
        CLUSTER + "admin: {bind: '127.0.0.1:9464 '}\nlimits: {sessions: ' 10000'}",
    ],
)
def test_yaml_means_the_same(text):
    assert parse_sidecar(text, "f").model_dump() == parse_sidecar(CLUSTER, "f").model_dump()


@pytest.mark.parametrize("first", ["# owners: 'platform", "state_file: 'a #' # see: \"b"])
def test_a_valid_line_is_not_blamed(first):
    with pytest.raises(ConfigError, match="f:5: not YAML: must be indented"):
        parse_sidecar(f"{first}\n{CLUSTER}consistency:\n  level: session\n scope: service\n", "f")


@pytest.mark.parametrize("line", [r'logging: {level: "\ud800"}', r'"\ud800": 1', r'state_file: "C:\Uffffffff"'])
def test_an_escape_that_is_no_character(line):
    with pytest.raises(ConfigError, match=r"valid Unicode|not YAML"):
        parse_sidecar(CLUSTER + line, "f")


def test_a_no_break_space_is_named():
    with pytest.raises(ConfigError, match="f:2: not YAML: has a no-break space"):
        parse_sidecar("cluster:\n  bootstrap_servers:\xa0h\n  probe: {}\n", "f")


def test_the_first_twenty_faults_are_printed():
    with pytest.raises(ConfigError) as caught:
        parse_sidecar(CLUSTER + "".join(f"key{number}: 1\n" for number in range(500)), "f")
    lines = str(caught.value).splitlines()
    assert lines[19].startswith("f:21: key19: unknown key")
    assert lines[20:] == ["f: and 480 more"]


@pytest.mark.parametrize(("text", "key"), [("t\n\n", "t\n"), (" t \n", " t "), ("\ufefft\r\n", "\ufefft")])
def test_a_token_is_trimmed_and_a_signing_key_is_not(tmp_path, text, key):
    file = tmp_path / "secret"
    file.write_bytes(text.encode())
    assert (read_token(file), read_signing_key(file)) == ("t", key)


@pytest.mark.parametrize("read", [load_sidecar, load_any, read_command_config])
def test_yaml_with_the_mark_of_notepad_means_the_same(read, tmp_path):
    file = tmp_path / "f"
    file.write_text(CLUSTER, "utf-8")
    expected = read(file)
    file.write_text(CLUSTER, "utf-8-sig")
    assert read(file) == expected


@pytest.mark.parametrize(
    "read", [load_sidecar, load_backend, load_any, read_command_config, read_token, read_signing_key, read_users]
)
def test_utf_16_is_refused(read, tmp_path):
    (tmp_path / "f").write_text(CLUSTER, "utf-16")
    with pytest.raises(ConfigError, match="save the file as UTF-8"):
        read(tmp_path / "f")


def test_certificate_in_utf_16_is_refused(files, tmp_path):
    (tmp_path / "ca").write_text(files["ca_file"].read_text(), "utf-16")
    with pytest.raises(ConfigError, match="save the file as UTF-8"):
        client_context(Ssl(ca_file=tmp_path / "ca"))


@pytest.mark.parametrize("form", FORMS)
def test_certificates_and_keys_mean_the_same(files, form, tmp_path):
    for key, file in files.items():
        (tmp_path / key).write_bytes(FORMS[form](file.read_text()))
    context, expected = client_context(Ssl(**{key: tmp_path / key for key in files})), client_context(Ssl(**files))
    assert context.get_ca_certs() == expected.get_ca_certs() != []
    assert context.presented[1] == expected.presented[1]


def test_a_key_that_is_encrypted_the_old_way(files, tmp_path):
    key, password = tmp_path / "key", tmp_path / "password"
    password.write_text("hunter2")
    arguments = ["ec", "-aes256", "-in", files["key_file"], "-out", key, "-passout", f"file:{password}"]
    subprocess.run([programs.openssl(), *arguments], check=True, capture_output=True)
    assert "DEK-Info" in key.read_text()
    assert client_context(Ssl(cert_file=files["cert_file"], key_file=key, key_password_file=password)).presented


def test_a_directory_of_authorities(files, tmp_path):
    (tmp_path / "0123abcd.0").symlink_to(files["ca_file"])
    assert len(client_context(Ssl(ca_file=tmp_path)).get_ca_certs()) == 1


def test_what_is_commented_out_or_cut_off_is_not_trusted(files, tmp_path):
    pem, file = files["ca_file"].read_text(), tmp_path / "ca"
    for text, reason in ((f"# {pem}", "holds no certificate"), (pem + pem[:100], "cut off or damaged")):
        file.write_text(text)
        with pytest.raises(ConfigError, match=reason):
            client_context(Ssl(ca_file=file))


@pytest.mark.parametrize("name", ["x" * 4000, "/dev/null/x"])
def test_a_name_that_no_file_can_have(name):
    with pytest.raises(ConfigError, match="cannot be read"):
        client_context(Ssl(ca_file=name))
