"""A client's properties: what they become, what is refused with its line, and that no secret shows.

That Kafka's own clients read them alike is in tests/integration/security/test_secured_clusters.py.
"""

import contextlib
import random
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests.support.command_config import load_security
from tidegate.config.changes import RestartRequired, changes
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline
from tidegate.config.load import from_arguments, load_sidecar, parse_sidecar
from tidegate.sidecar.net.admin.counters import Counters
from tidegate.sidecar.reloading import Reloader

SSL = "security.protocol=SSL\n"
SASL = "security.protocol=SASL_SSL\nsasl.mechanism="
PLAIN = f"{SASL}PLAIN\nsasl.jaas.config=a.PlainLoginModule required \\\n  username='app' password='hunter2';\n"
OAUTH = f"{SASL}OAUTHBEARER\nsasl.jaas.config=a.OAuthBearerLoginModule required "
ENDPOINT = "sasl.oauthbearer.token.endpoint.url="
ENV = "config.providers=env\nconfig.providers.env.class=a.EnvVarConfigProvider\n"
SECRET = Inline("", "hunter2")


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PASSWORD", "hunter2")
    monkeypatch.setenv("BLANKS", " PLAIN\n")
    Path("secrets").write_text("kafka=hunter2\n")


def saved(text, encoding="utf-8"):
    Path("f").write_bytes(text.encode(encoding))
    return "f"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "cp1252"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_however_it_is_saved(encoding, line_end):
    sasl = load_security(saved(f"{PLAIN}# Zoë's\nacks=all\n".replace("\n", line_end), encoding)).sasl
    assert (sasl.mechanism, sasl.username, sasl.password_file) == ("PLAIN", "app", SECRET)


def test_mark_of_notepad_changes_neither_the_first_line_nor_the_encoding():
    text = f"ssl.truststore.location=ca.jks\n{PLAIN}".replace("hunter2", "Zoë")
    marked = load_security(saved(text, "utf-8-sig"))
    assert (marked.ssl.ca_file, marked.sasl.password_file) == (Path("ca.jks"), Inline("", "ZoÃ«"))
    assert marked == load_security(saved(text))


