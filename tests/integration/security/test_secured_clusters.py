"""The starts of docs/security.md, and harder files, on a real Kafka with each kind of login.

Kafka is the judge: a file must log in with its own client, Java's or librdkafka, and with Tidegate.
"""

import base64
import json
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest
from click.testing import CliRunner
from confluent_kafka import admin as rdkafka

import tidegate
from tests.integration.secured_clients import JAVA, cluster_id_by
from tests.support.aws import Sts, use_made_up_credentials
from tests.support.certificates import encrypted
from tests.support.issuer import Issuer
from tests.support.kafka import KafkaCluster
from tests.support.programs import program
from tests.support.recipes import ROOT, blocks, commands, run_in_shell
from tests.support.sidecar import SidecarProcess
from tests.support.sidecar_admin import SidecarAdmin
from tests.support.waiting import PATIENCE_S
from tidegate.cli.group import tidegate as group
from tidegate.codec.api_keys import ApiKey
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import client_context
from tidegate.sidecar.connections import Connector
from tidegate.sidecar.net.brokers.broker_connection import NO_TOPICS
from tidegate.sidecar.net.brokers.broker_unavailable import BrokerUnavailable
from tidegate.sidecar.net.credentials.sasl import Credentials

pytestmark = pytest.mark.kafka

PAGE = ROOT / "docs/security.md"
NAMES = ("api-key", "oauth", "iam", "scram", "jks", "librdkafka")
STARTS = dict(zip(NAMES, blocks("properties", PAGE, "Examples"), strict=True))
PKCS12 = """security.protocol=SSL
ssl.truststore.type=PEM
ssl.truststore.location=ca.crt
ssl.keystore.type=PKCS12
ssl.keystore.location=user.p12
ssl.keystore.password=${dir:.:user.password}
config.providers=dir
config.providers.dir.class=org.apache.kafka.common.config.provider.DirectoryConfigProvider
"""
SECURITY = "org.apache.kafka.common.security"
SCRAM_MODULE = f"{SECURITY}.scram.ScramLoginModule required"
SCRAM = "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\n"
PASSWORDS = {
    "alice": "alice-secret",
    "a=b,c": "q\"'\\ ;#=\t\u00bd\u20acA",
    "latin": "\u00c3\u00a4",
    "raw": "a\\n\u00e4\\",
}
"""SASLprep would change the fraction, and refuse the tab; Kafka does not use it."""
OF_JAVA = {
    "escapes": SCRAM + f"sasl.jaas.config : {SCRAM_MODULE} /* who */ username = 'a=b,c' \\\r\n"
    r"""   password="q\\"'\\\\ ;#=\\t\u00bd\u20ac\\101" ; // end""",
    "utf-8 as latin-1": SCRAM + f'sasl.jaas.config={SCRAM_MODULE} username=latin password="\u00e4";',
    "blanks": "! note\r\n security.protocol sasl_ssl \r\nsasl.mechanism=PLAIN\r\nsasl.mechanism = SCRAM-SHA-512\t\r\n"
    f"sasl.jaas.config={SCRAM_MODULE} username=alice password=alice-secret;\r\nacks=all",
    "inline": "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.certificates=<ca.crt>\n"
    "ssl.keystore.type=PEM\nssl.keystore.certificate.chain=<user.crt>\nssl.keystore.key=<user.key>",
    "pkcs12 trust store": STARTS["jks"].replace("truststore.jks", "truststore.p12"),
    "trust store without password": STARTS["jks"].replace("ssl.truststore.password=store-secret", ""),
    "cipher suites": STARTS["jks"] + "ssl.enabled.protocols=TLSv1.2,TLSv1.1\nssl.endpoint.identification.algorithm=\n"
    "ssl.cipher.suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384",
    "pkcs12 key store": PKCS12,
    "store with authorities": PKCS12.replace("user.p12", "crowded.p12"),
    "allowed paths": PKCS12.replace("dir:.:", "dir:<folder>:") + "config.providers.dir.param.allowed.paths=<folder>",
    "oauth of 4.1": STARTS["oauth"].partition("\\")[0] + ";\nsasl.oauthbearer.client.credentials.client.id=alice\n"
    "sasl.oauthbearer.client.credentials.client.secret=alice-secret",
}
OF_LIBRDKAFKA = {
    "backslashes": SCRAM + f"sasl.password={PASSWORDS['raw']}\nsasl.username=raw\nssl.ca.location=ca.crt",
    "encrypted key": "security.protocol=ssl\nssl.ca.location=ca.crt\nssl.certificate.location=user.crt\n"
    "ssl.key.location=user.locked\nssl.key.password=key-secret",
    "oidc": "security.protocol=SASL_SSL\nssl.ca.location=ca.crt\nsasl.mechanisms=OAUTHBEARER\n"
    "sasl.oauthbearer.method=oidc\nsasl.oauthbearer.client.id=alice\nsasl.oauthbearer.client.secret=alice-secret\n"
    "sasl.oauthbearer.token.endpoint.url=https://login.example/token\nsasl.oauthbearer.extensions=a=1,b=2",
}
OF_LIBRDKAFKA["no scheme"] = OF_LIBRDKAFKA["oidc"].replace("https://login.example/token", "<issuer>")
PROVISION = """import os, uuid
from confluent_kafka.admin import AdminClient, NewTopic
admin, name = AdminClient({"bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"]}), uuid.uuid4().hex
admin.create_topics([NewTopic(name, 1)])[name].result()
print("provisioned:", name in admin.list_topics(timeout=60).topics)
"""


