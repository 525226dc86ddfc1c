"""Control records: encoding, decoding, and malformed input."""

from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.message_values import values
from tidegate.codec.errors import CodecError
from tidegate.codec.log.control_records import (
    CONTROL_TABLES,
    ControlType,
    control_type_of,
    decode_control_record,
    encode_control_record,
)

VERSIONED = [
    (ControlType(type_id), version)
    for type_id, table in CONTROL_TABLES.items()
    for version in range(table.versions.first, table.versions.last + 1)
]


def test_leader_change_bytes() -> None:
    key, value = encode_control_record(
        ControlType.LEADER_CHANGE, 0, {"leader_id": 3, "voters": [{"voter_id": 3}], "granting_voters": []}
    )
    assert key.hex(" ") == "00 00 00 02"
    assert value.hex(" ") == "00 00 00 00 00 03 02 00 00 00 03 00 01 00"


def test_transaction_marker_bytes() -> None:
    key, value = encode_control_record(ControlType.COMMIT, 0, {"coordinator_epoch": 7})
    assert (key.hex(" "), value.hex(" ")) == ("00 00 00 01", "00 00 00 00 00 07")
    assert decode_control_record(key, value).value == {"coordinator_epoch": 7}


@settings(max_examples=100, deadline=None)
@given(st.sampled_from(VERSIONED), st.data())
def test_every_record_version_round_trips(kind: tuple[ControlType, int], data: st.DataObject) -> None:
    value: dict[str, Any] = data.draw(values(CONTROL_TABLES[kind[0]], kind[1]))
    if "version" in value:
        value["version"] = kind[1]
    read = decode_control_record(*encode_control_record(*kind, value))
    assert (read.type, read.version, read.value) == (*kind, value)


def test_unknown_control_type_can_be_read() -> None:
    assert control_type_of(bytes.fromhex("0000 0007")) == 7


@pytest.mark.parametrize(
    ("key", "said"),
    [
        (None, "control_record.key at byte 0: 4 bytes wanted, 0 there"),
        (b"\0\0", "control_record.key at byte 0: 4 bytes wanted, 2 there"),
        (b"\xff\xff\0\2", "control_record.key at byte 0: version -1"),
    ],
)
def test_malformed_key_is_refused(key: bytes | None, said: str) -> None:
    with pytest.raises(CodecError) as error:
        control_type_of(key)
    assert str(error.value) == said


@pytest.mark.parametrize(
    ("key", "value", "said"),
    [
        ("0000 0007", "0000", "control_record.key at byte 0: no control record of type 7"),
        ("0000 0004", "00", "control_record.version at byte 0: 2 bytes wanted, 1 there"),
        ("0000 0004", "0009 00", "SnapshotFooterRecord at byte 0: no version 9; the table has 0 to 0"),
        ("0000 0004", "0000 00 00", "SnapshotFooterRecord at byte 3: 1 bytes left over"),
    ],
)
def test_malformed_record_is_refused(key: str, value: str, said: str) -> None:
    with pytest.raises(CodecError) as error:
        decode_control_record(bytes.fromhex(key), bytes.fromhex(value))
    assert str(error.value) == said
