"""What the address book makes of a description and the Metadata response behind it."""

from tidegate.sidecar.core.cluster.address_book import AddressBook
from tidegate.sidecar.core.cluster.events import Address, ClusterDescribed


def at(host, *node_ids):
    return tuple(Address(node_id, host, 9000 + node_id) for node_id in node_ids)


def described(live, fenced=(), cluster_id="one"):
    return ClusterDescribed(cluster_id, 1, live, fenced)


def test_order_of_brokers_is_no_change():
    book = AddressBook()
    book.update(described(at("inner", 1, 2)), at("gateway", 1, 2))
    assert book.look_up(described(at("inner", 2, 1))).brokers == at("gateway", 2, 1)
    assert book.look_up(described(at("moved", 1, 2))) is None


def test_broker_fenced_between_the_requests_is_not_lost():
    book = AddressBook()
    assert book.update(described(at("inner", 1, 2)), at("inner", 1)).brokers == at("inner", 1)
    assert book.look_up(described(at("inner", 1, 2))) is None
    assert not book.have_differed


def test_brokers_with_other_ids_at_the_gateway():
    book = AddressBook()
    assert book.update(described(at("inner", 1)), at("gateway", 101)).brokers == at("gateway", 101)
    assert not book.may_dial(1)


def test_difference_is_never_forgotten():
    book = AddressBook()
    book.update(described(at("inner", 1)), at("gateway", 1))
    book.update(described(at("inner", 1), at("inner", 2)), at("inner", 1))
    assert (book.may_dial(1), book.may_dial(2)) == (True, False)


def test_fenced_broker_may_move_without_a_gateway():
    book = AddressBook()
    book.update(described(at("inner", 1, 2)), at("inner", 1, 2))
    assert book.update(described(at("inner", 1), at("moved", 2)), at("inner", 1)).fenced == at("moved", 2)


def test_another_cluster_inherits_no_address():
    book = AddressBook()
    book.update(described(at("inner", 1, 2)), at("gateway", 1, 2))
    assert book.look_up(described(at("inner", 1, 2), cluster_id="two")) is None
    book.update(described(at("inner", 1), at("inner", 2), "two"), at("gateway", 1))
    assert not book.may_dial(2)


def test_unregistered_broker_is_forgotten():
    book = AddressBook()
    book.update(described(at("inner", 1, 2)), at("gateway", 1, 2))
    book.update(described(at("inner", 1)), at("gateway", 1))
    assert not book.may_dial(2)