@pytest.fixture(scope="module")
def issuer():
    with Issuer() as running:
        yield running


@pytest.fixture(scope="module")
def secured(issuer, tmp_path_factory):
    """The listener SASL is for IAM. The working directory has the stores, and the system trusts the cluster's CA."""
    oauth, iam = "listener.name.sasltls.oauthbearer.sasl", "listener.name.sasl.oauthbearer.sasl"
    broker = {
        "listener.security.protocol.map": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,"
        "SASL:SASL_SSL,TLS:SSL,SASLTLS:SASL_SSL",
        "listener.name.tls.ssl.client.auth": "required",
        "listener.name.sasl.sasl.enabled.mechanisms": "OAUTHBEARER",
        f"{iam}.jaas.config": f"{SECURITY}.oauthbearer.OAuthBearerLoginModule required;",
        f"{iam}.server.callback.handler.class": "IamValidator",
        "listener.name.sasltls.sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-512,OAUTHBEARER",
        "listener.name.sasltls.scram-sha-512.sasl.jaas.config": f"{SCRAM_MODULE};",
        f"{oauth}.server.callback.handler.class": f"{SECURITY}.oauthbearer.OAuthBearerValidatorCallbackHandler",
        "sasl.oauthbearer.jwks.endpoint.url": issuer.url,
        "sasl.oauthbearer.expected.audience": "kafka",
        "sasl.oauthbearer.expected.issuer": "issuer",
        "sasl.oauthbearer.clock.skew.seconds": 0,
        "connections.max.reauth.ms": 3_600_000,
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("JAVA_TOOL_OPTIONS", f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.url}")
        with KafkaCluster(
            controllers=1, brokers=1, node_overrides={1: broker}, plugin=JAVA / "IamValidator.java"
        ) as kafka:
            patch.chdir(tmp_path_factory.mktemp("stores"))
            patch.setenv("SSL_CERT_FILE", str(kafka.authority.ca_file))
            patch.setenv("no_proxy", "*")
            use_made_up_credentials(patch)
            write_stores(kafka.authority)
            add_users(kafka)
            yield kafka


def write_stores(authority):
    user = authority.sign("tidegate")
    for name, file in {"ca.crt": authority.ca_file, "user.crt": user.cert_file, "user.key": user.key_file}.items():
        Path(name).write_bytes(file.read_bytes())
    encrypted(Path("user.key"), "key-secret")
    Path("user.password").write_text("store-secret")
    others = [authority.sign(f"other{number}").cert_file for number in range(11)]
    Path("others.crt").write_text("".join(file.read_text() for file in (*others, authority.ca_file)))
    trust = "keytool -importcert -noprompt -file ca.crt -storepass store-secret"
    for line in (
        "openssl pkcs12 -export -in user.crt -inkey user.key -name user -out user.p12 -passout file:user.password",
        "openssl pkcs12 -export -in user.crt -inkey user.key -certfile others.crt -name user -out crowded.p12 "
        "-passout file:user.password",
        f"{trust} -storetype JKS -keystore truststore.jks",
        f"{trust} -storetype PKCS12 -keystore truststore.p12",
        "keytool -importkeystore -srckeystore user.p12 -srcstorepass store-secret -srcalias user "
        "-destkeystore keystore.jks -deststoretype JKS -deststorepass store-secret -destkeypass key-secret",
    ):
        name, *arguments = line.split()
        subprocess.run([program(name, "OpenSSL and a JDK"), *arguments], check=True, capture_output=True)


def add_users(kafka):
    """With a salt of 8 bytes, which Kafka accepts and some libraries of SCRAM do not."""
    admin = rdkafka.AdminClient({"bootstrap.servers": kafka.bootstrap})
    info = rdkafka.ScramCredentialInfo(rdkafka.ScramMechanism.SCRAM_SHA_512, 4096)
    users = [
        rdkafka.UserScramCredentialUpsertion(name, info, PASSWORDS[name].encode(), b"8 bytes.") for name in PASSWORDS
    ]
    for done in admin.alter_user_scram_credentials(users).values():
        done.result()
    kafka.wait_caught_up(effective=True)


@pytest.fixture(scope="module")
def java(secured):
    with secured.start_java(JAVA / "LogsIn.java", "truststore.jks") as process:
        yield process


@pytest.fixture
def write(secured, issuer):
    """Writes client.properties, with addresses on loopback and `<FILE>` inline."""

    def write(text):
        servers = secured.sasl_tls_bootstrap if "sasl" in text else secured.tls_bootstrap
        text = re.sub(r"bootstrap\.servers=.*", "", text).replace("https://login.example/token", issuer.url)
        text = text.replace("<folder>", str(Path.cwd())).replace("<issuer>", f"127.0.0.1:{issuer.server_port}")
        text = re.sub(r"<(.*)>", lambda name: Path(name[1]).read_text().strip().replace("\n", " \\\n  "), text)
        file = Path("client.properties")
        file.write_bytes(f"bootstrap.servers={secured.sasl_bootstrap if 'IAM' in text else servers}\n{text}\n".encode())
        return file

    return write


def as_options(file):
    return dict(line.split("=", 1) for line in file.read_text().splitlines() if line)


@pytest.mark.parametrize("name", STARTS)
def test_start_of_the_page(name, secured, write, tmp_path):
    write(STARTS[name])
    script = Path("provision-topics.sh")
    script.write_text(f"#!/usr/bin/env {Path(sys.executable).name}\n{PROVISION}")
    script.chmod(0o755)
    assert "provisioned: True" in run_in_shell(commands(PAGE)[0], secured, tmp_path)


def test_other_commands_of_the_page(secured, write, tmp_path):
    write(PKCS12)
    lines = [line for line in commands(PAGE)[1:] if line.startswith("tidegate ")]
    output = run_in_shell("\n".join(lines), secured, tmp_path)
    assert secured.tls_bootstrap in output
    assert "client.properties: valid client configuration" in output


@pytest.mark.parametrize("name", [name for name in STARTS | OF_JAVA if name not in ("iam", "librdkafka")])
def test_file_of_java(name, secured, write, java):
    file = write((STARTS | OF_JAVA)[name])
    assert cluster_id_by(java, file) == secured.cluster_id
    assert list(tidegate.wait(command_config=file).brokers) == [1]


@pytest.mark.parametrize("name", ["librdkafka", *OF_LIBRDKAFKA])
def test_file_of_librdkafka(name, secured, write):
    file = write((STARTS | OF_LIBRDKAFKA)[name])
    assert rdkafka.AdminClient(as_options(file)).list_topics(timeout=PATIENCE_S).cluster_id == secured.cluster_id
    assert list(tidegate.wait(command_config=file).brokers) == [1]
    assert list(tidegate.wait(security=as_options(file)).brokers) == [1]


@pytest.mark.parametrize("fault", [503, 429, "close"])
def test_a_passing_fault_of_the_issuer(fault, secured, issuer, write, java):
    file = write(STARTS["oauth"].replace("'kafka'", "'read%20write'"))
    issuer.bodies.clear()
    issuer.faults.append(fault)
    assert cluster_id_by(java, file) == secured.cluster_id
    for arguments in (["wait"], ["lag"]):
        issuer.faults.append(fault)
        result = CliRunner().invoke(group, [*arguments, "--command-config", str(file)])
        assert (result.exit_code, issuer.faults) == (0, []), result.output
    issuer.faults.append(fault)
    run = [sys.executable, "-m", "tidegate", "run", "--command-config", file, "--", "true"]
    assert (subprocess.run(run, check=False, timeout=PATIENCE_S).returncode, issuer.faults) == (0, [])
    assert set(issuer.bodies) == {"grant_type=client_credentials&scope=read%20write"}


def test_file_of_strimzis_handler(secured, write):
    strimzi = (
        "security.protocol=SASL_SSL\nsasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class="
        "io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n"
        f'sasl.jaas.config={SECURITY}.oauthbearer.OAuthBearerLoginModule required oauth.client.id="alice" '
        'oauth.client.secret="alice-secret" oauth.token.endpoint.uri="https://login.example/token" '
        'oauth.audience="kafka" oauth.http.retries="3" oauth.http.retry.pause.millis="500";'
    )
    assert list(tidegate.wait(command_config=write(strimzi)).brokers) == [1]


def test_a_role_of_iam(secured, write, monkeypatch):
    options = 'awsRoleArn="arn:aws:iam::123456789012:role/a" awsRoleExternalId="made-up" awsAddDefaultProviders="false"'
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "only the role has the right one")
    with Sts(monkeypatch):
        file = write(STARTS["iam"].replace("required;", f"required {options};"))
        assert list(tidegate.wait(command_config=file).brokers) == [1]


