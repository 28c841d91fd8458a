"""The volume of an empty folder has that folder's owner and mode, as a bind would."""

import os
import stat
from types import SimpleNamespace

import pytest
from swarm_api.types_pb2 import FileTarget, Mount
from swarm_worker.tasks.scratch import Scratch, folder_owners
from swarm_worker.volumes.first_owner import give_owner_once


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "_data").mkdir()
    return tmp_path / "_data"


def owner(mode):
    return FileTarget(uid=str(os.getuid()), gid=str(os.getgid()), mode=mode)


def mode_of(folder):
    return stat.S_IMODE(folder.stat().st_mode)


def test_a_change_by_a_container_lasts_until_the_checkout_has_another_owner(folder):
    give_owner_once(folder, owner(0o700))
    assert mode_of(folder) == 0o700
    folder.chmod(0o777)
    give_owner_once(folder, owner(0o700))
    assert mode_of(folder) == 0o777
    give_owner_once(folder, owner(0o750))
    assert mode_of(folder) == 0o750
    assert not any(folder.iterdir())


def test_a_dump_is_loaded_into_a_folder_with_that_owner(folder):
    mount = Mount(type=Mount.TYPE_VOLUME, source="data", volume_no_copy=True, volume_owner=owner(0o700))
    scratch = Scratch(SimpleNamespace(files=folder), folder.with_name("note"), present=None, began_empty=True)
    scratch.prepare("postgres", folder_owners([mount])["data"])
    assert mode_of(folder) == 0o700
