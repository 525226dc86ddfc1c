"""Output and exit codes of `tidegate inspect`."""

import io
import tracemalloc
from pathlib import Path

import pytest
from aiokafka.record.default_records import DefaultRecordBatchBuilder
from click.testing import CliRunner, Result

import tidegate.cli.inspect as command
from tests.support.recipes import ROOT, blocks
from tidegate.cli.group import tidegate
from tidegate.codec.log.metadata_records import encode_metadata_record
from tidegate.codec.log.tables.settings import CONFIG

GOOD = "request 0000000f0012000000000007000568656c6c6f"


def run(*args: str, given: bytes | str = b"") -> Result:
    return CliRunner().invoke(tidegate, ["inspect", *args], input=given)


def test_request_from_standard_input() -> None:
    result = run(given=GOOD)
    assert (result.exit_code, result.stderr) == (0, "")
    assert result.stdout.splitlines()[0] == "line 1: request ApiVersions v0"
    assert '      12  000568656c6c6f        client_id: "hello"' in result.stdout
    assert f"echo {GOOD} | tidegate inspect" in run("--help").stdout


def test_output_is_as_documented() -> None:
    (example,) = blocks("console", ROOT / "docs/reference/commands.md", "inspect")
    command, _, shown = example.partition("\n")
    given = command.removeprefix("$ echo ").removesuffix(" | tidegate inspect")
    assert run(given=given).stdout.rstrip() == shown.rstrip()


def test_malformed_field_is_named() -> None:
    output = run(given="request 0000000f0012000000000007000568656c6cff").stdout
    assert output.rstrip().splitlines()[-1] == "      18                      WRONG header.client_id: not UTF-8"


def test_malformed_data_exits_1() -> None:
    result = run(given=f"{GOOD}00\n{GOOD}")
    assert result.exit_code == 1
    assert "WRONG frame: 1 bytes left over" in result.stdout
    assert "line 2: request ApiVersions v0" in result.stdout


def test_invalid_line_exits_2() -> None:
    result = run(given="hello")
    assert result.exit_code == 2
    assert result.stderr.startswith("standard input: line 1: a line must be `request HEX`")


def test_unreadable_files_exit_2(tmp_path: Path) -> None:
    missing = run(str(tmp_path / "nothing"))
    assert (missing.exit_code, missing.stderr) == (2, f"{tmp_path}/nothing: No such file or directory\n")
    assert run(str(tmp_path)).exit_code == 2
    (tmp_path / "empty").touch()
    assert "empty; text with frames" in run(str(tmp_path / "empty")).stderr


def test_standard_input_is_limited(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(command, "STANDARD_INPUT_BYTES_MAX", 10)
    result = run(given=GOOD)
    assert (result.exit_code, result.stdout) == (2, "")
    assert "give it as FILE" in result.stderr


def test_metadata_segment_is_recognised_by_its_folder(tmp_path: Path) -> None:
    builder = DefaultRecordBatchBuilder(
        magic=2,
        compression_type=0,
        is_transactional=0,
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        batch_size=1 << 20,
    )
    value = encode_metadata_record(CONFIG, 0, {"name": "retention.ms", "value": "5"})
    builder.append(0, timestamp=1, key=None, value=value, headers=[])
    segment = tmp_path / "00000000000000000000.log"
    segment.write_bytes(builder.build())
    assert "ConfigRecord" not in run(str(segment)).stdout
    assert "type: 4 (ConfigRecord)" in run("--metadata", str(segment)).stdout
    folder = tmp_path / "__cluster_metadata-0"
    folder.mkdir()
    moved = segment.rename(folder / segment.name)
    assert "type: 4 (ConfigRecord)" in run(str(moved)).stdout


def test_help_has_an_example() -> None:
    assert "tidegate inspect --port 9092 capture.pcap" in run("--help").stdout


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "cp1252"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_text_as_editors_save_it(encoding, end):
    result = run(given=f"# caf\xe9{end}{GOOD} # {'x' * 70_000}{end}{GOOD}{end}".encode(encoding))
    assert (result.exit_code, result.stdout) == (0, run(given=f"\n{GOOD}\n{GOOD}").stdout)


@pytest.mark.parametrize(
    "text",
    [GOOD.upper(), f"\ufeff{GOOD}", GOOD.replace(" ", "\xa00x"), f" request\t{bytes.fromhex(GOOD[8:]).hex(':')} "],
)
def test_line_as_people_paste_it(text):
    assert run(given=text).stdout == run(given=GOOD).stdout


def test_wrong_line_in_a_file_is_named(tmp_path):
    (tmp_path / "frames").write_text(f"{GOOD}\r\n\rrequest 0\n{GOOD}\n")
    result = run(str(tmp_path / "frames"))
    assert result.exit_code == 2
    assert "line 3: HEX must have two hexadecimal digits per byte" in result.stderr


def test_text_without_frames_says_so():
    assert run(given="# later\n").stdout.startswith("no Kafka frames: ")


def test_trailing_bytes_of_librdkafka_are_a_note():
    result = run(given="request 000000150003000d0000000400036170700000000000010000")
    assert result.exit_code == 0
    assert "trailing: 3 bytes, not shown (Kafka ignores bytes after a request's body)" in result.stdout


@pytest.mark.parametrize(
    ("start", "message"),
    [
        (b"\x1f\x8b\x08\0", "compressed with gzip; unpack it first"),
        (b"\x89PNG\r\n\x1a\n\0", "neither text with frames"),
        (b"\0\0\0\x20ftypisom\0\0\2\0\0", "neither text with frames"),
        (GOOD.encode("utf-16"), "is UTF-16 text; save the file as UTF-8"),
        (b'{"json":"', "line 1: a line must be"),
    ],
)
def test_foreign_file_is_refused_by_its_first_bytes(tmp_path, start, message):
    data = start + b"x" * 8_000_000
    (tmp_path / "file").write_bytes(data)
    tracemalloc.start()
    try:
        results = [run(str(tmp_path / "file")), run(given=io.BytesIO(data))]
        assert tracemalloc.get_traced_memory()[1] < 2_000_000
    finally:
        tracemalloc.stop()
    assert [(result.exit_code, message in result.stderr) for result in results] == [(2, True)] * 2
