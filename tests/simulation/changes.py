"""The writes of topics, ACLs and credentials: what each does to an image, how many records it takes, and its bytes."""

from dataclasses import dataclass, field, replace

from tests.simulation.images import ACL, TOPIC, USER, Entry
from tidegate.codec import encode_request, encode_response
from tidegate.codec.api_keys import ApiKey
from tidegate.codec.error_codes import ErrorCode
from tidegate.codec.headers import RequestHeader, ResponseHeader, encode_request_header, encode_response_header

ITERATIONS = 4096
SCRAM_SHA_256 = 1
CONFIGS = ("min.insync.replicas", "retention.ms")

_KINDS = {
    ApiKey.CREATE_TOPICS: TOPIC,
    ApiKey.CREATE_PARTITIONS: TOPIC,
    ApiKey.DELETE_TOPICS: TOPIC,
    ApiKey.CREATE_ACLS: ACL,
    ApiKey.DELETE_ACLS: ACL,
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: USER,
}
_VERSIONS = {
    ApiKey.CREATE_TOPICS: (2, 7),
    ApiKey.DELETE_TOPICS: (1, 5),
    ApiKey.CREATE_ACLS: (1, 3),
    ApiKey.DELETE_ACLS: (1, 3),
}
"""An old and a new version. Only the new response to CreateTopics has the topic's id and number of partitions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Change:
    """One write request, which does the same to each of its names.

    Attributes:
        partitions: how many partitions a topic is to have.
        configs: how many configs a new topic has.
        salt: the salt of a new password. If it is empty, AlterUserScramCredentials deletes the credential.
    """

    api_key: ApiKey
    names: tuple[str, ...]
    partitions: int = 1
    configs: int = 0
    salt: bytes = b""
    is_new_version: bool = True

    @property
    def keys(self):
        return [(_KINDS[self.api_key], name) for name in self.names]

    @property
    def api_version(self):
        return _VERSIONS.get(self.api_key, (0, 0))[self.is_new_version]

    @property
    def deletes(self):
        if self.api_key is ApiKey.ALTER_USER_SCRAM_CREDENTIALS:
            return not self.salt
        return self.api_key in (ApiKey.DELETE_TOPICS, ApiKey.DELETE_ACLS)

    def __str__(self):
        return f"{'deletes' if self.deletes else 'writes'} {', '.join(self.names)}"


@dataclass(slots=True)
class Result:
    """What the controller has done for a `Change`.

    Attributes:
        image: the image after the write.
        records: how many records the write has taken.
        codes: the error code for each key.
        changed: the keys for which the write has records.
        offsets: maps each key that the response acknowledges to the offset from which images have the acknowledged
            state. If that state existed already, the offset is that of an earlier write.
    """

    image: dict
    records: int = 0
    codes: dict = field(default_factory=dict)
    changed: set = field(default_factory=set)
    offsets: dict = field(default_factory=dict)


def execute(change, image, start, place):
    """Returns the `Result` of a write whose records begin at offset ``start``, still without ``offsets``.

    ``place`` returns the replicas for a new partition.
    """
    result = Result(dict(image))
    for key in change.keys:
        result.codes[key], entry, records = _outcome(change, image.get(key), start + result.records, place)
        if records:
            result.records += records
            result.changed.add(key)
            result.image[key] = entry
            if entry is None:
                del result.image[key]
    return result


def _outcome(change, old, offset, place):
    """Returns the error code for one name, the object afterwards, and the number of records, all as in Kafka."""
    match change.api_key:
        case ApiKey.CREATE_TOPICS if old is not None:
            return ErrorCode.TOPIC_ALREADY_EXISTS, old, 0
        case ApiKey.CREATE_TOPICS:
            replicas = tuple(place() for _ in range(change.partitions))
            return ErrorCode.NONE, Entry(offset, replicas), 1 + change.partitions + change.configs
        case ApiKey.CREATE_PARTITIONS | ApiKey.DELETE_TOPICS if old is None:
            return ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, None, 0
        case ApiKey.CREATE_PARTITIONS:
            added = tuple(place() for _ in range(len(old.replicas), change.partitions))
            code = ErrorCode.NONE if added else ErrorCode.INVALID_PARTITIONS
            return code, replace(old, replicas=old.replicas + added), len(added)
        case ApiKey.CREATE_ACLS:
            return ErrorCode.NONE, old or Entry(offset), int(old is None)
        case ApiKey.ALTER_USER_SCRAM_CREDENTIALS if change.salt:
            return ErrorCode.NONE, Entry(offset, salt=change.salt), 1
        case ApiKey.ALTER_USER_SCRAM_CREDENTIALS if old is None:
            return ErrorCode.RESOURCE_NOT_FOUND, None, 0
    return ErrorCode.NONE, None, int(old is not None)


def acl_of(name):
    """Returns the fields of the ACL that lets one user read the topic of this name."""
    return {
        "resource_type": 2,
        "resource_name": name,
        "resource_pattern_type": 3,
        "pattern_type": 3,
        "principal": "User:reader",
        "host": "*",
        "operation": 3,
        "permission_type": 3,
    }


def request_payload(change):
    names = change.names
    match change.api_key:
        case ApiKey.CREATE_TOPICS:
            configs = [{"name": name, "value": "1"} for name in CONFIGS[: change.configs]]
            topic = {"num_partitions": change.partitions, "replication_factor": -1, "configs": configs}
            body = {"topics": [{"name": name, **topic} for name in names]}
        case ApiKey.CREATE_PARTITIONS:
            body = {"topics": [{"name": name, "count": change.partitions, "assignments": None} for name in names]}
        case ApiKey.DELETE_TOPICS:
            body = {"topic_names": list(names)}
        case ApiKey.CREATE_ACLS:
            body = {"creations": list(map(acl_of, names))}
        case ApiKey.DELETE_ACLS:
            body = {"filters": [acl | {f"{its}_filter": acl[its] for its in acl} for acl in map(acl_of, names)]}
        case _:
            users = [{"name": name, "mechanism": SCRAM_SHA_256} for name in names]
            password = {"iterations": ITERATIONS, "salt": change.salt, "salted_password": b"secret"}
            body = {"deletions": users} if change.deletes else {"upsertions": [user | password for user in users]}
    header = RequestHeader(api_key=change.api_key, api_version=change.api_version, correlation_id=0, client_id="")
    return encode_request_header(header) + encode_request(change.api_key, change.api_version, body)


def response_payload(change, result, error_code):
    """Encodes the response to a write. Without a ``result``, every name gets ``error_code``."""
    items = []
    for key in change.keys:
        name = key[1]
        item = {"name": name, "user": name, "error_code": error_code if result is None else result.codes[key]}
        if result is not None and key in result.changed:
            item["matching_acls"] = [acl_of(name)]
            if change.api_key is ApiKey.CREATE_TOPICS:
                item |= {"topic_id": result.image[key].uuid, "num_partitions": change.partitions}
        items.append(item)
    body = dict.fromkeys(("topics", "responses", "results", "filter_results"), items)
    header = encode_response_header(ResponseHeader(correlation_id=0), change.api_key, change.api_version)
    return header + encode_response(change.api_key, change.api_version, body)
