"""Files of a later format are refused as such, and stay as they are."""

import zlib

import pytest
from swarm_manager.raft.errors import RaftError
from swarm_manager.raft.storage import segment, snapshot_file


def with_checksum(data: bytes) -> bytes:
    return data + zlib.crc32(data).to_bytes(4, "little")


def test_a_journal_file_is_not_taken_for_an_interrupted_one_which_is_deleted() -> None:
    with pytest.raises(RaftError, match=r"format RSWJ0002.*run the version that wrote it"):
        segment.parse("journal-1", with_checksum(b"RSWJ0002" + bytes(12)) + b"other records")


def test_a_snapshot_is_not_called_damaged() -> None:
    with pytest.raises(RaftError, match=r"format RSWS0002.*run the version that wrote it"):
        snapshot_file.parse(with_checksum(b"RSWS0002" + bytes(40)))
