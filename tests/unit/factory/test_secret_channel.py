"""The channel on which a program offers secrets to its sidecar."""

import subprocess
import sys

WITHOUT_STANDARD_ERROR = """
import os
from tidegate.child_sidecar.secret_channel import SecretChannel
os.close(2)
channel = SecretChannel()
try:
    os.write(2, b"a log line")
except OSError:
    pass
channel.offer("secret")
print(os.read(channel.childs_end, 100).decode())
"""


def test_log_lines_are_not_offered():
    assert subprocess.check_output([sys.executable, "-c", WITHOUT_STANDARD_ERROR], text=True) == "secret\n"
