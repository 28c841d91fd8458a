"""Copies into and out of containers: the names that docker cp gives, and archives that no one should trust."""

import io
import os
import subprocess
import sys
import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest
from swarm_api.containers_pb2 import PutArchiveRequest
from swarm_api.streams.payloads import MAX_MESSAGE_BYTES
from swarm_cli.errors import CliError
from swarm_cli.local.archives import Place, local_place, packed, placed, read_stdin, top_entry, unpack

FILE, FOLDER, NOTHING = {}, {"is_folder": True}, {"exists": False}


@pytest.mark.parametrize(
    ("source", "target", "result"),
    [
        (("a/app.log", FILE), ("logs", FOLDER), ("logs", "")),
        (("a/app.log", FILE), ("logs/old", FILE), ("logs", "old")),
        (("a/app.log", FILE), ("new", NOTHING), (".", "new")),
        (("a/app.log", FILE), ("new/", NOTHING), "There is no folder new/"),
        (("a/logs", FOLDER), ("x/new/", NOTHING), ("x", "new")),
        (("a/logs", FOLDER), ("x/new", NOTHING), ("x", "new")),
        (("a/logs", FOLDER), ("x/file", FILE), "x/file is not a folder"),
        (("a/logs/.", FOLDER), ("/", FOLDER), ("/", "")),
    ],
)
def test_the_place_of_a_copy_is_that_of_docker_cp(
    source: tuple[str, dict[str, bool]], target: tuple[str, dict[str, bool]], result: object
) -> None:
    places = Place(source[0], **source[1]), Place(target[0], **target[1])
    if isinstance(result, str):
        with pytest.raises(CliError, match=result):
            placed(*places)
    else:
        assert placed(*places) == result


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A folder with all kinds of files."""
    top = tmp_path / "site"
    (top / "deep" / "empty").mkdir(parents=True)
    (top / "index.html").write_bytes(b"x" * 700_001)
    (top / "deep" / "run").write_text("#!/bin/sh\n")
    (top / "deep" / "run").chmod(0o755)
    os.link(top / "index.html", top / "same.html")
    (top / "zone").symlink_to("/usr/share/zoneinfo")
    return top


@pytest.mark.parametrize(("source", "own_name", "new_name"), [("", "site", "copy"), ("/.", ".", "copy"), ("", "x", "")])
def test_a_copy_has_all_that_the_original_has(tree: Path, source: str, own_name: str, new_name: str) -> None:
    chunks = packed(f"{tree}{source}", own_name, follow=False, keep_owner=False)
    (tree.parent / "out").mkdir()
    unpack(chunks, str(tree.parent / "out"), own_name, new_name, keep_owner=False)
    copy = tree.parent / "out" / (new_name or own_name)
    assert sorted(str(one.relative_to(copy)) for one in copy.rglob("*")) == sorted(
        str(one.relative_to(tree)) for one in tree.rglob("*")
    )
    assert (copy / "index.html").read_bytes() == (tree / "index.html").read_bytes()
    assert (copy / "index.html").samefile(copy / "same.html")
    assert (copy / "deep" / "run").stat().st_mode == (tree / "deep" / "run").stat().st_mode
    assert (copy / "zone").readlink() == Path("/usr/share/zoneinfo")
    assert (copy / "deep").stat().st_mtime == pytest.approx((tree / "deep").stat().st_mtime, abs=1)


def test_a_single_file_takes_its_new_name(tree: Path) -> None:
    chunks = packed(str(tree / "index.html"), "page", follow=False, keep_owner=True)
    unpack(chunks, str(tree), "page", "deep/copy", keep_owner=True)
    assert (tree / "deep" / "copy").read_bytes() == (tree / "index.html").read_bytes()


def archive(*entries: tuple[str, bytes | str | Path]) -> Iterator[bytes]:
    """Files with their content, symbolic links (text) and hard links (paths) with their target."""
    made = io.BytesIO()
    with tarfile.open(fileobj=made, mode="w") as tar:
        for name, content in entries:
            info = tarfile.TarInfo(name)
            if isinstance(content, str):
                info.type, info.linkname = tarfile.SYMTYPE, content
                tar.addfile(info)
            elif isinstance(content, Path):
                info.type, info.linkname, info.mode = tarfile.LNKTYPE, str(content), 0o777
                tar.addfile(info)
            else:
                info.size, info.mode = len(content), 0o4755
                tar.addfile(info, io.BytesIO(content))
    yield made.getvalue()


@pytest.mark.parametrize(
    "entries",
    [
        [("logs/out", "../../secret"), ("logs/out/key", b"stolen")],
        [("../secret/key", b"stolen")],
        [("logs/../../secret/key", b"stolen")],
    ],
)
def test_no_archive_writes_outside_of_its_target(tmp_path: Path, entries: list[tuple[str, bytes | str]]) -> None:
    (tmp_path / "secret").mkdir()
    (tmp_path / "here").mkdir()
    with pytest.raises(CliError, match="leads out of the target"):
        unpack(archive(*entries), str(tmp_path / "here"), "logs", "", keep_owner=False)
    assert not list((tmp_path / "secret").iterdir())


def test_a_hard_link_to_a_symbolic_link_does_not_change_the_file_behind_it(tmp_path: Path) -> None:
    key = tmp_path / "key"
    key.touch(0o600)
    before = key.stat()
    unpack(archive(("logs/a", str(key)), ("logs/b", Path("logs/a"))), str(tmp_path), "logs", "", keep_owner=False)
    assert key.stat() == before
    assert (tmp_path / "logs" / "b").readlink() == key


@pytest.mark.parametrize("name", ["", "copy"])
@pytest.mark.parametrize("entry", [(".profile", b"theirs"), ("log", Path(".profile"))])
def test_no_archive_reaches_what_is_next_to_it(tmp_path: Path, name: str, entry: tuple[str, bytes | Path]) -> None:
    (tmp_path / ".profile").write_text("mine")
    with pytest.raises(CliError, match="leads out of the target"):
        unpack(archive(entry), str(tmp_path), "log", name, keep_owner=False)
    assert (tmp_path / ".profile").read_text() == "mine"


def test_a_target_that_is_a_link_to_a_folder_stays_one(tree: Path) -> None:
    (real := tree.parent / "real").mkdir()
    (link := tree.parent / "link").symlink_to(real)
    unpack(packed(str(tree), ".", follow=False, keep_owner=False), str(link), ".", "", keep_owner=False)
    assert (real / "index.html").exists()


def test_a_link_from_an_earlier_copy_is_replaced_and_not_followed(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("mine")
    (tmp_path / "here").mkdir()
    unpack(archive(("log", "../secret")), str(tmp_path / "here"), "log", "", keep_owner=False)
    unpack(archive(("log", b"theirs")), str(tmp_path / "here"), "log", "", keep_owner=False)
    assert (tmp_path / "secret").read_text() == "mine"
    assert (tmp_path / "here" / "log").read_bytes() == b"theirs"
    assert (tmp_path / "here" / "log").stat().st_mode & 0o7777 == 0o755, "no one's rights come with it"


@pytest.mark.parametrize(("path", "top"), [("e", "e"), ("/a/e/", "e"), ("/e/sub/..", "e"), ("/e/./", "."), ("/", ".")])
def test_the_top_entry_follows_from_the_path(path: str, top: str) -> None:
    assert top_entry(path) == top


def test_a_local_place_says_what_is_there(tmp_path: Path) -> None:
    assert local_place(str(tmp_path)) == Place(str(tmp_path), is_folder=True)
    assert not local_place(str(tmp_path / "x")).exists


def test_a_command_can_end_while_it_waits_for_standard_input() -> None:
    waiting = """
