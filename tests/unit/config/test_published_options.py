"""The documented login options of four client libraries: none is dropped silently."""

from pathlib import Path

import pytest

from tidegate.config.cluster_arguments import load_cluster
from tidegate.config.faults import ConfigError
from tidegate.config.files import Inline

SASL = "security.protocol=SASL_SSL\nsasl.mechanism="
KAFKA = (
    f"{SASL}OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=https://h/t\n"
    "sasl.jaas.config=a.OAuthBearerLoginModule required clientId=a clientSecret=b <>;\n"
)
LIBRDKAFKA = (
    f"{SASL}OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.token.endpoint.url=https://h/t\n"
    "sasl.oauthbearer.client.id=a\nsasl.oauthbearer.client.secret=b\n"
)
STRIMZI = (
    f"{SASL}OAUTHBEARER\nsasl.login.callback.handler.class=a.JaasClientOauthLoginCallbackHandler\nsasl.jaas.config="
    "a.OAuthBearerLoginModule required oauth.client.id=a oauth.client.secret=b oauth.token.endpoint.uri='https://h' <>;"
)
MSK = f"{SASL}AWS_MSK_IAM\nsasl.jaas.config=a.IAMLoginModule required awsRoleArn=role <>;"
LOGIN = 'a.PlainLoginModule required username="app" password="{}";'
PLAIN = f"{SASL}PLAIN\nsasl.jaas.config={LOGIN}\n"
PROVIDER = "config.providers=p\nconfig.providers.p.class=a.{}ConfigProvider\nconfig.providers.p.param."
SECRET = Inline("", "hunter2")


@pytest.fixture(autouse=True)
def in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KAFKA_PASSWORD", "hunter2")


def read(text, option="", bootstrap="h"):
    """Returns all keys; the option is one of the login module if it is in quotes."""
    is_of_module = option.endswith("'")
    Path("f").write_text(text.replace("<>", option if is_of_module else "") + ("" if is_of_module else f"\n{option}"))
    cluster = load_cluster(bootstrap, "f")
    keys = dict(cluster.security.ssl) | dict(cluster.security.sasl)
    return keys | {"protocol": cluster.security.protocol, "servers": ",".join(map(str, cluster.bootstrap_servers))}


def each(text, options):
    return [pytest.param(text, option, id=option) for option in options.split()]


