"""Backups are read as they were written; every other file is refused in a sentence."""

import io
from pathlib import Path

import pytest
from swarm_api.backup_pb2 import BackupHead
from swarm_api.security import age
from swarm_api.security.backup_file import BackupFileError, read_backup, write_backup

PASSPHRASE = b"correct horse"
HEAD = BackupHead(schema_version=1, raftswarm_version="0.1.0", cluster_id="c1", index=7)
#: In the format of release 0.1.
BEFORE_AGE = Path(__file__).parents[2] / "data" / "backup_before_age"


def written(state: bytes = b"state " * 100) -> bytes:
    return b"".join(write_backup(HEAD, [state], PASSPHRASE, work_factor=1))


def read(data: bytes, passphrase: bytes = PASSPHRASE) -> tuple[BackupHead, bytes]:
    return read_backup(io.BytesIO(data), passphrase)


@pytest.mark.parametrize("state", [b"", b"state " * 100, b"state " * 100_000])
def test_what_was_written_is_read_again(state: bytes) -> None:
    assert read(written(state)) == (HEAD, state)


def test_a_backup_of_an_earlier_build_is_read() -> None:
    assert read(BEFORE_AGE.read_bytes()) == (HEAD, b"state " * 100)


@pytest.mark.parametrize("data", [written(), BEFORE_AGE.read_bytes()])
def test_damage_and_a_wrong_passphrase_are_refused(data: bytes) -> None:
    for size in (0, 7, 40, 100, len(data) - 1):
        with pytest.raises(BackupFileError):
            read(data[:size])
    with pytest.raises(BackupFileError, match="damaged"):
        read(data[:-1] + bytes((data[-1] ^ 1,)))
    with pytest.raises(BackupFileError, match="passphrase"):
        read(data, b"another")


def test_other_files_are_refused() -> None:
    with pytest.raises(BackupFileError, match="not a backup"):
        read(b"some text")
    with pytest.raises(BackupFileError, match="not one of"):
        read(b"".join(age.encrypt([b"\xff" * 50], PASSPHRASE, work_factor=1)))