async def test_a_connection_outlives_its_principal(secured, issuer, tmp_path, monkeypatch):
    monkeypatch.setattr(issuer, "subjects", iter(["first", "second", "third"]))
    (file := tmp_path / "token").write_text(issuer.token())
    security = {"protocol": "SASL_SSL", "sasl": {"mechanism": "OAUTHBEARER", "token_file": file}}
    cluster = load_cluster(secured.sasl_tls_bootstrap, security=security)
    connection = await Connector(cluster.security).connect(cluster.bootstrap_servers[0])
    file.write_text(issuer.token())
    await connection.log_in_again()
    assert (await connection.call(ApiKey.METADATA, 12, NO_TOPICS))["cluster_id"] == secured.cluster_id
    with pytest.raises(BrokerUnavailable, match="Cannot change principals"):
        await connection.log_in(Credentials(mechanism="OAUTHBEARER", token=issuer.token()), 60_000)


def test_factory_lends_a_certificate_only_on_request(secured, write):
    file = write(STARTS["jks"])
    with pytest.raises(ValueError, match="identity: must be sidecar"):
        tidegate.Factory(tidegate.ConsistencyContextStore(), command_config=file)
    with tidegate.Factory(tidegate.ConsistencyContextStore(), command_config=file, identity="sidecar") as factory:
        assert factory.admin().list_topics(timeout=PATIENCE_S).cluster_id == secured.cluster_id