@pytest.mark.parametrize(
    ("text", "option", "expected"),
    [
        (KAFKA, "sasl.login.connect.timeout.ms=5", {"token_connect_timeout_ms": 5}),
        (KAFKA, "sasl.login.read.timeout.ms=0", {"token_read_timeout_ms": 3_600_000}),
        (LIBRDKAFKA, "https.ca.location=probe", {"token_endpoint_ca_file": None}),
        (
            LIBRDKAFKA,
            "sasl.oauthbearer.token.endpoint.url=localhost:14293",
            {"token_endpoint": "http://localhost:14293"},
        ),
        (LIBRDKAFKA, r"sasl.oauthbearer.extensions=a=1, pool=b\,c,", {"extensions": ("a=1", "pool=b,c")}),
        (LIBRDKAFKA, r"sasl.oauthbearer.extensions=a=1\\,b=\2", {"extensions": ("a=1\\", "b=2")}),
        (STRIMZI, "oauth.read.timeout.seconds='90'", {"token_read_timeout_ms": 90_000}),
        (STRIMZI, "oauth.sasl.extension.poolId='p'", {"extensions": ("poolId=p",)}),
        (STRIMZI, "oauth.access.token='hunter2'", {"token_file": SECRET, "token_endpoint": None}),
        (STRIMZI, "oauth.ssl.endpoint.identification.algorithm='HTTPS'", {"token_endpoint_verify_hostname": True}),
        (STRIMZI, "oauth.http.retries='3' oauth.http.retry.pause.millis='500'", {"token_retry_backoff_ms": 500}),
        (
            STRIMZI,
            "oauth.http.retries='9' oauth.http.retry.pause.millis='5000'",
            {"token_retry_backoff_max_ms": 45_000},
        ),
    ],
)
def test_honoured(text, option, expected, caplog):
    assert read(text, option).items() >= expected.items()
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("text", "option"),
    [
        *each(
            KAFKA,
            """sasl.login.refresh.window.factor=0.8 sasl.oauthbearer.jwt.validator.class=a.ClientJwtValidator
            sasl.oauthbearer.assertion.algorithm=RS256 sasl.oauthbearer.assertion.claim.exp.seconds=300
            sasl.oauthbearer.sub.claim.name=oid sasl.kerberos.service.name=kafka ssl.provider=SunJSSE
            sasl.login.class=org.apache.kafka.common.security.authenticator.DefaultLogin
            sasl.client.callback.handler.class=a.OAuthBearerSaslClientCallbackHandler ssl.protocol='TLSv1.3'""",
        ),
        *each(
            LIBRDKAFKA,
            """ssl.providers=default,legacy ssl.engine.id=dynamic sasl.oauthbearer.config=principal=a
            sasl.oauthbearer.metadata.authentication.type=none enable.sasl.oauthbearer.unsecure.jwt=false""",
        ),
        *each(
            STRIMZI,
            """oauth.max.token.expiry.seconds='600' oauth.http.retries='3' oauth.username.prefix='a'
            oauth.fallback.username.claim='b' oauth.config.id='c' oauth.enable.metrics='true'
            oauth.include.accept.header='true' oauth.ssl.secure.random.implementation='d'""",
        ),
        *each(MSK, "awsAddDefaultProviders='false' awsDebugCreds='true' awsMaxRetries='7' awsShouldUseFips='true'"),
    ],
)
def test_without_effect(text, option, caplog):
    assert read(text, option) == read(text)
    assert caplog.messages == []


@pytest.mark.parametrize(
    ("text", "option"),
    [
        *each(
            KAFKA,
            """ssl.provider=Conscrypt ssl.engine.factory.class=a.Own security.providers=a.Own sasl.login.class=a.Own
            sasl.oauthbearer.assertion.file=a sasl.oauthbearer.assertion.private.key.file=a
            ssl.keystore.location='a' unsecuredLoginStringClaim_sub='a'""",
        ),
        *each(
            LIBRDKAFKA,
            """ssl.curves.list=X25519 ssl.sigalgs.list=a ssl.providers=fips ssl.engine.location=a
            sasl.oauthbearer.metadata.authentication.type=azure_imds""",
        ),
        *each(
            STRIMZI.replace("oauth.client.secret=b", ""),
            "oauth.refresh.token='a' oauth.password.grant.username='a' oauth.client.assertion.location='a'",
        ),
        *each(MSK, "awsRoleAccessKeyId='a' awsMskRegionProvider='a'"),
    ],
)
def test_refused_with_its_own_reason(text, option):
    with pytest.raises(ConfigError) as caught:
        read(text, option)
    (fault,) = caught.value.faults
    assert fault.path.endswith(option.partition("=")[0])
    assert "misspelt" not in fault.reason


@pytest.mark.parametrize(
    ("text", "option", "remedy"),
    [
        (KAFKA, "sasl.login.read.timeout.ms=20s", "must be a whole number"),
        (
            KAFKA + PROVIDER.format("EnvVar") + "allowlist.pattern=.*",
            "sasl.login.read.timeout.ms=${p:NO}",
            "is ignored",
        ),
        (LIBRDKAFKA, "sasl.oauthbearer.token.endpoint.url=h/t", "begin it with https://"),
        (STRIMZI, "oauth.include.accept.header='false'", "use sasl.token_command"),
        (STRIMZI, "oauth.client.secret='a+b'", "set sasl.oauthbearer.header.urlencode=true"),
        (MSK, "awsProfileName='ops'", "leave awsProfileName out"),
    ],
)
def test_doubtful_with_one_warning(text, option, remedy, caplog):
    read(text, option)
    (warning,) = caplog.messages
    assert remedy in warning


