"""Clients that a program creates itself, with `Factory.options`."""

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient

from tests.support.factory_clients import LIBRARIES, sidecars
from tests.support.factory_options import copy_of, security
from tests.support.service_cluster import has_guarantee, until
from tidegate import ConsistencyContextStore, Factory

pytestmark = pytest.mark.slow

NEW = "new-secret"


@pytest.fixture
def cluster(service_cluster):
    return service_cluster


@pytest.mark.ci
def test_options_start_the_sidecar(cluster):
    config = cluster.config()
    store = ConsistencyContextStore()
    with Factory(store) as factory:
        options = factory.options(config)
        (started,) = sidecars()
        with pytest.raises(KafkaException, match="No such configuration property"):
            Producer(options | {"lingre.ms": 5})
        assert cluster.shows_own_topic(AdminClient(options))
        assert factory.options(options) == options
        assert sidecars() == [started]
    assert (sidecars(), config) == ([], cluster.config())
    assert store.read() is not None
    assert cluster.is_stale_directly(config)


@pytest.mark.parametrize("identity", ["client", "sidecar"])
def test_options_are_those_of_a_factorys_client(cluster, identity):
    with Factory(ConsistencyContextStore(), security=security(cluster.authority.ca_file), identity=identity) as factory:
        for library in LIBRARIES:
            config = cluster.config(library=library)
            options = factory.options(config, library=library)
            assert options == copy_of(factory, config, library)
            assert ("alice-secret" in options.values()) == (identity == "client")


def test_options_are_refused_as_a_client_is(cluster):
    with Factory(ConsistencyContextStore()) as factory:
        with pytest.raises(ConnectionError, match=r"(?i)authentication"):
            factory.options(cluster.config(password="wrong-secret"))
        with pytest.raises(ValueError, match="must name the brokers"):
            factory.options()
        assert sidecars() == []
        factory.options(cluster.config())
        for name, value in (("bootstrap.servers", "127.0.0.1:9"), ("ssl.ca.location", "other.pem")):
            with pytest.raises(ValueError, match=name):
                factory.options(cluster.config() | {name: value})


@pytest.mark.parametrize("identity", ["client", "sidecar"])
def test_options_offer_a_new_password(cluster, identity):
    store = ConsistencyContextStore()
    with Factory(store, identity=identity) as factory:
        factory.options(cluster.config())
        cluster.passwords["alice"] = NEW
        options = factory.options(cluster.config(password=NEW))
        cluster.restart_brokers()
        until(lambda: has_guarantee(store))
        assert cluster.shows_own_topic(AdminClient(options))
