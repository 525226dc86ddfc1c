"""A directory in memory behaves like a real directory, and so does the directory that tests crash."""

import pytest

from tests.support.crashing_disk import CrashingDisk
from tidegate.backend.storage.disk import FileDisk
from tidegate.backend.storage.errors import DiskFailed
from tidegate.backend.storage.memory_disk import MemoryDisk


@pytest.fixture(params=["real", "memory", "crashing"])
def disk(request, tmp_path):
    return {"real": FileDisk(tmp_path), "memory": MemoryDisk(), "crashing": CrashingDisk()}[request.param]


def test_writes_and_reads(disk):
    file = disk.open("a", create=True)
    file.write(0, b"abcdef")
    file.write(4, b"XYZ")
    assert (file.size, file.read(2, 100), file.read(100, 1)) == (7, b"cdXYZ", b"")
    file.truncate(3)
    assert file.read(0, 100) == b"abc"
    file.close()
    file = disk.open("a", create=True)
    assert file.size == 0
    with pytest.raises(DiskFailed, match="cannot read"):
        file.read(-1, 1)
    file.close()


def test_names(disk):
    for name in "cab":
        file = disk.open(name, create=True)
        file.write(0, name.encode())
        file.close()
    disk.rename("a", "b")
    disk.remove("c")
    file = disk.open("b")
    assert (disk.names(), file.read(0, 100)) == (["b"], b"a")
    file.close()
    with pytest.raises(DiskFailed, match="cannot open"):
        disk.open("a")
