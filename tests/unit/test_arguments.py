"""Mistakes in the arguments that `Factory` and `wait` share."""

from functools import partial
from pathlib import Path

import pytest

from tidegate import ConsistencyContextStore, Factory, wait

CALLS = [wait, partial(Factory, ConsistencyContextStore()), partial(Factory, ConsistencyContextStore.empty())]


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("file", ["client.properties", Path("client.properties")])
def test_a_file_as_security_points_to_command_config(call, file):
    with pytest.raises(TypeError, match=r"^security must be a dict, not \w+; pass a file as command_config$"):
        call(security=file)
