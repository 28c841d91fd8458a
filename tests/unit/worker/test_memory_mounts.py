"""Which copies would miss a tmpfs."""

import io
import tarfile
from pathlib import PurePosixPath

import pytest
from swarm_api.containers_pb2 import PathStat
from swarm_worker.rpc.memory_mounts import MemoryMounts
from swarm_worker.tasks.runtime import RefusedError


@pytest.fixture
async def mounts() -> MemoryMounts:
    async def stat(path: str) -> PathStat:
        return PathStat(link_target="/run" if path == "/var/run" else "")

    found = MemoryMounts(stat)
    await found.load({"/var/run": True, "/run/secrets/key": False})
    return found


@pytest.mark.parametrize("path", ["/run", "run/a/b", "//var/run/a", "/etc/../run/.", "/dev/shm/a"])
async def test_a_path_in_memory_is_refused(mounts: MemoryMounts, path: str) -> None:
    with pytest.raises(RefusedError, match="swarm-cli exec"):
        mounts.check(await mounts.resolve(path))


async def test_of_an_archive_only_entries_in_memory_are_refused(mounts: MemoryMounts) -> None:
    def check(name: str) -> None:
        mounts.check_archive(PurePosixPath("/"), io.BytesIO(tarfile.TarInfo(name).tobuf() + bytes(1024)))

    assert mounts.below(PurePosixPath("/")) == [PurePosixPath("/run")]
    check("runner")
    check("run/secrets/key")
    with pytest.raises(RefusedError, match="reaches /run,"):
        check("./run/a")
