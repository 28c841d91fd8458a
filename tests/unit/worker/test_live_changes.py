"""Files that change while a live backup reads them are counted."""

import pytest
from swarm_worker.volumes.reader import Changes, read_folder


@pytest.fixture
def data(tmp_path):
    for name in ("a/1", "photos/1", "z/1"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    (tmp_path / "log").write_bytes(b"x" * 3_000_000)
    return tmp_path


def read_during(folder, change):
    """Make the change in the middle of `log`; return the paths that were read, and the counts."""
    changes = Changes()
    chunks = read_folder(folder, live=True, changes=changes)
    first = next(chunks)
    change()
    return {part.path for chunk in (first, *chunks) for part in chunk.parts}, changes


def test_files_at_rest_count_as_nothing(data):
    assert read_during(data, lambda: None)[1] == Changes()


def test_a_renamed_folder_is_read_under_its_new_name(data):
    paths, changes = read_during(data, lambda: (data / "photos").rename(data / "album"))
    assert b"album/1" in paths
    assert changes.vanished == 1


def test_a_file_that_is_cut_counts(data):
    assert read_during(data, lambda: (data / "log").write_bytes(b""))[1].changed


def test_a_file_that_moves_behind_the_reader_counts(data):
    paths, changes = read_during(data, lambda: (data / "z/1").rename(data / "a/2"))
    assert not paths & {b"z/1", b"a/2"}
    assert changes.changed
