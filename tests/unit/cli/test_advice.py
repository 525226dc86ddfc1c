"""Advice about TLS and logins reaches the user in the terms of the command or the call; the brokers are fake."""

import asyncio

import pytest
from click.testing import CliRunner

import tidegate as library
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster, FakeSasl
from tidegate.child_sidecar.starting import start, with_addresses
from tidegate.cli.group import tidegate
from tidegate.config.load import from_arguments
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

pytestmark = pytest.mark.usefixtures("patient")

NO_FILE = "in a file that you pass with --command-config"
IN_FILE = "in the file of --command-config"
SCRAM = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=ann\nsasl.password=hunter2\n"
CONFLUENT_SCRAM = dict(line.split("=") for line in SCRAM.splitlines())
PYTHON_SCRAM = {
    "security_protocol": "SASL_PLAINTEXT",
    "sasl_mechanism": "SCRAM-SHA-512",
    "sasl_plain_username": "ann",
    "sasl_plain_password": "hunter2",
}


@pytest.fixture
def authority(tmp_path):
    return Authority(tmp_path)


@pytest.fixture
def tls(authority):
    own = authority.sign("broker")
    return server_context(Ssl(cert_file=own.cert_file, key_file=own.key_file), "none")


async def lag(cluster, file=None, properties=""):
    words = ["lag", "--bootstrap", str(cluster.brokers[1].address)]
    if file is not None:
        file.write_text(properties)
        words += ["--command-config", str(file)]
    return await asyncio.to_thread(CliRunner().invoke, tidegate, words, prog_name="tidegate")


async def test_following_the_advice_leads_to_a_tls_port(tmp_path, authority, tls):
    file = tmp_path / "client.properties"
    async with FakeCluster(tls=tls) as cluster:
        closed = await lag(cluster)
        assert f"requires TLS (then set security.protocol to SSL or SASL_SSL {NO_FILE})" in closed.stderr
        untrusted = await lag(cluster, file, "security.protocol=SSL\n")
        assert (
            f"add the certificate of its CA to ssl.truststore.location or ssl.ca.location {IN_FILE}" in untrusted.stderr
        )
        trusted = await lag(cluster, file, f"security.protocol=SSL\nssl.ca.location={authority.ca_file}\n")
        assert trusted.exit_code == 0, trusted.stderr


async def test_listener_that_requires_a_login():
    async with FakeCluster(sasl=FakeSasl(passwords={"ann": "hunter2"})) as cluster:
        result = await lag(cluster)
    assert f"requires SASL; set security.protocol to SASL_PLAINTEXT {NO_FILE}, with sasl.mechanism" in result.stderr


async def test_close_during_the_login(tmp_path):
    async with FakeCluster() as cluster:
        result = await lag(cluster, tmp_path / "client.properties", SCRAM)
    assert (
        f"during the login; check user name and password, or the token, and then sasl.mechanism {IN_FILE}"
        in result.stderr
    )


async def test_sidecar_of_options(tmp_path):
    (tmp_path / "client.properties").write_text(SCRAM)
    async with FakeCluster(sasl=FakeSasl()) as cluster:
        config = from_arguments(
            bootstrap=str(cluster.brokers[1].address), command_config=tmp_path / "client.properties"
        )
        before = asyncio.all_tasks()
        with pytest.raises(ConnectionError, match=f"set sasl.mechanism to one of them {IN_FILE}"):
            await start(lambda free: with_addresses(config, free), 60)
        # `start` leaves its sidecar to the end of the event loop.
        left = asyncio.all_tasks() - before
        for task in left:
            task.cancel()
        await asyncio.gather(*left, return_exceptions=True)


@pytest.mark.ci
async def test_wait_names_its_option(tls):
    async with FakeCluster(tls=tls) as cluster:
        words = ["wait", "--bootstrap", str(cluster.brokers[1].address), "--timeout", "3s"]
        result = await asyncio.to_thread(CliRunner().invoke, tidegate, words)
    assert f"set security.protocol to SSL or SASL_SSL {NO_FILE}" in result.stderr


@pytest.mark.ci
async def test_library_names_its_argument(tls):
    async with FakeCluster(tls=tls) as cluster:
        with pytest.raises(
            ConnectionError, match=r"set security\.protocol to SSL or SASL_SSL in the argument security"
        ):
            await library.wait_async(str(cluster.brokers[1].address), timeout_s=3)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("name", "options", "option"),
    [
        ("confluent-kafka", CONFLUENT_SCRAM, "sasl.mechanism"),
        ("kafka-python", PYTHON_SCRAM, "sasl_mechanism"),
        ("aiokafka", PYTHON_SCRAM, "sasl_mechanism"),
    ],
)
async def test_factory_names_the_option_of_its_first_client(name, options, option):
    def first_client(address):
        brokers = {"bootstrap.servers" if name == "confluent-kafka" else "bootstrap_servers": address}
        with library.Factory(library.ConsistencyContextStore()) as factory:
            factory.options(brokers | options, library=name)

    async with FakeCluster(sasl=FakeSasl()) as cluster:
        with pytest.raises(ConnectionError) as caught:
            await asyncio.to_thread(first_client, str(cluster.brokers[1].address))
    assert f"set {option} to one of them in the options of the factory's first client" in str(caught.value)
