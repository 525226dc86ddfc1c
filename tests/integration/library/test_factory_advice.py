"""Each error of a factory is followed to a call that works."""

import asyncio
import enum
import re
import ssl
import sys

import pytest
from confluent_kafka.admin import AdminClient

from tests.support.aws import use_made_up_credentials
from tests.support.backend import BackendThread
from tests.support.certificates import Authority
from tests.support.factory_clients import topics
from tests.support.factory_options import copy_of, sasl_ssl
from tests.support.fake_broker import FakeCluster
from tests.support.fake_login import FakeSasl
from tests.support.issuer import Issuer
from tests.support.leftovers import KAFKA_PYTHON
from tests.support.service_cluster import has_guarantee, kill_sidecar, until
from tests.support.waiting import PATIENCE_S
from tidegate import ConsistencyContextStore, Factory
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.net.listener.security import Security
from tidegate.codec.api_keys import ApiKey

pytestmark = [pytest.mark.slow, *KAFKA_PYTHON]


class AnyToken(dict):
    """Accepts every token, and keeps them."""

    def get(self, token):
        return self.setdefault(token, "alice")


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


def server_context(certificate):
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(certificate.both_file)
    return context


def error_of(config, kind=ValueError, library="confluent-kafka", **arguments):
    with Factory(ConsistencyContextStore(), **arguments) as factory, pytest.raises(kind) as raised:
        factory.admin(config, library=library)
    return str(raised.value)


def advised_factory(message, word, placeholders):
    """Makes the call of the message that has this word."""
    (call,) = (each for each in re.findall(r"Factory\(store, .*?\)", message) if word in each)
    for placeholder, value in placeholders.items():
        call = call.replace(f"<{placeholder}>", str(value))
    return eval(call, {"Factory": Factory, "store": ConsistencyContextStore()})  # noqa: S307 - the message is ours


def brokers_of(factory, config):
    admin = factory.admin(config)
    # This runs the token callback.
    admin.poll(0)
    return admin.list_topics(timeout=PATIENCE_S).brokers


@pytest.mark.parametrize("identity", ["client", "sidecar"])
@pytest.mark.parametrize(
    ("word", "token_start"), [("oidc", "eyJ"), ("AWS_MSK_IAM", "aHR0cHM6"), ("token_command", "printed")]
)
async def test_token_callback(authority, monkeypatch, tmp_path, word, token_start, identity):
    use_made_up_credentials(monkeypatch)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.ca_file))
    (tmp_path / "issue.py").write_text("print('printed')")
    tokens = AnyToken()
    async with FakeCluster(tls=server_context(authority.sign("broker")), sasl=FakeSasl(tokens=tokens)) as fake:
        # The fake closes the connection at librdkafka's newest Metadata request.
        fake.brokers[1].versions[ApiKey.METADATA] = (0, 8)
        brokers = {"bootstrap.servers": str(fake.brokers[1].address)}
        config = brokers | {
            "security.protocol": "SASL_SSL",
            "ssl.ca.location": str(authority.ca_file),
            "sasl.mechanism": "OAUTHBEARER",
            "oauth_cb": lambda _config: ("of-the-callback", 4e9),
        }

        def follow():
            message = error_of(config, identity=identity)
            with Issuer() as issuer:
                values = {"CA file": authority.ca_file, "URL": issuer.url, "id": "alice", "secret": "alice-secret"}
                values |= {"program": sys.executable, "argument": tmp_path / "issue.py"}
                with advised_factory(message, word, values) as factory:
                    assert brokers_of(factory, brokers if "Leave the login out" in message else config)

        await asyncio.to_thread(follow)
    assert any(token.startswith(token_start) for token in tokens)
    assert ("of-the-callback" in tokens) == (identity == "client")