def test_factory_takes_the_options_of_a_client(secured, write):
    options = as_options(write(STARTS["librdkafka"])) | {"error_cb": lambda _: None, "linger.ms": 5}
    login = {key: value for key, value in options.items() if key.startswith("sasl.")}
    with tidegate.Factory(tidegate.ConsistencyContextStore(), security=options) as factory:
        admin = factory.admin(login | {"security.protocol": "SASL_PLAINTEXT"})
        assert admin.list_topics(timeout=PATIENCE_S).cluster_id == secured.cluster_id


async def test_a_delegation_token(secured, write):
    cluster = load_cluster(None, write(STARTS["scram"]))
    connection = await Connector(cluster.security).connect(cluster.bootstrap_servers[0])
    token = await connection.call(ApiKey.CREATE_DELEGATION_TOKEN, 2, {"renewers": [], "max_lifetime_ms": -1})
    connection.close()
    await tidegate.wait_async(secured.bootstrap, effective=True)
    options = f'username="{token["token_id"]}" password="{base64.b64encode(token["hmac"]).decode()}" tokenauth="true"'
    file = write(f"{SCRAM}sasl.jaas.config={SCRAM_MODULE} {options};")
    assert list((await tidegate.wait_async(command_config=file)).brokers) == [1]


def test_tokens_from_a_command(secured, issuer):
    for sasl in (
        {"mechanism": "OAUTHBEARER", "token_command": ["echo", json.dumps({"accessToken": issuer.token()})]},
        {"mechanism": "PLAIN", "username": "alice", "token_command": ["echo", "alice-secret"]},
    ):
        caught_up = tidegate.wait(secured.sasl_tls_bootstrap, security={"protocol": "SASL_SSL", "sasl": sasl})
        assert list(caught_up.brokers) == [1]


