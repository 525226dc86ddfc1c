"""Lets a release write its fixtures: `python -m tests.releases.record NAME CHECKOUT`. Its stored data never changes."""

import json
import shutil
import sys
import tempfile
from pathlib import Path

from confluent_kafka import admin

from tests.releases.version import HERE, Version, client_of, contents, get, results

# A snapshot after the usual number of records would need a log of some hundred kilobytes.
EARLY_SNAPSHOT = """
import importlib, importlib.util, sys
from tidegate.cli import main
importlib.import_module("tidegate.backend.app" if importlib.util.find_spec("tidegate.backend") else "backend.app")
for module in list(sys.modules.values()):
    if "SNAPSHOT_RECORDS" in vars(module):
        module.SNAPSHOT_RECORDS = 30
main()
"""


def write(client, name, partitions):
    acl = admin.AclBinding("topic", name, "literal", f"User:{name}", "*", "read", "allow")
    results(client.create_acls([acl]))
    scram = admin.ScramCredentialInfo(admin.ScramMechanism.SCRAM_SHA_256, 4096 + partitions)
    results(client.alter_user_scram_credentials([admin.UserScramCredentialUpsertion(name, scram, b"example")]))
    results(client.create_topics([admin.NewTopic(name, partitions, config={"retention.ms": f"{partitions}000000"})]))


def record(folder, checkout, version):
    folder.mkdir()
    for file in (*checkout.glob("config/examples/*.yaml"), *checkout.glob("deploy/[bs]*.yaml")):
        shutil.copy(file, folder / f"{file.parent.name}-{file.name}")
    (folder / "interface.txt").write_text("".join(f"{fact}\n" for fact in sorted(version.interface())))
    with (
        version.backend(data_dir=folder / "data", program=("-c", EARLY_SNAPSHOT)) as backend,
        version.sidecar(backend, state_file=folder / "state.json") as sidecar,
    ):
        client = client_of(sidecar)
        write(client, "in-snapshot", 25)
        write(client, "in-log", 2)
        (folder / "contents.json").write_text(json.dumps(contents(sidecar), sort_keys=True) + "\n")
        if token := get(sidecar, "/token"):
            (folder / "token.json").write_text(token)


if __name__ == "__main__":
    name, checkout = sys.argv[1], Path(sys.argv[2]).resolve()
    with tempfile.TemporaryDirectory() as scratch:
        record(HERE / name, checkout, Version(checkout, Path(scratch)))
