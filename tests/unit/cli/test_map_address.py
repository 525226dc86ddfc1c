"""The commands behind a tunnel, and with names that end with a dot."""

import asyncio
import json

import pytest
from click.testing import CliRunner

import tidegate as library
from tests.support.address import Address
from tests.support.certificates import Authority
from tests.support.fake_broker import FakeCluster
from tests.support.fake_controllers import FakeControllers
from tests.support.remedies import CHECK_MAPPING, CORRECT_LISTENERS
from tests.support.tunnels import advertise_inner_names, as_options, resolve_only_loopback
from tests.unit.cli.commands import LEVEL, running
from tidegate.cli.group import tidegate
from tidegate.config.faults import ConfigError
from tidegate.config.sidecar import Ssl
from tidegate.config.tls import server_context

pytestmark = pytest.mark.usefixtures("patient")


@pytest.fixture(autouse=True)
def names(monkeypatch):
    resolve_only_loopback(monkeypatch, "kafka.test.")


async def invoke(*words):
    return await asyncio.to_thread(CliRunner().invoke, tidegate, words, prog_name="tidegate")


async def reasons(cluster, *options):
    result = await invoke("lag", "--json", "--bootstrap", str(cluster.brokers[1].address), *options)
    return [broker.get("reason") for broker in json.loads(result.stdout)["brokers"]]


def with_certificate(tmp_path, *names):
    """Returns the brokers' TLS context, and a client's `security`."""
    authority = Authority(tmp_path)
    own = authority.sign("broker", ips=(), names=names)
    context = server_context(Ssl(cert_file=own.cert_file, key_file=own.key_file), "none")
    return context, {"protocol": "SSL", "ssl": {"ca_file": authority.ca_file}}


@pytest.mark.parametrize("command", [("wait", "--no-effective"), ("lag",)])
async def test_brokers_and_bootstrap_servers_are_mapped(command):
    async with FakeCluster(2) as cluster:
        options = as_options(advertise_inner_names(cluster))
        result = await invoke(*command, "--json", "--bootstrap", "KAFKA-1.test.:9092", *options)
    assert (result.exit_code, len(json.loads(result.stdout)["brokers"])) == (0, 2)
    assert "reason" not in result.stdout


@pytest.mark.ci
async def test_changes_maps_controllers_and_brokers():
    async with FakeControllers() as controllers, FakeCluster() as cluster:
        controllers.append(LEVEL)
        mappings = [*advertise_inner_names(cluster), f"controller.test:9093={controllers.nodes[1].address}"]
        servers = ["--controllers", "controller.test:9093", "--bootstrap", "kafka-1.test:9092"]
        async with running(controllers, *servers, "--since", "0", *as_options(mappings)) as output:
            assert b"group.version" in await output.readline()


async def test_the_option_replaces_the_map_of_a_file(tmp_path):
    file = tmp_path / "client.yaml"
    async with FakeCluster(2) as cluster:
        mappings = advertise_inner_names(cluster)
        file.write_text(f"cluster:\n  allowed_hosts: [kafka-2.test]\n  address_map: {mappings}")
        assert await reasons(cluster, "--command-config", str(file)) == [None, None]
        first, second = await reasons(cluster, "--command-config", str(file), *as_options(mappings[:1]))
    assert first is None
    assert "--map-address kafka-2.test:9092=HOST:PORT (in YAML, cluster.address_map)" in second


async def test_a_fault_names_the_address_that_was_dialled():
    async with FakeCluster(2) as cluster:
        options = as_options(advertise_inner_names(cluster))
        await cluster.brokers[2].stop()
        found = await reasons(cluster, *options)
    assert found == [
        None,
        f"mapped to {cluster.brokers[2].address}: cannot connect: Connection refused; {CHECK_MAPPING}",
    ]


async def test_what_is_no_host_name_is_not_offered_for_a_shell():
    async with FakeCluster() as cluster:
        cluster.listed = {1: Address("$(kafka)", 9092)}
        assert await reasons(cluster) == [
            f"the host name does not resolve: Name or service not known; {CORRECT_LISTENERS}"
        ]


async def test_tls_checks_the_name_on_the_left(tmp_path):
    context, security = with_certificate(tmp_path, "kafka-1.test")
    async with FakeCluster(tls=context) as cluster:
        mappings = [*advertise_inner_names(cluster), f"other.test:9092={cluster.brokers[1].address}"]
        caught_up = await library.wait_async("kafka-1.test", security=security, address_map=mappings, effective=False)
        assert caught_up.brokers == (1,)
        (file := tmp_path / "client.properties").write_text(
            f"security.protocol=SSL\nssl.ca.location={security['ssl']['ca_file']}"
        )
        result = await invoke("lag", "--bootstrap", "other.test", "--command-config", str(file), *as_options(mappings))
    assert "the certificate is not for other.test" in result.stderr


async def test_tls_ignores_the_dot_at_the_end_of_a_name(tmp_path):
    context, security = with_certificate(tmp_path, "kafka.test")
    sent = set()
    context.sni_callback = lambda _socket, name, _context: sent.add(name)
    async with FakeCluster(tls=context) as cluster:
        cluster.host = "kafka.test."
        caught_up = await library.wait_async(str(cluster.addresses()[1]), security=security, effective=False)
        assert caught_up.brokers == (1,)
    assert sent == {"kafka.test"}


async def test_allowed_hosts_ignore_that_dot_too(tmp_path):
    (file := tmp_path / "client.yaml").write_text("cluster:\n  allowed_hosts: ['*.test']")
    async with FakeCluster() as cluster:
        cluster.host = "kafka.test."
        assert await reasons(cluster, "--command-config", str(file)) == [None]


@pytest.mark.parametrize("command", ["run", "wait", "lag"])
@pytest.mark.parametrize(
    ("mappings", "reason"),
    [
        (["a:9092,127.0.0.1:1"], "must be ADVERTISED=DIALLED, for example"),
        (["a=127.0.0.1:1"], "must be HOST:PORT"),
        (["a:9092=127.0.0.1:0"], "must have a port from 1"),
        (["a:9092=127.0.0.1:1", "A.:9092=127.0.0.1:2"], "must not map one advertised address to two others"),
    ],
)
def test_an_invalid_mapping_is_wrong_usage(command, mappings, reason):
    result = CliRunner().invoke(tidegate, [command, "--bootstrap", "127.0.0.1:9", *as_options(mappings)])
    assert (result.exit_code, "--map-address" in result.stderr, reason in result.stderr) == (2, True, True)


def test_the_library_refuses_what_is_no_list_of_mappings():
    with pytest.raises(TypeError, match="address_map must be a list"):
        library.wait("127.0.0.1:9", address_map={"a:9092": "127.0.0.1:1"})
    with pytest.raises(ConfigError, match=r"cluster.address_map\[0\]: must be ADVERTISED=DIALLED"):
        library.wait("127.0.0.1:9", address_map=["a:9092"])
    with pytest.raises(ValueError, match="address_map is for a sidecar that the factory starts"):
        library.Factory(library.ConsistencyContextStore.empty(), "127.0.0.1:9", address_map=["a:1=127.0.0.1:1"])
