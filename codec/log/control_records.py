"""Control records: the key holds the type, the value its fields.

    key     version int16 (0), type int16
    value   version int16, then the fields of the table

In the control records of the metadata log the version is the first field of the table; for the markers that end a
transaction it precedes the table. Control records are in control batches of their own (`codec.log.records`). Sources:
Kafka's ControlRecordType, EndTransactionMarker and ControlRecordUtils, KIP-595, KIP-630, KIP-853, KIP-98.
"""

import enum
import struct
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, final

from tidegate.codec.compiled import decode_whole, encoder
from tidegate.codec.errors import CodecError, Truncated
from tidegate.codec.log.tables import control
from tidegate.codec.schema import Record

_KEY: Final = struct.Struct(">hh")
_VERSION: Final = struct.Struct(">h")


@final
class ControlType(enum.IntEnum):
    """The types of control records in Kafka 4.4."""

    ABORT = 0
    COMMIT = 1
    LEADER_CHANGE = 2
    SNAPSHOT_HEADER = 3
    SNAPSHOT_FOOTER = 4
    KRAFT_VERSION = 5
    KRAFT_VOTERS = 6


CONTROL_TABLES: Final[Mapping[int, Record]] = {ControlType(table.type_id): table for table in control.TABLES}
"""The table of each type."""

MARKERS: Final = frozenset({ControlType.ABORT, ControlType.COMMIT})
"""The markers that end a transaction: their table does not contain the version."""


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class ControlRecord:
    """A control record; `value` has the fields of its table."""

    type: ControlType
    version: int
    value: dict[str, Any]


def control_type_of(key: bytes | None) -> int:
    """The type in a control record's key. It may be unknown; Kafka's readers skip such records.

    Raises:
        CodecError: There is no key, or it is too short.
    """
    if key is None or len(key) < _KEY.size:
        raise Truncated(0, "control_record.key", f"{_KEY.size} bytes wanted, {len(key or b'')} there")
    version, type_id = _KEY.unpack_from(key)
    if version < 0:
        raise CodecError(0, "control_record.key", f"version {version}")
    return int(type_id)


def decode_control_record(key: bytes | None, value: bytes | None) -> ControlRecord:
    """Decode a control record.

    Raises:
        CodecError: It is malformed, or its type or version is unknown to Kafka 4.4.
    """
    type_id = control_type_of(key)
    table = CONTROL_TABLES.get(type_id)
    if table is None:
        raise CodecError(0, "control_record.key", f"no control record of type {type_id}")
    if value is None or len(value) < _VERSION.size:
        raise Truncated(0, "control_record.version", f"{_VERSION.size} bytes wanted, {len(value or b'')} there")
    (version,) = _VERSION.unpack_from(value)
    body = decode_whole(table, version, value, _VERSION.size if type_id in MARKERS else 0)
    return ControlRecord(type=ControlType(type_id), version=version, value=body)


def encode_control_record(kind: ControlType, version: int, value: Mapping[str, Any]) -> tuple[bytes, bytes]:
    """Encode a control record as key and value; the field `version` of the value is set to `version`.

    Raises:
        CodecError: A field does not fit, or the table has no such version.
    """
    prefix = _VERSION.pack(version) if kind in MARKERS else b""
    body = encoder(CONTROL_TABLES[kind], version)({**value, "version": version})
    return _KEY.pack(0, kind), prefix + body
