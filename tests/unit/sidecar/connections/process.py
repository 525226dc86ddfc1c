"""Looks at the ports of a running sidecar, and upgrades the sidecar."""

import asyncio
import os
import signal
import socket
import urllib.request

import yaml

from tests.support.waiting import PATIENCE_S


def refuses(address):
    try:
        socket.create_connection(address, PATIENCE_S).close()
    except ConnectionRefusedError:
        return True
    except ConnectionResetError:
        pass
    return False


async def until_port(address, *, refusing):
    async with asyncio.timeout(PATIENCE_S):
        while refuses(address) != refusing:  # noqa: ASYNC110 - only a connection tells
            await asyncio.sleep(0.02)


async def upgraded(sidecar, until_line="tidegate ready"):
    start = len(sidecar.log)
    os.kill(sidecar.pid, signal.SIGUSR2)
    return await asyncio.to_thread(sidecar.wait_for_line, until_line, start=start, timeout_s=PATIENCE_S)


def change(sidecar, section, **keys):
    tree = yaml.safe_load(sidecar.file.read_text())
    (tree[section][0] if section == "listeners" else tree[section]).update(keys)
    sidecar.file.write_text(yaml.safe_dump(tree))


def get(address, path):
    with urllib.request.urlopen(f"http://{address}{path}", timeout=PATIENCE_S) as response:
        return yaml.safe_load(response)
