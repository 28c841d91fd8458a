"""The disk of a manager of an earlier build: today's reads it and continues with it."""

import tarfile
from pathlib import Path

import pytest
from swarm_manager.core.state.codec import load
from swarm_manager.core.state.machine import Committed
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import LocalDisk
from swarm_manager.raft.storage.encrypted_disk import open_folder
from swarm_manager.store.offline import read_offline

from tests.unit.core.record_history import after_head, objects_of
from tests.unit.manager.test_store import creation, service, started

DATA = Path(__file__).parents[2] / "data"
RECORDED = sorted(folder.name for folder in DATA.glob("schema*"))


def unpack(name: str, folder: Path) -> bytes:
    """The manager's `keys` and `raft` below the folder; the state that they hold, as it was written."""
    with tarfile.open(DATA / name / "manager.tar.xz") as archive:
        archive.extractall(folder)
    return (folder / "state").read_bytes()


@pytest.mark.parametrize("name", RECORDED)
async def test_a_manager_goes_on_with_a_recorded_disk(tmp_path: Path, name: str) -> None:
    written = unpack(name, tmp_path)
    async with started(tmp_path) as store:
        assert objects_of(store.snapshot) == after_head(written)
        assert isinstance(await store.propose(creation(service("new")).change_set), Committed)
    async with started(tmp_path, compact_entries=2) as store:
        assert set(store.snapshot.services) == {"new", *load(written).services}
        await store.propose(creation(service("newer")).change_set)
    async with started(tmp_path) as store:  # a snapshot of its own by now
        assert set(store.snapshot.services) == {"new", "newer", *load(written).services}


@pytest.mark.parametrize("name", RECORDED)
def test_a_recorded_disk_is_read_for_a_recovery(tmp_path: Path, name: str) -> None:
    written = unpack(name, tmp_path)
    disk = open_folder(tmp_path / "raft", KeyFile(LocalDisk(tmp_path / "keys")))
    held = read_offline(disk)
    assert objects_of(held.state) == after_head(written)
    disk.close()
