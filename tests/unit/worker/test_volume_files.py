"""The files of volumes on their way to another node, and to a backup and back."""

import gzip
import io
import os
import stat
import subprocess
from collections.abc import Iterable
from pathlib import Path

import pytest
from swarm_api.streams.volume_file import DamagedArchiveError, read_archive, write_archive
from swarm_api.volumes_pb2 import FilePart, VolumeChunk
from swarm_worker.volumes import copying
from swarm_worker.volumes.copying import DamagedError, Receiver, frames
from swarm_worker.volumes.reader import ChangedError, disk_usage, read_folder
from swarm_worker.volumes.writer import write_chunk

from tests.volume_files import described, fill

pytestmark = pytest.mark.long

TAR = ["tar", "--xattrs", "--xattrs-include=*", "--numeric-owner"]


@pytest.fixture
def source(tmp_path: Path) -> Path:
    fill(tmp_path / "source")
    return tmp_path / "source"


@pytest.fixture
def target(tmp_path: Path) -> Path:
    (tmp_path / "target" / "_data").mkdir(parents=True)
    return tmp_path / "target" / "_data"


def receive(target: Path, received: Iterable[bytes]) -> None:
    receiver = Receiver(target)
    try:
        for frame in received:
            receiver.take(frame)
    finally:
        receiver.close()


def resume(source: Path, target: Path) -> int:
    """Copy the rest; how many frames that took."""
    rest = list(frames(source, Receiver(target).progress.copied_bytes))
    receive(target, rest)
    return sum(map(bool, rest))


def archive_of(folder: Path) -> bytes:
    file = io.BytesIO()
    write_archive(read_folder(folder), file)
    return file.getvalue()


def test_a_copy_has_everything_and_is_never_written_again(source: Path, target: Path) -> None:
    resume(source, target)
    assert described(target) == described(source)
    (target / "new").touch()
    assert Receiver(target).progress.is_complete
    receive(target, [])
    assert (target / "new").exists()


def test_a_size_is_what_du_says(source: Path) -> None:
    assert disk_usage(source) == int(subprocess.check_output(["du", "-sB1", source]).split()[0])


def test_a_receiver_that_died_resumes_at_its_checkpoint(
    source: Path, target: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(copying, "CHECKPOINT_CHUNKS", 4)
    receiver, whole = Receiver(target), list(frames(source))
    for frame in whole:
        receiver.take(frame)
    assert not list(target.iterdir())
    assert resume(source, target) == len(whole) - 4
    assert described(target) == described(source)


def test_a_corrupted_chunk_is_sent_again(source: Path, target: Path) -> None:
    whole = list(frames(source))
    whole[3] = whole[3][:999] + bytes([whole[3][999] ^ 1]) + whole[3][1000:]
    with pytest.raises(DamagedError, match="chunk 4"):
        receive(target, whole)
    assert resume(source, target) == len(whole) - 3
    assert described(target) == described(source)


def test_a_source_that_changed_between_attempts_is_copied_from_its_start(source: Path, target: Path) -> None:
    receive(target, list(frames(source))[:3])
    (source / "a" / "large").rename(source / "a" / "lange")
    with pytest.raises(DamagedError):
        resume(source, target)
    resume(source, target)
    assert described(target) == described(source)


def test_a_change_during_the_reading_is_noticed(source: Path) -> None:
    chunks = read_folder(source)
    next(chunks)
    os.truncate(source / "hard", 5)
    with pytest.raises(ChangedError):
        list(chunks)


def test_a_container_cannot_lead_the_reader_out_of_the_volume(source: Path, target: Path) -> None:
    (source / "a" / "secret").touch()
    (target / "secret").write_text("of the node")
    chunks = read_folder(source, live=True)
    next(chunks)
    (source / "a").rename(source / "b")
    (source / "a").symlink_to(target)
    assert not any(b"of the node" in part.data for chunk in chunks for part in chunk.parts)


@pytest.mark.parametrize(
    "evil",
    [
        FilePart(path=b"../secret"),
        FilePart(path=b"/secret"),
        FilePart(path=b"up/secret"),
        FilePart(path=b"link"),
        FilePart(path=b"fifo"),
        FilePart(path=b"up", mode=stat.S_IFDIR),
        FilePart(path=b"x", same_as=b"../secret"),
        FilePart(path=b"x", same_as=b"up/secret"),
        FilePart(path=b"", mode=stat.S_IFLNK, link_target=b"/"),
        FilePart(path=b"x\0"),
        FilePart(path=b"x", offset=-1),
        FilePart(path=b"x/" * 999 + b"x"),
    ],
)
def test_no_chunk_reaches_out_of_the_volume(target: Path, evil: FilePart) -> None:
    (target.parent / "secret").write_text("of the node")
    (target / "up").symlink_to("..")
    (target / "link").symlink_to("../secret")
    os.mkfifo(target / "fifo")
    before = described(target.parent)
    evil.mode, evil.data = evil.mode or stat.S_IFREG, b"evil"
    with pytest.raises(OSError, match="Errno"):
        write_chunk(target, VolumeChunk(parts=[evil]))
    after = described(target.parent)
    assert (after["."], after["secret"]) == (before["."], before["secret"])


@pytest.mark.parametrize("maker", ["backup", "tar"])
def test_a_restore_has_everything(source: Path, target: Path, maker: str) -> None:
    by_tar = [*TAR, "--posix", "-czSC", str(source), "."]
    for chunk in read_archive(io.BytesIO(archive_of(source) if maker == "backup" else subprocess.check_output(by_tar))):
        write_chunk(target, chunk)
    assert described(target) == described(source)


def test_tar_reads_a_backup(source: Path, target: Path) -> None:
    (source / "dangling").unlink()  # tar makes such links last, which changes the time of their folder
    (source / "soft").unlink()
    subprocess.run([*TAR, "-xzpC", target], input=archive_of(source), check=True)
    assert described(target) == described(source)


def test_a_damaged_backup_has_no_last_chunk(source: Path) -> None:
    whole = archive_of(source)
    flipped = whole[:99_999] + bytes([whole[99_999] ^ 1]) + whole[100_000:]
    for damaged in (b"", b"text", whole[:-1], whole[:99_999], flipped, gzip.compress(gzip.decompress(whole)[:99_999])):
        with pytest.raises(DamagedArchiveError, match="is damaged"):
            any(chunk.is_last for chunk in read_archive(io.BytesIO(damaged)))


def test_what_deploys_have_set_aside_moves_with_the_volume(source, target):
    fill(source.with_name("removed"))
    receive(target, list(frames(source))[:3])
    resume(source, target)
    assert described(target.with_name("removed")) == described(source.with_name("removed"))
    assert described(target) == described(source)
