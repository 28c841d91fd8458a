"""Whatever a node sends, the files of a command stay in their folder, and out of `.git`."""

import os
import stat
from contextlib import suppress

import pytest
from swarm_api.volumes_pb2 import FilePart
from swarm_cli.local.checkout_writer import BadFilesError, CheckoutWriter


def file(path, data=b"new", **keys):
    return FilePart(path=os.fsencode(path), mode=stat.S_IFREG | 0o644, data=data, **{"size_bytes": len(data)} | keys)


def link(path, target):
    return FilePart(path=path.encode(), mode=stat.S_IFLNK | 0o777, link_target=target.encode())


def tree(folder):
    return {str(path.relative_to(folder)): path.is_file() and path.read_bytes() for path in folder.rglob("*")}


@pytest.fixture
def out(tmp_path):
    for folder in ("project/out/.git", "project/out/real", "elsewhere"):
        (tmp_path / folder).mkdir(parents=True)
    (tmp_path / "elsewhere/key").write_text("secret")
    (tmp_path / "project/out/folder").symlink_to(tmp_path / "elsewhere")
    (tmp_path / "project/out/file").symlink_to(tmp_path / "elsewhere/key")
    return tmp_path / "project/out"


def write(out, parts, source="", *, is_file=False):
    return CheckoutWriter(out.parent, out / source, is_file=is_file).write(parts, is_all_or_nothing=False)


@pytest.mark.parametrize(
    "parts",
    [
        [file("../x")],
        [file("real/../../x")],
        [file("/x")],
        [file("")],
        [file("a\0b")],
        [file(".git/hooks/pre-commit")],
        [file("real/.GIT/config")],
        [file(".g\u200cit/config")],
        [file("real/.git")],
        [file("folder/key")],
        [file("file")],
        [file(".raftswarm-sent"), file("real/__pycache__/a.pyc")],
        [link("a", "/etc/passwd"), link("b", "../x"), link("c", "folder/../x"), link("real/d", "../../x")],
        [FilePart(path=b"disk", mode=stat.S_IFBLK | 0o666)],
        [file("whole"), file("cut", size_bytes=9)],
        [file("whole"), file("cut", size_bytes=9, has_more=True)],
    ],
    ids=lambda parts: ascii(parts[-1].path),
)
def test_nothing_is_written(out, tmp_path, parts):
    before = tree(tmp_path)
    with suppress(BadFilesError):
        write(out, parts)
    assert tree(tmp_path) == before


def test_no_file_goes_through_a_link_that_arrives_with_it(out):
    assert write(out, [link("a", ".git"), file("a/config")]).failed
    assert not any((out / ".git").iterdir())


def test_a_mounted_link_is_not_followed_and_a_mounted_file_gets_no_neighbours(out, tmp_path):
    before = tree(tmp_path)
    assert write(out, [file("x")], "folder").failed
    with pytest.raises(BadFilesError):
        write(out, [file("other")], "real/mine", is_file=True)
    assert tree(tmp_path) == before


def test_a_database_never_meets_the_journal_of_another(out):
    (out / "app.db-wal").write_text("mine")
    assert write(out, [file("app.db", b"SQLite format 3\0")]).failed
    assert not (out / "app.db").exists()