async def test_secret_at_the_issuer_is_rotated(monkeypatch):
    async with FakeCluster(sasl=FakeSasl(tokens=AnyToken())) as fake:

        def rotate():
            store = ConsistencyContextStore()
            with Issuer() as issuer, Factory(store) as factory:
                oidc = {"method": "oidc", "token.endpoint.url": issuer.url, "client.id": "alice"}
                config = {f"sasl.oauthbearer.{name}": value for name, value in oidc.items()}
                config |= {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
                config |= {"bootstrap.servers": str(fake.brokers[1].address)}
                copy_of(factory, config | {"sasl.oauthbearer.client.secret": "alice-secret"})
                # This is alice:new, as HTTP's basic authentication has it.
                monkeypatch.setattr("tests.support.issuer.LOGIN", "Basic YWxpY2U6bmV3")
                copy_of(factory, config | {"sasl.oauthbearer.client.secret": "new"})
                kill_sidecar()
                until(lambda: has_guarantee(store))

        await asyncio.to_thread(rotate)


@pytest.mark.parametrize("option", ["enable.ssl.certificate.verification", "ssl.curves.list", "ssl.ca.pem"])
def test_tls_option_that_cannot_be_followed(cluster, option):
    values = {"ssl.curves.list": "X25519:P-256", "ssl.ca.pem": cluster.authority.ca_file.read_text()}
    config = cluster.config() | {option: values.get(option, False)}
    assert AdminClient(config).list_topics(timeout=PATIENCE_S).brokers
    for arguments in ({}, {"security": cluster.config()}):
        message = error_of(config, **arguments)
        assert "security=" not in message
        assert message.endswith("Leave these options out of the client, or correct them")
        (named,) = re.findall(r"options: ([a-z.]+):", message)
        with Factory(ConsistencyContextStore(), **arguments) as factory:
            assert brokers_of(factory, {name: value for name, value in config.items() if name != named})


@pytest.mark.parametrize(
    ("library", "advice"),
    [("confluent-kafka", r"(ssl\.endpoint[a-z.]+) to (none)"), ("kafka-python", "(ssl_check_hostname) to (False)")],
)
def test_wrong_host_name(authority, monkeypatch, library, advice):
    tls = server_context(authority.sign("broker", ips=[], names=["elsewhere.test"]))
    settings = Security(protocol="SASL_SSL", tls=tls, passwords={"alice": "alice-secret"})
    with BackendThread(embedded(controllers=1, security=settings)) as cluster:
        config = sasl_ssl(library, cluster.bootstrap, authority.ca_file)
        with monkeypatch.context() as patch:
            patch.setattr("tidegate.child_sidecar.START_TIMEOUT_S", 3.0)
            name, value = re.search(advice, error_of(config, ConnectionError, library)).groups()
        config[name] = False if value == "False" else value
        for store in (ConsistencyContextStore.empty(), ConsistencyContextStore()):
            with Factory(store) as factory:
                assert topics(factory, library, config) == set()


@pytest.mark.parametrize("library", ["kafka-python", "aiokafka"])
def test_every_option_may_be_an_enum(cluster, library):
    def as_member(value):
        if isinstance(value, list):
            return [as_member(each) for each in value]
        return enum.Enum("Setting", {"MEMBER": value}, type=str).MEMBER if isinstance(value, str) else value

    config = {name: as_member(value) for name, value in cluster.config(library=library).items()}
    # Both libraries send the name of a member as the mechanism.
    config["sasl_mechanism"] = "PLAIN"
    login = {name: as_member(value) for name, value in cluster.config().items()}
    with Factory(ConsistencyContextStore.empty()) as direct:
        assert topics(direct, library, config) == set()
    login.pop("bootstrap.servers")
    with Factory(ConsistencyContextStore(), security=login if library == "aiokafka" else None) as factory:
        assert topics(factory, library, config) == set()
        assert topics(factory, library, cluster.config(library=library)) == set()


@pytest.mark.parametrize("place", ["first client", "later client", "bootstrap"])
def test_tls_prefix_without_protocol_warns(caplog, place):
    with BackendThread(embedded(controllers=1, brokers=1)) as cluster:
        prefixed = f"SSL://{cluster.bootstrap}"
        with pytest.raises(Exception, match="_TRANSPORT"):
            AdminClient({"bootstrap.servers": prefixed}).list_topics(timeout=0.5)
        given = {"first client": None, "later client": cluster.bootstrap, "bootstrap": prefixed}[place]
        with Factory(ConsistencyContextStore(), given) as factory:
            for _ in range(2):
                assert brokers_of(factory, {} if place == "bootstrap" else {"bootstrap.servers": prefixed})
            copy_of(factory, {"bootstrap.servers": f"PLAINTEXT://{cluster.bootstrap}"})
    (warning,) = (each.getMessage() for each in caplog.records if each.name == "tidegate.factory")
    assert "has the prefix SSL://, which is ignored: the sidecar connects in plaintext" in warning
