"""Reads and writes Kafka's `meta.properties` file, which names the cluster and the node that own a directory.

The file is written once, and is compared with the configuration at every start.

    version=1
    cluster.id=4L6g3nShT-eMCtK--X86sw
    node.id=1
    directory.id=MrR-epGN8ZN5s5BBwydPsw

The file uses the syntax of Java properties. Source: Kafka's MetaProperties.
"""

import base64
import codecs
import uuid
from dataclasses import dataclass
from typing import Final, final

import javaproperties

from tidegate.backend.storage.disk import Disk, read_file, replace_file
from tidegate.backend.storage.errors import CorruptFile, WrongDirectory

FILE_NAME: Final = "meta.properties"
SIZE_MAX: Final = 1 << 20

_VERSION: Final = "1"


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class MetaProperties:
    """The content of `meta.properties`. As in Kafka, `directory_id` is a UUID in URL-safe base64 without padding."""

    cluster_id: str
    node_id: int
    directory_id: str


def random_directory_id() -> str:
    """Return a new random directory id.

    Like Kafka, this avoids the first hundred UUIDs, and ids that begin with a dash, which look like command-line
    options.
    """
    while True:
        number = uuid.uuid4()
        text = base64.urlsafe_b64encode(number.bytes).decode().rstrip("=")
        if not text.startswith("-") and number.int >= 100:
            return text


def save_meta_properties(disk: Disk, properties: MetaProperties) -> None:
    """Write `properties` to the `meta.properties` file, and sync the file to disk."""
    values = {
        "version": _VERSION,
        "cluster.id": properties.cluster_id,
        "node.id": str(properties.node_id),
        "directory.id": properties.directory_id,
    }
    replace_file(disk, FILE_NAME, javaproperties.dumps(values, timestamp=False).encode())


def load_meta_properties(disk: Disk) -> MetaProperties | None:
    """Read `meta.properties`. Return None if the file does not exist.

    Raises:
        CorruptFile: It is malformed or of another version.
    """
    if FILE_NAME not in disk.names():
        return None
    path = disk.path(FILE_NAME)
    content = read_file(disk, FILE_NAME, SIZE_MAX)
    try:
        values = javaproperties.loads(content.removeprefix(codecs.BOM_UTF8).decode("latin-1"))
    except javaproperties.InvalidUEscapeError:
        raise CorruptFile(path, 0, "a \\u is not followed by four hexadecimal digits") from None
    if values.get("version") != _VERSION:
        raise CorruptFile(path, 0, f"version is not {_VERSION}")
    missing = [key for key in ("cluster.id", "node.id", "directory.id") if not values.get(key)]
    if missing:
        raise CorruptFile(path, 0, f"{missing[0]} is missing")
    node_id = values["node.id"]
    if not (node_id.isascii() and node_id.isdigit() and len(node_id) <= 10):
        raise CorruptFile(path, 0, "node.id is no number")
    return MetaProperties(cluster_id=values["cluster.id"], node_id=int(node_id), directory_id=values["directory.id"])


def claim(disk: Disk, *, cluster_id: str, node_id: int, is_new: bool) -> MetaProperties:
    """Check that the directory `disk` belongs to the given cluster and node, and return the content of its
    `meta.properties` file. If the directory is new, create that file first.

    Args:
        disk: The node's directory.
        cluster_id: The configured cluster id.
        node_id: The configured node id.
        is_new: Whether the directory has no log yet.

    Raises:
        WrongDirectory: It belongs to another node or cluster, or has a log but no owner.
        CorruptFile: The file is malformed.
    """
    found = load_meta_properties(disk)
    path = disk.path(FILE_NAME)
    if found is None and not is_new:
        raise WrongDirectory(
            f"{path} is missing, though the directory has a log. Put the file back, or point data_dir elsewhere."
        )
    if found is None:
        found = MetaProperties(cluster_id=cluster_id, node_id=node_id, directory_id=random_directory_id())
        save_meta_properties(disk, found)
    if (found.cluster_id, found.node_id) != (cluster_id, node_id):
        raise WrongDirectory(
            f"{path} belongs to node {found.node_id} of cluster {found.cluster_id}, not to node {node_id} of cluster "
            f"{cluster_id}. Correct cluster_id or the node's id, or point data_dir elsewhere."
        )
    return found
