"""CreateAcls and DeleteAcls: when they are refused, what filters select, and how their work grows."""

import itertools
import random
import ssl
import sys
from dataclasses import replace

import pytest

from tests.support.acl_requests import ANY, MATCH, acl_filter, creation, exact_filter
from tests.support.acl_scenarios import ALLOW, DENY, LITERAL, PREFIXED
from tests.support.memory_backend import MemoryBackend
from tidegate.backend.cluster import Backend
from tidegate.backend.cluster_settings import embedded
from tidegate.backend.metadata.access.authorizer import AuthorizerSettings, ResourceType
from tidegate.backend.metadata.access.client import Client
from tidegate.backend.metadata.image import snapshots
from tidegate.backend.metadata.writes.write import WriteRequest
from tidegate.backend.net.listener.security import Security
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.pausing import finish

ADMIN = Client(principal="User:admin")


def create(backend, acls):
    results = backend.ask(ApiKey.CREATE_ACLS, 3, {"creations": acls})["results"]
    assert {result["error_code"] for result in results} == {0}
    return backend


def delete(backend, filters):
    return backend.ask(ApiKey.DELETE_ACLS, 3, {"filters": filters})["filter_results"]


def tls(verify_mode):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = verify_mode
    return Security(protocol="SSL", tls=context)


async def write(backend, api_key, body):
    request = WriteRequest(api_key=api_key, api_version=3, body=body, client=ADMIN, broker_id=1)
    return (await backend.controller.write(request)).response


@pytest.mark.parametrize(
    ("security", "is_stored"),
    [
        (Security(protocol="SASL_PLAINTEXT"), False),
        (tls(ssl.CERT_REQUIRED), False),
        (tls(ssl.CERT_OPTIONAL), False),
        (tls(ssl.CERT_NONE), True),
        (Security(), True),
        (Security(protocol="SASL_PLAINTEXT", authorizer=AuthorizerSettings(super_users={ADMIN.principal})), True),
    ],
)
async def test_cluster_with_logins_stores_no_acl_that_it_would_not_enforce(security, is_stored):
    async with Backend(embedded(controllers=1, brokers=1, security=security)) as backend:
        (result,) = (await write(backend, ApiKey.CREATE_ACLS, {"creations": [creation("t", "User:eve")]}))["results"]
        assert len(backend.controller.image.acls.by_id) == is_stored
    assert result["error_code"] == (ErrorCode.NONE if is_stored else ErrorCode.SECURITY_DISABLED)
    assert is_stored or "Set security.authorizer to standard" in result["error_message"]


async def test_stored_acls_can_be_deleted_without_an_authorizer(tmp_path):
    settings = replace(embedded(controllers=1, brokers=1), data_dir=tmp_path)
    async with Backend(settings) as backend:
        await write(backend, ApiKey.CREATE_ACLS, {"creations": [creation("t", "User:eve")]})
    async with Backend(replace(settings, security=Security(protocol="SASL_PLAINTEXT"))) as backend:
        (result,) = (await write(backend, ApiKey.DELETE_ACLS, {"filters": [acl_filter()]}))["filter_results"]
        assert [acl["principal"] for acl in result["matching_acls"]] == ["User:eve"]
        assert not backend.controller.image.acls.by_id


def selects(fields, acl):
    """KIP-290, for one filter and one ACL."""
    name, pattern_type = fields["resource_name_filter"], fields["pattern_type_filter"]
    if pattern_type == MATCH and name is not None:
        is_prefix = acl["resource_pattern_type"] == PREFIXED
        has_name = name.startswith(acl["resource_name"]) if is_prefix else acl["resource_name"] in (name, "*")
    else:
        has_name = name in (None, acl["resource_name"]) and pattern_type in (ANY, MATCH, acl["resource_pattern_type"])
    return (
        has_name
        and fields["resource_type_filter"] in (ANY, acl["resource_type"])
        and fields["principal_filter"] in (None, acl["principal"])
        and fields["host_filter"] in (None, acl["host"])
    )


