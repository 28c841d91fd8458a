"""A damaged file is an error that names it, or reads as it was: never as something else, and never as a bug."""

import copy
import json
import random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from swarm_manager.raft.errors import CorruptData, KeysUnusable, RaftError
from swarm_manager.raft.storage.data_keys import KeyFile
from swarm_manager.raft.storage.disk import Disk
from swarm_manager.raft.storage.encrypted_disk import open_disk
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot_file import encode_head, file_chunks, read_snapshot

from tests.sim.fake_disk import DurableFiles, FakeDisk
from tests.unit.mangled import EXAMPLES, damaged, mangled
from tests.unit.raft.test_journal import INITIAL, fill, journal

pytestmark = pytest.mark.rest

UNLOCK_KEY = b"k" * 32
JOURNAL = "journal-0000000000000001"
ENTRIES = 12

fuzz = settings(
    max_examples=EXAMPLES, deadline=None, suppress_health_check=[HealthCheck.data_too_large, HealthCheck.too_slow]
)


class Machine:
    """A manager's files: its data, and the folder of its keys."""

    def __init__(self, *, unlock_key: bytes | None = None) -> None:
        self.data, self.keys = DurableFiles(random.Random(1)), DurableFiles(random.Random(2))
        self._unlock_key = unlock_key
        disk = open_disk(FakeDisk(self.data, "data"), KeyFile(FakeDisk(self.keys, "keys")))
        disk.ring.wrap(unlock_key, as_of=21)
        log = journal(disk)
        for index in range(2, ENTRIES):
            fill(log, index, index)
            log.sync()
        log.set_vote(7, "b")
        head = encode_head(log.entries[4], log.entries[3], INITIAL)
        disk.replace("snapshot", file_chunks(head, iter([b"state " * 30])))
        self.entries = log.entries

    def with_file(self, name: str, content: bytes) -> "Machine":
        """The same, but for one file."""
        changed = copy.copy(self)
        changed.data, changed.keys = copy.deepcopy(self.data), copy.deepcopy(self.keys)
        (changed.keys if name == "keys" else changed.data).put(name, content)
        return changed

    def open(self) -> Disk:
        """As a manager does at its start."""
        key_file = KeyFile(FakeDisk(self.keys, "keys"))
        return open_disk(FakeDisk(self.data, "data"), key_file, self._unlock_key if key_file.is_locked else None)

    def content(self) -> tuple[object, ...]:
        """All that a manager takes from its files."""
        disk = self.open()
        log, snapshot = Journal(disk, INITIAL), read_snapshot(disk)
        assert snapshot is not None
        ring = disk.ring  # type: ignore[attr-defined]  # it is an EncryptedDisk
        return log.entries, log.term, log.vote, log.initial_membership, bytes(snapshot.body), ring.as_of, ring.current


def damage_in_the_middle(valid: bytes) -> st.SearchStrategy[bytes]:
    """A journal without its end looks like one that was being written: only what follows tells damage apart."""
    half = len(valid) // 2
    return mangled(valid[:half]).map(lambda start: start + valid[half:])


PLAIN, LOCKED = Machine(), Machine(unlock_key=UNLOCK_KEY)


@pytest.mark.long
@pytest.mark.parametrize("name", [JOURNAL, "vote", "founding", "snapshot", "keys"])
@pytest.mark.parametrize("machine", [PLAIN, LOCKED], ids=["keys in plain", "keys locked"])
def test_a_damaged_file_is_refused_or_reads_as_it_was(machine: Machine, name: str) -> None:
    files = machine.keys if name == "keys" else machine.data
    right, valid = machine.content(), bytes(files.files[name].content)

    @fuzz
    @given(damage_in_the_middle(valid) if name == JOURNAL else damaged(valid))
    def check(content: bytes) -> None:
        try:
            found = machine.with_file(name, content).content()
        except RaftError as error:
            assert isinstance(error, CorruptData | KeysUnusable)
        else:
            assert found == right

    check()


def test_a_changed_digit_in_the_key_file_is_noticed() -> None:
    """The version of the settings that the file follows: with a higher one, it would ignore a new unlock key."""
    valid = bytes(PLAIN.keys.files["keys"].content)
    assert b'"as_of": 21' in valid
    with pytest.raises(KeysUnusable, match="damaged"):
        PLAIN.with_file("keys", valid.replace(b'"as_of": 21', b'"as_of": 91')).open()


def test_a_key_file_of_an_earlier_version_has_no_checksum() -> None:
    document = json.loads(PLAIN.keys.files["keys"].content)
    del document["crc32"]
    assert PLAIN.with_file("keys", json.dumps(document).encode()).content() == PLAIN.content()