@pytest.mark.parametrize(
    ("text", "encoding", "fault"),
    [
        (PLAIN, "utf-16", "f: is UTF-16.*save the file as UTF-8"),
        (f"{SSL}ssl.truststore.location=Zoë.jks", "utf-8", "f:2: ssl.truststore.location: is read as ISO 8859-1"),
        (f"{SASL}PLAIN\nsasl.username=a\nsasl.password=Zoë", "cp1252", "f:4: sasl.password: .* as UTF-8"),
    ],
)
def test_file_in_another_encoding_than_its_client_reads_is_refused(text, encoding, fault):
    with pytest.raises(ConfigError, match=fault):
        load_security(saved(text, encoding))


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("client.id=a\nschema.registry.ssl.truststore.location=x\ngroup.protocol=consumer", {"protocol": "PLAINTEXT"}),
        (f"{PLAIN}security.protocol=plaintext", {"protocol": "PLAINTEXT", "mechanism": None}),
        (f"{SSL}ssl.ca.location=probe", {"ca_file": None, "verify_hostname": True}),
        (f"{SSL}ssl.truststore.location=Zo\\u00eb.jks", {"ca_file": Path("Zoë.jks")}),
        (f"{SSL}ssl.ca.location=Zoë.pem", {"ca_file": Path("Zoë.pem")}),
        (f"{SSL}ssl.crl.location=Zoë.pem", {"crl_file": Path("Zoë.pem")}),
        (f"{SSL}ssl.ca.location=probe\nssl.keystore.location=Zoë.p12", {"cert_file": Path("Zoë.p12")}),
        (f"{SSL}ssl.endpoint.identification.algorithm=", {"verify_hostname": False}),
        (f"{SSL}ssl.endpoint.identification.algorithm=HTTPS", {"verify_hostname": True}),
        (f"{SSL}ssl.enabled.protocols=TLSv1.3", {"min_version": "TLSv1.3"}),
        (
            f"{SSL}ssl.cipher.suites=TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, TLS_RSA_WITH_AES_128_CBC_SHA",
            {"cipher_suites": ("ECDHE-RSA-CHACHA20-POLY1305", "AES128-SHA")},
        ),
        (PLAIN.replace("hunter2", " hunter2 "), {"password_file": Inline("", " hunter2 ")}),
        (f"{SASL}${{env:BLANKS}}\nsasl.username=a\nsasl.password=b\n{ENV}", {"mechanism": "PLAIN"}),
        (ENV + PLAIN.replace("hunter2", "${env:PASSWORD}"), {"password_file": SECRET}),
        (ENV.replace("EnvVar", "File") + PLAIN.replace("hunter2", "${env:secrets:kafka}"), {"password_file": SECRET}),
        (PLAIN.replace("hunter2", "${env:PASSWORD}"), {"password_file": Inline("", "${env:PASSWORD}")}),
        (PLAIN.replace("PLAIN", "SCRAM-SHA-256").replace(";", " tokenauth=true;"), {"extensions": ("tokenauth=true",)}),
        (
            f"{OAUTH}extension_logicalCluster='lkc-1';\n{ENDPOINT}file:///run/token",
            {"token_file": Path("/run/token"), "extensions": ("logicalCluster=lkc-1",)},
        ),
        (
            f"{OAUTH}clientId='a:b' clientSecret='c+';\n{ENDPOINT}https://h/t\nsasl.oauthbearer.header.urlencode=true",
            {"client_id": "a%3Ab", "client_secret_file": Inline("", "c%2B")},
        ),
        (
            f"{OAUTH}oauth.client.id=a oauth.client.secret=hunter2 oauth.token.endpoint.uri='https://h/t' "
            "oauth.scope='b c' oauth.ssl.truststore.location=ca.pem oauth.ssl.truststore.type=PEM;",
            {"client_secret_file": SECRET, "scope": "b c", "token_endpoint_ca_file": Path("ca.pem")},
        ),
        (
            f"{OAUTH}awsProfileName=ops;\nsasl.login.callback.handler.class=a.IAMOAuthBearerLoginCallbackHandler",
            {"mechanism": "AWS_MSK_IAM", "aws_profile": "ops"},
        ),
    ],
)
def test_meaning(text, expected):
    security = load_security(saved(text))
    keys = dict(security) | dict(security.ssl) | dict(security.sasl)
    assert {key: keys[key] for key in expected} == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("security.protocol=TLS", "f:1: security.protocol: must be PLAINTEXT, SSL"),
        (
            "security.protocol='SSL'",
            "f:1: security.protocol: must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL; quotes",
        ),
        ("acks=1\nsecurty.protocol=SSL", "f:2: the sidecar does not read security.protocol"),
        ("export KAFKA_SECURITY_PROTOCOL=SSL", "f:1: the sidecar does not read security.protocol"),
        ("app.kafka.security.protocol=SSL", "f:1: the sidecar does not read security.protocol"),
        (
            "sasl.password=hunter2\nclient.security.protocol=SASL_SSL",
            "f:2: the sidecar does not read security.protocol",
        ),
        ("security.protocol=", "f:1: security.protocol is not set"),
        ('KafkaClient {\n a.PlainLoginModule required\n password="hunter2";\n};', "f:2: has a login module"),
        ("sasl.password=hunter2", "f:1: security.protocol is not set"),
        ("bootstrap.servers=h:hunter2", "f:1: bootstrap.servers: must have a port"),
        ("security.protocol=SASL_SSL", "f:1: security.protocol: needs sasl.mechanism; the default, GSSAPI,"),
        (f"{SASL}PLAIN", "f:2: sasl.mechanism: needs username and password"),
        (PLAIN.replace("PLAIN", "SCRAM"), "f:2: sasl.mechanism: must be PLAIN, SCRAM-SHA-256"),
        (f"{SASL}OAUTHBEARER.\n{ENDPOINT}https://h/t", "f:2: sasl.mechanism: must be PLAIN, SCRAM-SHA-256"),
        (PLAIN.replace(";", ""), "f:3: sasl.jaas.config: must be one"),
        (PLAIN.replace("\\", "\\ "), "f:3: sasl.jaas.config: must be one"),
        (PLAIN.replace("Plain", "Krb5"), "f:3: sasl.jaas.config: must have the login module"),
        (f"{PLAIN}sasl.login.class=a.Own", "f:5: sasl.login.class: names Java code"),
        (f"{PLAIN}sasl.login.callback.handler.class=a.Own", "f:5: sasl.login.callback.handler.class: must be"),
        (f"{SSL}ssl.trustore.location=x", "f:2: ssl.trustore.location: is a security setting"),
        (f"{SSL}ssl.keystore.type=PKCS11", "f:2: ssl.keystore.type: must be JKS or PKCS12 or PEM"),
        (f"{SSL}ssl.enabled.protocols=TLSv1.1", "f:2: ssl.enabled.protocols: must have TLSv1.2"),
        (f"{SSL}ssl.cipher.suites=TLS_AES_256_GCM_SHA384", "f:2: ssl.cipher.suites: cannot restrict TLS 1.3"),
        (f"{SSL}enable.ssl.certificate.verification=false", "f:2: enable.ssl.certificate.verification: must be true"),
        (f"{SSL}ssl.ca.location=a\nssl.ca.pem=b", "f:3: ssl.ca.pem: cannot be combined with ssl.ca.location"),
        (f"{SSL}ssl.key.pem=hunter2", "f:2: ssl.key.pem: needs"),
        (f"{SSL}ssl.key.password=\\uhunter2", "f:2: has `\\u` without"),
        (f"{OAUTH};", "f:2: sasl.mechanism: needs sasl.oauthbearer.token.endpoint.url"),
        (f"{OAUTH}clientId=a clientSecret=b;\n{ENDPOINT}https://a:hunter2@h/", f"f:4: {ENDPOINT[:-1]}: must be https"),
        (PLAIN.replace("app", "${env:NOT_SET}") + ENV, "f:3: sasl.jaas.config: the config provider has no value"),
    ],
)
def test_what_cannot_be_honoured_is_an_error_with_its_line(text, expected):
    with pytest.raises(ConfigError) as caught:
        load_security(saved(text))
    assert str(caught.value).startswith(expected)
    assert "hunter2" not in str(caught.value)


