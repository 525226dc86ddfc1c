"""What Kafka's tools take from `-D` options: the JAAS file, the trust store, and settings that are only warned of."""

import re
from pathlib import Path

import pytest
from click.testing import CliRunner
from cryptography import x509
from cryptography.hazmat.primitives.serialization import BestAvailableEncryption, pkcs12

import tidegate
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.sidecar_app import serving
from tests.support.waiting import until
from tidegate.cli.group import tidegate as command
from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

OPTION = "-Djava.security.auth.login.config="
SASL = "security.protocol=SASL_SSL\nsasl.mechanism="
PLAIN = f"{SASL}PLAIN\n"
OAUTH = f"{SASL}OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://issuer.test\n"
SECRET = Inline("", "hunter2")
LOGIN = """KafkaClient {
  org.apache.kafka.common.security.plain.PlainLoginModule required
  username="app"
  password="hunter2";
};
"""
OF_ALL = """/* Brokers and tools share this file. */
KafkaServer { a.PlainLoginModule required username="broker" password="${unset}" user_app="};"; };
KafkaClient {
  a.Krb5LoginModule required useKeyTab=true keyTab="${user.home}${/}app.keytab" principal="app@A" serviceName=bus;
  a.ScramLoginModule required username=app // not "admin";
    password="hunter2";
  a.OAuthBearerLoginModule required clientId="app" clientSecret="hunter2";
  a.IAMLoginModule required awsProfileName="orders";
};
Client { a.DigestLoginModule required username="zookeeper"; };
"""


