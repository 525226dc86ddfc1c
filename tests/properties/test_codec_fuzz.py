"""Invalid input raises a `CodecError` with offset and field, and nothing else: 100 000 inputs, nightly ten million.

Inputs that found new behaviour are kept in `codec_corpus.tsv`, with the exact error message.
"""

import os
from pathlib import Path
from typing import Final

import pytest

from tests.support.fuzz import Fuzz, targets_by_name
from tidegate.codec.errors import CodecError

NIGHTLY: Final = bool(os.environ.get("TIDEGATE_NIGHTLY"))
INPUTS: Final = 10_000_000 if NIGHTLY else 100_000
SEED: Final = 20261130
CORPUS: Final = Path(__file__).with_name("codec_corpus.tsv")


@pytest.mark.no_cover
@pytest.mark.timeout(3600 if NIGHTLY else 300)
@pytest.mark.slow
def test_damaged_input_raises_only_codec_errors() -> None:
    for target, data, fault in Fuzz(SEED).run(INPUTS):
        pytest.fail(f"{target.name}: {data.hex()}: {fault!r}")


def test_corpus_gives_the_same_results() -> None:
    rows = [line.split("\t") for line in CORPUS.read_text().splitlines() if not line.startswith("#")]
    assert len(rows) > 200
    targets = targets_by_name()
    said = []
    for name, data, _ in rows:
        try:
            targets[name].read(bytes.fromhex(data))
            said.append([name, data, "read"])
        except CodecError as error:
            said.append([name, data, str(error)])
    assert said == rows