def test_a_damaged_file_is_an_error_or_still_secured():
    draw = random.Random(1)
    for _ in range(500):
        text = draw.choice([PLAIN, f"{OAUTH}clientId=a clientSecret=b;\n{ENDPOINT}https://h/t"])
        at = draw.randrange(len(text))
        text = text[:at] + draw.choice([*"\\\n\0'=:;[ é#", "\\ud800", ""]) + text[at + draw.randrange(3) :]
        with contextlib.suppress(ConfigError):
            assert load_security(saved(text)).protocol == "SASL_SSL", text


def test_a_secret_survives_a_reload_and_shows_nowhere():
    old = from_arguments(bootstrap="h", command_config=saved(PLAIN.replace("hunter2", "old")))
    outcome = changes(old, from_arguments(bootstrap="h", command_config=saved(PLAIN)))
    assert outcome.live == ("cluster.security.sasl.password_file",)
    assert outcome.config.cluster.security.sasl.password_file == SECRET
    shown = f"{outcome!r} {outcome.config.model_dump()} {outcome.config.model_dump(mode='json')}"
    assert "f:3: sasl.jaas.config password" in shown
    assert "hunter2" not in shown


def test_an_emptied_file_does_not_take_the_authority_away():
    old = from_arguments(bootstrap="h", command_config=saved(f"{SSL}ssl.ca.location=ca.pem"))
    with pytest.raises(RestartRequired, match="protocol"):
        changes(old, from_arguments(bootstrap="h", command_config=saved("")))


async def test_a_reload_of_only_the_properties_keeps_the_other_keys():
    saved(PLAIN)
    config = parse_sidecar("cluster: {command_config: f, bootstrap_servers: h, allowed_hosts: [b]}", "y")
    applied = []
    app = SimpleNamespace(config=config, reconfigure=lambda new, _: applied.append(new.cluster))
    saved(PLAIN.replace("app", "other"))
    await Reloader(app, None, Counters()).reload("a test")
    assert [(each.security.sasl.username, each.allowed_hosts) for each in applied] == [("other", ("b",))]


def test_blanks_in_a_dict_count_only_in_secrets():
    login = {"security.protocol": "SASL_SSL\n", "sasl.mechanism": " PLAIN", "sasl.username": "a", "sasl.password": "b "}
    assert load_cluster("h", security=login).security.sasl.password_file == Inline("", "b ")


