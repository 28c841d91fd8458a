"""A file on a failing disk does not count as missing, on any Python."""

import errno
import os
from pathlib import Path
from types import SimpleNamespace

import pytest
from swarm_api.files._presence import is_there
from swarm_api.node_file import NodeFile
from swarm_api.project.build_context import BuildInputError, ignored_by
from swarm_api.spec.written_data import NO_IDENTITY
from swarm_api.types_pb2 import PATH_KIND_FILE
from swarm_worker.rpc.mount_sources import _identify_path
from swarm_worker.volumes.copying import Receiver
from swarm_worker.volumes.data_folders import data_folder
from swarm_worker.volumes.identity import identify_volume
from swarm_worker.volumes.staging import Staging, clear_noted
from swarm_worker.volumes.swap import undo_swaps


@pytest.fixture
def make_unreadable(monkeypatch):
    failing, real_stat = set(), os.stat

    def stat(path, **options):
        if str(path) in failing:
            raise OSError(errno.EIO, "Input/output error", str(path))
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)
    # As on Python 3.14, so that these tests can fail on the older ones too.
    monkeypatch.setattr(Path, "exists", lambda path: os.path.exists(path))
    monkeypatch.setattr(Path, "is_dir", lambda path: os.path.isdir(path))
    return lambda *paths: failing.update(map(str, paths))


def test_only_a_path_that_leads_nowhere_is_missing(tmp_path: Path, make_unreadable) -> None:
    (tmp_path / "file").touch()
    (tmp_path / "loop").symlink_to("loop")
    assert [is_there(tmp_path / name) for name in ("file", "other", "file/in", "loop")] == [True, False, False, False]
    make_unreadable(tmp_path / "file")
    with pytest.raises(OSError, match="Input/output"):
        is_there(tmp_path / "file")


def test_a_volume_is_not_reported_as_lost(tmp_path: Path, make_unreadable) -> None:
    files = tmp_path / "volumes/db/_data"
    files.mkdir(parents=True)
    make_unreadable(files)
    assert identify_volume("db", str(files), "cluster").id == NO_IDENTITY


def test_a_swap_is_not_taken_for_undone(tmp_path: Path, make_unreadable) -> None:
    journal = tmp_path / "swap.json"
    journal.write_text(f'{{"marks": [], "folders": [["{tmp_path}/data", "{tmp_path}/private", 1]]}}')
    make_unreadable(tmp_path / "private/files")
    assert not undo_swaps(tmp_path)
    assert journal.exists()


def test_a_node_is_not_taken_for_a_new_machine(tmp_path: Path, make_unreadable) -> None:
    make_unreadable(tmp_path / "node.json")
    with pytest.raises(OSError, match="Input/output"):
        NodeFile.exists(tmp_path)


def test_journals_that_cannot_be_listed_are_not_taken_for_undone(tmp_path: Path, monkeypatch) -> None:
    def fail(_folder):
        raise OSError(errno.EIO, "Input/output error")

    assert undo_swaps(tmp_path / "never-made")
    with monkeypatch.context() as patch:
        patch.setattr(os, "listdir", fail)
        patch.setattr(os, "scandir", fail)
        is_undone = undo_swaps(tmp_path)
    assert not is_undone


def test_a_hidden_folder_of_journals_is_not_taken_for_missing(tmp_path: Path, make_unreadable) -> None:
    make_unreadable(tmp_path / "swaps")
    assert not undo_swaps(tmp_path / "swaps")


def test_a_folder_is_not_taken_for_a_file_or_a_new_one(tmp_path, make_unreadable):
    (folder := tmp_path / "data").mkdir()
    make_unreadable(folder)
    assert _identify_path(str(folder)).path_kind != PATH_KIND_FILE
    with pytest.raises(OSError, match="Input/output"):
        data_folder(str(folder), tmp_path / "state", follows_links=True)


def test_gathered_files_are_not_taken_for_deleted(tmp_path, make_unreadable):
    staging, note = Staging(tmp_path / "data", "next"), tmp_path / "notes/restore"
    staging.files.mkdir(parents=True)
    staging.note_as(note)
    make_unreadable(tmp_path / "next")
    with pytest.raises(OSError, match="Input/output"):
        staging.clear()
    clear_noted(note)
    assert note.is_symlink()


def test_a_copy_is_not_taken_for_one_that_has_not_begun(tmp_path, make_unreadable):
    make_unreadable(tmp_path / "incoming.progress")
    with pytest.raises(OSError, match="Input/output"):
        Receiver(tmp_path / "data")


def test_a_build_does_not_go_on_without_its_rules(tmp_path, make_unreadable):
    make_unreadable(tmp_path / ".dockerignore")
    with pytest.raises(BuildInputError, match="dockerignore cannot be read: Input/output"):
        ignored_by(SimpleNamespace(context=str(tmp_path), dockerfile=str(tmp_path / "Dockerfile")))