@pytest.fixture(autouse=True)
def environment(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", "/home/app")
    monkeypatch.setenv("KAFKA_OPTS", f"-Xmx1g {OPTION}login.conf")


def read(properties=PLAIN, jaas=LOGIN, encoding="utf-8"):
    Path("client.properties").write_text(properties)
    Path("login.conf").write_text(jaas, encoding)
    return load_cluster("127.0.0.1:9", "client.properties").security


@pytest.mark.parametrize(
    ("properties", "expected"),
    [
        (PLAIN, {"username": "app", "password_file": SECRET}),
        (f"{SASL}SCRAM-SHA-512", {"username": "app", "password_file": SECRET}),
        (OAUTH, {"client_id": "app", "client_secret_file": SECRET}),
        (f"{SASL}AWS_MSK_IAM", {"aws_profile": "orders"}),
        (f"{SASL}GSSAPI", {"kerberos_keytab_file": Path("/home/app/app.keytab"), "kerberos_service_name": "bus"}),
        ("security.protocol=SASL_SSL", {"mechanism": "GSSAPI", "kerberos_principal": "app@A"}),
    ],
)
def test_each_mechanism(properties, expected, caplog):
    assert dict(read(properties, OF_ALL).sasl).items() >= expected.items()
    assert caplog.messages == []


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("line_end", ["\n", "\r\n", "\r"])
def test_file_as_editors_save_it(encoding, line_end):
    text = f"// Zoë's login\n{LOGIN}".replace("hunter2", r"größe\"//\\").replace("\n", line_end)
    assert read(PLAIN, text, encoding).sasl.password_file == Inline("", 'größe"//\\')


@pytest.mark.parametrize("encoding", ["utf-16", "cp1252"])
def test_password_that_is_not_utf_8_is_refused(encoding):
    with pytest.raises(ConfigError, match=r"login\.conf.* as UTF-8"):
        read(PLAIN, LOGIN.replace("hunter2", "größe"), encoding)


@pytest.mark.parametrize("name", ["=login.conf", '"login.conf"', "file:login.conf", "file://${user.dir}/%6Cogin.conf"])
def test_ways_to_name_the_file(name, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", OPTION + name)
    assert read().sasl.username == "app"


def test_last_option_wins(monkeypatch):
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", f"{OPTION}first.conf -Dwho=ann")
    monkeypatch.setenv("KAFKA_OPTS", f"{OPTION}second.conf {OPTION}login.conf")
    assert read(PLAIN, LOGIN.replace('"app"', '"${who}"')).sasl.username == "ann"


@pytest.mark.parametrize("name", ["HEAP", "JVM_PERFORMANCE", "GC_LOG", "JMX", "LOG4J"])
def test_variables_of_kafkas_script(name, monkeypatch):
    monkeypatch.setenv(f"KAFKA_{name}_OPTS", f"-Xmx512M {OPTION}login.conf -Dwho=ann -Dwhere=first")
    monkeypatch.setenv("KAFKA_OPTS", "-Dwhere=last")
    assert read(PLAIN, LOGIN.replace('"app"', '"${who}-${where}"')).sasl.username == "ann-last"


def test_debug_options_need_kafka_debug(monkeypatch):
    monkeypatch.setenv("JAVA_TOOL_OPTIONS", "-Dwho=app")
    monkeypatch.setenv("JAVA_DEBUG_OPTS", "-Dwho=ann")
    jaas = LOGIN.replace('"app"', '"${who}"')
    assert read(PLAIN, jaas).sasl.username == "app"
    monkeypatch.setenv("KAFKA_DEBUG", "y")
    assert read(PLAIN, jaas).sasl.username == "ann"


@pytest.mark.parametrize("variable", ["JAVA_TOOL_OPTIONS", "JAVA_OPTS", "KAFKA_OPTS"])
def test_jaas_file_of_jmx_hides_no_login(variable, monkeypatch):
    Path("jmx.conf").write_text("Jmx { a.LdapLoginModule required; };")
    monkeypatch.delenv("KAFKA_OPTS")
    monkeypatch.setenv(variable, f"{OPTION}login.conf")
    monkeypatch.setenv("KAFKA_JMX_OPTS", f"{OPTION}jmx.conf")
    assert read().sasl.username == "app"


@pytest.mark.parametrize(
    ("usual", "written", "password"),
    [
        ('"app"', '"app', "hunter2"),
        ("username", "useTicketCache=false username", "hunter2"),
        ("username", 'unsecuredLoginStringClaim_sub="a" awsRoleAccessKeyId=a username', "hunter2"),
        ("required", '"required"', "hunter2"),
        ("  username", "/ the old user\n username", "hunter2"),
        ("};", "}; /* not closed", "hunter2"),
        ("hunter2", "hunter\\\n2", "hunter\n2"),
        ("hunter2", "${{a${b}}}2", "${{a${b}}}2"),
        ("hunter2", "${path.separator}${java.io.tmpdir}", ":/tmp"),
        # Java refuses these.
        ('"hunter2"', "12345", "12345"),
        ('"hunter2"', "'hunter2'", "hunter2"),
        ("};", "}", "hunter2"),
    ],
)
def test_unusual_jaas_file(usual, written, password):
    sasl = read(PLAIN, LOGIN.replace(usual, written)).sasl
    assert (sasl.username, sasl.password_file) == ("app", Inline("", password))


def test_kafka_opts_is_advised_only_where_read(monkeypatch):
    monkeypatch.delenv("KAFKA_OPTS")
    with pytest.raises(ConfigError, match="KAFKA_OPTS"):
        read()
    with pytest.raises(ConfigError, match=r"or sasl\.username and sasl\.password$"):
        load_cluster("127.0.0.1:9", security={"security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN"})
    with pytest.raises(ConfigError, match=r"or sasl\.username and sasl\.password$"):
        read(f"{PLAIN}sasl.username=app")


@pytest.mark.parametrize(
    "login",
    ["sasl.jaas.config=a.PlainLoginModule required username=own password=a;", "sasl.username=own\nsasl.password=a"],
)
@pytest.mark.parametrize("jaas", [LOGIN, "broken"], ids=["valid", "broken"])
def test_login_in_properties_wins(login, jaas):
    assert read(PLAIN + login, jaas).sasl.username == "own"


def test_iam_needs_no_entry(caplog):
    assert read(f"{SASL}AWS_MSK_IAM", LOGIN.replace("Client", "Server")).sasl.mechanism == "AWS_MSK_IAM"
    assert "is ignored: login.conf: has no entry KafkaClient" in caplog.text


@pytest.mark.parametrize(
    ("right", "wrong", "fault"),
    [
        ("Client", "Server", "login.conf: has no entry KafkaClient"),
        ('2";', '2"', 'login.conf:5: expected NAME="VALUE", or `;` after the last option (the JAAS file of -Djava'),
        ('"app"', '"app";', "login.conf:4: expected `required`"),
        ('2"', "2", "login.conf:4: expected a value in straight quotes"),
        ("};", "", "expected a login module, or `};`"),
        ("Kafka", "# hunter2\nKafka", "a comment begins with `//`"),
        ("};", "};KafkaClient {};", "login.conf:5: has a second entry"),
        ("hunter2", "${hunter2}", "login.conf:4: KafkaClient password: has a `${NAME}` that is no system property"),
        ("username", "usrname", "login.conf:3: KafkaClient usrname: is a security setting that is not supported"),
        ("PlainLogin", "OwnLogin", "login.conf:2: KafkaClient must have the login module PlainLoginModule"),
    ],
)
def test_fault_names_file_and_line(right, wrong, fault):
    with pytest.raises(ConfigError, match=re.escape(fault)) as caught:
        read(PLAIN, LOGIN.replace(right, wrong))
    assert "hunter2" not in str(caught.value)


def test_default_trust_store(monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=a.jks -Djavax.net.ssl.trustStorePassword=hunter2", " ")
    assert read().ssl.ca_file is None, "Java ignores a store that is missing"
    Path("a.jks").touch()
    found = read(OAUTH, OF_ALL)
    assert found.ssl.ca_file == found.sasl.token_endpoint_ca_file == Path("a.jks")
    assert found.ssl.ca_password_file == found.sasl.token_endpoint_ca_password_file == SECRET
    own = read(f"{PLAIN}ssl.truststore.location=own.jks").ssl
    assert (own.ca_file, own.ca_password_file) == (Path("own.jks"), None)
    assert read(f"{PLAIN}sasl.username=a\nsasl.password=a").ssl.ca_file is None
    assert load_cluster("127.0.0.1:9", security={"security.protocol": "SSL"}).security.ssl.ca_file is None


async def wait_with_store(folder, monkeypatch, store, system, **options):
    """Connects to a broker whose CA is named `brokers`. The arguments say what Java's store and the system trust."""
    brokers = Authority(folder, "brokers")
    stores = {"brokers": brokers.ca_file, "other": Authority(folder, "other").ca_file}
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={stores.get(store, store)}")
    monkeypatch.setenv("SSL_CERT_FILE", str(stores[system]))
    (folder / "client.properties").write_text("security.protocol=SSL")
    async with FakeCluster(tls=server_context(Ssl(cert_file=brokers.sign("broker").both_file), "none")) as cluster:
        return await tidegate.wait_async(
            str(cluster.brokers[1].address), command_config="client.properties", effective=False, **options
        )


async def test_store_is_trusted(tmp_path, monkeypatch, caplog):
    assert (await wait_with_store(tmp_path, monkeypatch, "brokers", system="other")).brokers == (1,)
    assert "trustStore" not in caplog.text


@pytest.mark.ci
async def test_store_replaces_the_trust_of_the_system(tmp_path, monkeypatch):
    with pytest.raises(ConnectionError, match=r"add its CA to the store in -Djavax\.net\.ssl\.trustStore"):
        await wait_with_store(tmp_path, monkeypatch, "other", system="brokers", timeout_s=2)


async def test_missing_store_means_the_system_with_a_warning(tmp_path, monkeypatch, caplog):
    assert (await wait_with_store(tmp_path, monkeypatch, "missing.jks", system="brokers")).brokers == (1,)
    assert "KAFKA_OPTS: -Djavax.net.ssl.trustStore: names no file that exists, so the system's CAs" in caplog.text


def test_store_does_not_count_as_a_configured_ca(tmp_path, monkeypatch):
    ca_file = Authority(tmp_path).ca_file
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={ca_file}")
    files = read("security.protocol=SSL").ssl
    assert not Ssl.model_validate(files.model_dump()).has_configured_ca, "a reload dumps and validates the settings"
    assert read(f"security.protocol=SSL\nssl.truststore.location={ca_file}").ssl.has_configured_ca


ISSUER = """security.protocol=SASL_PLAINTEXT
sasl.mechanism=OAUTHBEARER
sasl.jaas.config=a.OAuthBearerLoginModule required clientId="app" clientSecret="hunter2";
sasl.oauthbearer.token.endpoint.url="""


@pytest.mark.parametrize("store", ["login.conf", "."])
@pytest.mark.parametrize(
    ("properties", "exit_code"),
    [
        ("security.protocol=SSL", 2),
        (f"{ISSUER}https://localhost:1", 2),
        (f"{ISSUER}http://localhost:1", 0),
        ("security.protocol=PLAINTEXT", 0),
        ("security.protocol=SSL\nssl.truststore.location={ca_file}", 0),
    ],
)
def test_unreadable_store_is_refused_only_where_tls_uses_it(properties, exit_code, store, tmp_path, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", f"-Djavax.net.ssl.trustStore={store}")
    result = check_files(properties.format(ca_file=Authority(tmp_path).ca_file))
    assert result.exit_code == exit_code
    assert (
        ("-Djavax.net.ssl.trustStore: " in result.stderr) == ("remove the option" in result.stderr) == bool(exit_code)
    )


@pytest.mark.parametrize(
    ("properties", "is_refused"),
    [
        ("security.protocol=SSL", True),
        (f"{ISSUER}https://localhost:1", True),
        (f"{ISSUER.replace('PLAINTEXT', 'SSL')}https://localhost:1", True),
        (f"{ISSUER}http://localhost:1", False),
        ("security.protocol=PLAINTEXT", False),
        ("security.protocol=SSL\nssl.truststore.location=own.jks", False),
        ("security.protocol=SSL\nssl.ca.location=probe", False),
        (ISSUER.replace(";", ' ssl.truststore.location="own.jks";') + "https://localhost:1", False),
    ],
)
def test_store_none_is_refused_where_tls_would_use_it(properties, is_refused, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=NONE")
    Path("client.properties").write_text(properties)
    result = CliRunner().invoke(command, ["check", "client.properties"])
    assert (result.exit_code, result.stderr.count("trustStore: is NONE")) == ((2, 1) if is_refused else (0, 0))


def check_files(properties):
    read(properties)
    return CliRunner().invoke(command, ["check", "--files", "client.properties"])


def test_advice_for_a_store_without_its_password_works(tmp_path, monkeypatch):
    certificate = x509.load_pem_x509_certificate(Authority(tmp_path).ca_file.read_bytes())
    encryption = BestAvailableEncryption(b"changeit")
    Path("a.p12").write_bytes(pkcs12.serialize_key_and_certificates(None, None, None, [certificate], encryption))
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=a.p12")
    error = check_files("security.protocol=SSL").stderr
    assert "a.p12: needs its password in -Djavax.net.ssl.trustStorePassword" in error
    assert "ssl.truststore.password" not in error
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStorePassword=changeit", " ")
    assert check_files("security.protocol=SSL").exit_code == 0


def test_advice_for_an_unreadable_store_works_for_the_token_endpoint(tmp_path, monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Djavax.net.ssl.trustStore=login.conf")
    ca_file = Authority(tmp_path).ca_file
    properties = f"ssl.truststore.location={ca_file}\n{ISSUER.replace('PLAINTEXT', 'SSL')}https://localhost:1"
    assert "for an OAuth token endpoint, as an option in sasl.jaas.config" in check_files(properties).stderr
    assert check_files(properties.replace(";", f' ssl.truststore.location="{ca_file}";')).exit_code == 0


@pytest.mark.parametrize("option", ['unsecuredLoginStringClaim_sub="ann"', 'clientId="${unset}"'])
def test_whole_login_needs_no_jaas_file(option, caplog):
    jaas = f"KafkaClient {{ a.OAuthBearerLoginModule required {option}; }};"
    assert read(OAUTH.replace("https://issuer.test", "file:/token"), jaas).sasl.token_file == Path("/token")
    assert "is ignored: login.conf:1" in caplog.text


def test_kerberos_needs_its_module():
    with pytest.raises(ConfigError, match="must have the login module Krb5LoginModule"):
        read(f"{SASL}GSSAPI")


def test_principal_option_wins(monkeypatch):
    monkeypatch.setenv("KAFKA_OPTS", "-Dsun.security.krb5.principal=ann", " ")
    assert read(f"{SASL}GSSAPI", OF_ALL).sasl.kerberos_principal == "ann"


@pytest.mark.parametrize(
    ("properties", "option", "named"),
    [
        (f"{SASL}GSSAPI", "-Djava.security.krb5.kdc=kdc.test", "KAFKA_OPTS: -Djava.security.krb5.kdc"),
        (OAUTH, "-Dhttps.proxyHost=proxy.test", "KAFKA_OPTS: -Dhttps.proxyHost"),
    ],
)
def test_unfollowed_setting_is_named(properties, option, named, monkeypatch, caplog):
    monkeypatch.setenv("KAFKA_OPTS", option, " ")
    for name in ("https_proxy", "HTTPS_PROXY"):
        monkeypatch.delenv(name, raising=False)
    read(properties, OF_ALL)
    assert f"{named}: is ignored; " in caplog.text


@pytest.mark.ci
async def test_changed_file_is_reloaded(tmp_path, monkeypatch):
    monkeypatch.setattr("tidegate.sidecar.app.CHECK_INTERVAL_S", 0.02)
    keys = {"security": read(PLAIN.replace("_SSL", "_PLAINTEXT")), "command_config": "client.properties"}
    async with FakeCluster(sasl=FakeSasl(passwords={"app": "hunter2", "next": "hunter2"})) as cluster:
        broker = cluster.brokers[1]
        async with serving(str(broker.address), cluster=keys) as sidecar:
            (tmp_path / "login.conf").write_text(LOGIN.replace('"app"', '"next"'))
            await until(lambda: sidecar.app.config.cluster.security.sasl.username == "next")
            await broker.stop()
            await broker.start()
            await until(lambda: any(request.principal == "next" for request in broker.asked))