@pytest.mark.parametrize("seed", range(3))
def test_indexes_find_what_a_search_of_all_acls_finds(seed):
    names, principals, hosts = ("a", "ab", "*"), ("User:ann", "User:bob", "User:*"), ("*", "10.0.0.1")
    types = (ResourceType.TOPIC, ResourceType.USER)
    possible = [
        creation(*who, resource_type=of, resource_pattern_type=pattern_type, permission_type=permission)
        for *who, of, pattern_type, permission in itertools.product(
            names, principals, hosts, types, (LITERAL, PREFIXED), (ALLOW, DENY)
        )
    ]
    acls = random.Random(seed).sample(possible, 40)
    backend = create(MemoryBackend(), acls)
    delete(backend, [exact_filter(acl) for acl in acls[:20]])
    filters = [
        acl_filter(*who, resource_type_filter=of, pattern_type_filter=pattern_type)
        for *who, of, pattern_type in itertools.product(
            (*names, "abc", None), (*principals, None), (*hosts, None), (*types, ANY), (LITERAL, PREFIXED, MATCH, ANY)
        )
    ]
    fields = ("resource_type", "resource_name", "principal", "host", "permission_type")
    for each, result in zip(filters, delete(backend, filters), strict=True):
        found = [(acl["pattern_type"], *map(acl.get, fields)) for acl in result["matching_acls"]]
        expected = [(acl["resource_pattern_type"], *map(acl.get, fields)) for acl in acls[20:] if selects(each, acl)]
        assert sorted(found) == sorted(expected), each
    assert backend.image.acls == MemoryBackend().image.acls


def calls_of(work):
    calls = itertools.count()
    sys.setprofile(lambda *_: next(calls))
    try:
        work()
    finally:
        sys.setprofile(None)
    return next(calls)


def creating(acls):
    return lambda: create(MemoryBackend(), acls)


def deleting(acls, filter_of=exact_filter):
    backend = create(MemoryBackend(), acls)
    return lambda: delete(backend, [filter_of(acl) for acl in acls])


def deleting_singly(acls):
    backend = create(MemoryBackend(), acls)
    return lambda: [delete(backend, [exact_filter(acl)]) for acl in acls]


def loading(acls):
    records = list(snapshots.records_of(create(MemoryBackend(), acls).image))
    return lambda: finish(snapshots.load("c", records, end_offset=len(records), epoch=1))


SHAPES = {
    "many resources": lambda n: creation(f"t{n}", "User:ann"),
    "many principals": lambda n: creation("t", f"User:u{n}"),
    "many hosts": lambda n: creation("t", "User:ann", f"10.0.0.{n}"),
}


def growth(job, shape):
    """How many times the calls grow for ten times the ACLs. The first run compiles the codecs."""
    _, few, many = (calls_of(job([SHAPES[shape](n) for n in range(count)])) for count in (1, 20, 200))
    return many / few


@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("job", [creating, deleting, deleting_singly, loading])
def test_work_grows_linearly(job, shape):
    assert growth(job, shape) < 11


@pytest.mark.parametrize(
    ("shape", "filter_of"),
    [
        ("many resources", lambda acl: acl_filter(acl["resource_name"], pattern_type_filter=MATCH)),
        ("many resources", lambda acl: acl_filter(acl["resource_name"], acl["principal"])),
        ("many principals", lambda acl: acl_filter(acl["resource_name"], acl["principal"])),
        ("many principals", lambda acl: acl_filter(principal=acl["principal"])),
    ],
)
def test_deletion_by_resource_or_principal_grows_linearly(shape, filter_of):
    assert growth(lambda acls: deleting(acls, filter_of), shape) < 11


@pytest.mark.ci
def test_overlapping_filters_are_refused_above_the_limit():
    backend = create(MemoryBackend(), [creation(f"t{n}", "User:ann") for n in range(500)])
    results = delete(backend, [acl_filter()] * 101)
    assert {(result["error_code"], len(result["matching_acls"])) for result in results} == {
        (ErrorCode.POLICY_VIOLATION, 0)
    }
    assert "more than 50000 ACLs" in results[0]["error_message"]
    assert "Send fewer or narrower filters" in results[0]["error_message"]
    assert len(backend.image.acls.by_id) == 500
    assert [len(result["matching_acls"]) for result in delete(backend, [acl_filter()] * 100)] == [500] * 100