def test_servers_of_the_file_are_the_default():
    file = saved(f"{PLAIN}bootstrap.servers=SASL_SSL://a:1, b,")
    for cluster, servers in (
        (load_cluster(None, file), "a:1 b:9092"),
        (load_cluster(["c:2", " [::1] "], file), "c:2 [::1]:9092"),
        (from_arguments(command_config=file).cluster, "a:1 b:9092"),
        (parse_sidecar("cluster: {command_config: f}", "y").cluster, "a:1 b:9092"),
        (parse_sidecar("cluster: {command_config: f, bootstrap_servers: c}", "y").cluster, "c:9092"),
    ):
        assert (" ".join(map(str, cluster.bootstrap_servers)), cluster.security.sasl.username) == (servers, "app")
    with pytest.raises(ConfigError, match="f: has no bootstrap"):
        load_cluster(None, saved(PLAIN))


def test_properties_in_the_wrong_place():
    with pytest.raises(ConfigError, match="name it with --command-config"):
        load_sidecar(saved(PLAIN))
    with pytest.raises(ConfigError, match="command_config: cannot be combined"):
        parse_sidecar("cluster: {command_config: f, security: {protocol: SSL}}", "y")
    with pytest.raises(ConfigError, match="must have a client's properties"):
        load_sidecar(saved("cluster: {command_config: f}"))


def test_a_certificate_is_lent_only_on_request():
    file = saved(f"{SSL}bootstrap.servers=h\nssl.keystore.location=user.p12")
    with pytest.raises(ConfigError, match=r"add `--identity sidecar`.*every local process") as raised:
        from_arguments(command_config=file)
    assert [fault.name for fault in raised.value.faults] == [str(file)]
    with pytest.raises(ConfigError, match="--identity: must be sidecar"):
        from_arguments(command_config=file, identity="client")
    assert from_arguments(command_config=file, identity="sidecar").listeners[0].identity == "sidecar"


@pytest.mark.parametrize("service", ["b-1.a.c2.kafka", "boot-a.c1.kafka-serverless"])
def test_the_region_of_msk_is_in_the_brokers_name(service):
    cluster = load_cluster(f"{service}.eu-west-3.amazonaws.com:9098", saved(f"{SASL}AWS_MSK_IAM"))
    assert cluster.security.sasl.aws_region == "eu-west-3"


@pytest.mark.parametrize("prefix", ["kafkastore.", "client."])
def test_prefix_of_login_is_named(prefix):
    lines = PLAIN.replace("\\\n", "").splitlines(keepends=True)
    prefixed = "".join(prefix + line for line in lines)
    with pytest.raises(ConfigError, match=f"^f:1: .* copy all login and TLS keys that have the prefix `{prefix}`"):
        load_security(saved(prefixed))
    assert load_security(saved(prefixed + "".join(lines))).sasl.username == "app"


@pytest.mark.parametrize("encoding", ["utf-8", "cp1252"])
@pytest.mark.parametrize(
    "module",
    [
        "a.PlainLoginModule~required username='app' password='hunter2';",
        "a.PlainLoginModule~ required username='app' password='hunter2';",
        "a.PlainLoginModule required~username='app' password='hunter2';",
        "a.PlainLoginModule required username='app'~password='hunter2';",
        "a.PlainLoginModule required \\\n~~username='app' password='hunter2';",
        "a.PlainLoginModule required \\~\n username='app' password='hunter2';",
        "a.PlainLoginModule required username='app' password='hunter2';~",
        "a.PlainLoginModule required username='app~' password='hunter2';",
    ],
)
def test_no_break_space_is_named(module, encoding):
    with pytest.raises(ConfigError, match=r"f:3: sasl\.jaas\.config.* has a no-break space") as caught:
        load_security(saved(f"{SASL}PLAIN\nsasl.jaas.config={module}".replace("~", "\xa0"), encoding))
    assert "hunter2" not in str(caught.value)


def test_no_break_space_in_password_is_kept():
    text = PLAIN.replace("hunter2", "a\xa0b")
    assert load_security(saved(text, "cp1252")).sasl.password_file == Inline("", "a\xa0b")


@pytest.mark.parametrize("username", ["'a\xa0b'", "voilà"])
def test_no_break_space_is_not_blamed_for_a_missing_semicolon(username):
    with pytest.raises(ConfigError, match="must be one `MODULE required"):
        load_security(saved(PLAIN.replace("'app'", username).replace(";", "")))