import threading
from swarm_cli.local.archives import read_stdin
chunks = read_stdin()
print(len(next(chunks)), flush=True)
threading.Thread(target=next, args=(chunks,), daemon=True).start()
"""
    with subprocess.Popen([sys.executable, "-c", waiting], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin is not None
        process.stdin.write(bytes(300_000))  # a first chunk, and a part of the next
        process.stdin.flush()
        assert process.wait(30) == 0


def test_managers_take_the_chunks_of_a_file_and_of_standard_input(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "large"
    file.write_bytes(bytes(3 * MAX_MESSAGE_BYTES))
    with file.open() as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        chunks = [*read_stdin(), *packed(str(file), "large", follow=False, keep_owner=False)]
    assert max(PutArchiveRequest(data=chunk).ByteSize() for chunk in chunks) <= MAX_MESSAGE_BYTES


@pytest.mark.skipif(os.geteuid() != 0, reason="only root gives files away")
def test_owners_of_folders_files_and_links_are_kept(tmp_path: Path) -> None:
    source = tmp_path / "source"
    (source / "folder").mkdir(parents=True)
    (source / "file").touch()
    (source / "link").symlink_to("file")
    names = (".", "folder", "file", "link")
    for name in names:
        os.lchown(source / name, 1234, 5678)
    unpack(packed(str(source), "copy", follow=False, keep_owner=True), str(tmp_path), "copy", "", keep_owner=True)
    copied = [(tmp_path / "copy" / name).lstat() for name in names]
    assert {(status.st_uid, status.st_gid) for status in copied} == {(1234, 5678)}