def test_strimzi_prefers_the_environment(monkeypatch, caplog):
    monkeypatch.setenv("OAUTH_CLIENT_SECRET", "hunter2")
    assert read(STRIMZI.replace("oauth.client.secret=b", ""))["client_secret_file"] == SECRET
    assert (read(STRIMZI)["client_secret_file"], read(KAFKA)["client_secret_file"]) == (SECRET, Inline("", "b"))
    (warning,) = caplog.messages
    assert "$OAUTH_CLIENT_SECRET takes precedence" in warning


@pytest.mark.parametrize(
    "variable",
    ["OAUTH_REFRESH_TOKEN", "OAUTH_REFRESH_TOKEN_LOCATION", "OAUTH_PASSWORD_GRANT_USERNAME", "oauth.refresh.token"],
)
def test_strimzis_login_for_a_user_does_not_become_the_clients(variable, monkeypatch):
    monkeypatch.setenv(variable, "hunter2")
    with pytest.raises(ConfigError, match=f"^{variable}: .*cannot log in for a user; .*token_command"):
        read(STRIMZI)
    assert read(STRIMZI, "oauth.access.token='hunter2'")["token_file"] == SECRET
    assert read(KAFKA)["client_id"] == "a"


@pytest.mark.parametrize("variable", ["JAVA_TOOL_OPTIONS", "KAFKA_OPTS", "KAFKA_HEAP_OPTS"])
def test_strimzis_system_properties_come_first(variable, monkeypatch, caplog):
    monkeypatch.setenv(variable, "-Xmx1g -Doauth.client.id=other")
    monkeypatch.setenv("OAUTH_CLIENT_ID", "third")
    assert read(STRIMZI)["client_id"] == "other"
    assert f"-Doauth.client.id in {variable} takes precedence" in caplog.text


def test_each_handler_reads_only_its_own_names():
    assert read(STRIMZI, "clientId='other'")["client_id"] == "a"
    assert read(KAFKA, "oauth.access.token='other'")["token_file"] is None


def test_a_provider_reads_only_what_it_is_allowed_to(tmp_path):
    Path("in").mkdir()
    Path("in/password").write_text("hunter2")
    Path("in/all").write_text("password=hunter2")
    for kind, variable, allowing, forbidding in (
        ("EnvVar", "KAFKA_PASSWORD", "allowlist.pattern=^KAFKA_.*", "allowlist.pattern=KAFKA_"),
        ("Directory", f"{tmp_path}/in:password", f"allowed.paths=/x,{tmp_path}/in", f"allowed.paths={tmp_path}/i"),
        ("File", f"{tmp_path}/x/../in/all:password", f"allowed.paths={tmp_path}", f"allowed.paths={tmp_path}/x"),
    ):
        Path("x").mkdir(exist_ok=True)
        text = PLAIN.format(f"${{p:{variable}}}") + PROVIDER.format(kind)
        assert read(text + allowing)["password_file"] == SECRET
        with pytest.raises(ConfigError, match=r"f:3: sasl\.jaas\.config: has a variable that line 6 does not allow"):
            read(text + forbidding)


def test_kafkas_own_names_come_before_a_prefix():
    assert read("security.protocol=SSL\nkafka.security.protocol=SASL_SSL")["protocol"] == "SSL"


def test_a_start_waits_longer_for_an_issuer_that_is_given_longer():
    for option, extra_s in (("", 0), ("sasl.login.read.timeout.ms=5", 0), ("sasl.login.read.timeout.ms=60000", 40)):
        read(KAFKA, option)
        assert load_cluster("h", "f").security.sasl.extra_token_wait_s == extra_s