def test_the_broker_refuses_wrong_signatures(write, issuer, monkeypatch):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "another")
    with Issuer() as other:
        monkeypatch.setattr(issuer, "response", (200, {"access_token": other.token()}))
    for name, reason in (("iam", "invalid_signature"), ("oauth", "invalid_token")):
        result = CliRunner().invoke(group, ["lag", "--command-config", str(write(STARTS[name]))])
        assert (result.exit_code, reason in result.stderr) == (3, True), result.output


@pytest.mark.parametrize("store", ["truststore.jks", "truststore.p12", "keystore.jks", "user.p12"])
def test_a_wrong_password_or_a_cut_store_is_named(secured, store, tmp_path):
    file, password = ("ca_file", "ca_password_file") if "trust" in store else ("cert_file", "key_password_file")
    with pytest.raises(ConfigError, match=f"{store}: cannot be opened with the password in ca.crt"):
        client_context(Ssl(**{file: store, password: "ca.crt"}))
    content, cut = Path(store).read_bytes(), tmp_path / "cut"
    for size in range(0, len(content) - 20, 37):
        cut.write_bytes(content[:size])
        with pytest.raises(ConfigError, match=str(cut)):
            client_context(Ssl(**{file: cut}))


def test_a_client_outlives_tokens_and_an_outage_of_the_issuer(secured, issuer, write, monkeypatch):
    monkeypatch.setattr(issuer, "lifetime_s", 12)
    settings = {"cluster": {"command_config": str(write(STARTS["oauth"] + "sasl.login.retry.backoff.max.ms=100"))}}
    with SidecarProcess(secured.sasl_tls_bootstrap, settings=settings, listener={"identity": "sidecar"}) as sidecar:
        first_expired_s = time.monotonic() + issuer.lifetime_s
        options = {"bootstrap.servers": str(sidecar.bootstrap)}
        early = rdkafka.AdminClient(options)
        monkeypatch.setattr(issuer, "response", (503, {}))
        sidecar.wait_for_line("the OAuth token cannot be renewed.*HTTP 503")
        issuer.response = None
        sidecar.wait_for_line("a new OAuth token has been fetched")

        def reads_after_the_first_token():
            is_after = time.monotonic() > first_expired_s
            return bool(early.list_topics(timeout=PATIENCE_S).brokers) and is_after

        secured.wait_until(reads_after_the_first_token, "the client cannot read")
        assert rdkafka.AdminClient(options).list_topics(timeout=PATIENCE_S).brokers
        shown = json.dumps(SidecarAdmin(sidecar.admin).get("/config")) + "\n".join(sidecar.log)
    assert "sasl.jaas.config clientSecret" in shown
    assert not re.search("alice-secret|eyJ", shown)
