"""Programs that some tests need and that not every machine has."""

import os
import shutil
import subprocess
from functools import cache
from typing import Final

import pytest

REQUIRE: Final = "TIDEGATE_REQUIRE_PROGRAMS"


def program(name: str, package: str) -> str:
    """Returns the path of a program.

    Without it, the test is skipped; if TIDEGATE_REQUIRE_PROGRAMS names it, as in CI, it fails.

    Args:
        package: what to install, for the message.
    """
    found = shutil.which(name)
    if found is None:
        reason = f"{name} is missing: install {package}"
        if name in os.environ.get(REQUIRE, "").split():
            pytest.fail(f"{reason}, or take it out of {REQUIRE}", pytrace=False)
        pytest.skip(reason)
    return found


@cache
def openssl() -> str:
    """Returns the path of OpenSSL's command, as `program`."""
    found = program("openssl", "OpenSSL")
    if subprocess.run([found, "version"], capture_output=True, check=True).stdout.startswith(b"LibreSSL"):
        pytest.skip("this openssl is LibreSSL, which has other options: install OpenSSL")
    return found
