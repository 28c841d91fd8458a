"""What runs in the background for a Raft member may fail in any way: it is reported, and compaction continues."""

import itertools
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from swarm_api.security.identity import ROLE_RAFT, NodeCredentials, new_key_and_csr, utc_now
from swarm_manager.ca import pki
from swarm_manager.raft import Member, RaftConfig, Replica, TlsIdentity
from swarm_manager.raft.storage.disk import AppendFile, LocalDisk

from tests.ports import free_ports
from tests.sim.log_workload import LogMachine, LogWorkload
from tests.unit.raft.lab import leader, run_until, world, write

COMPACT_ENTRIES = 8
TIMEOUT_S = 20.0
_numbers = itertools.count()


class FaultyDisk(LocalDisk):
    """A disk whose `remove` can be made to fail with something other than an OSError, as a bug would."""

    is_faulty = False

    def remove(self, name: str) -> None:
        if self.is_faulty:
            raise RuntimeError("a fault in the program")
        super().remove(name)


class OneChunkMachine(LogMachine):
    """A member pauses after each chunk. With one for each entry, every snapshot took four times as long as the last."""

    def dump(self, image: object) -> Iterator[bytes]:
        yield b"".join(super().dump(image))


@pytest.fixture
def disk(tmp_path: Path) -> FaultyDisk:
    return FaultyDisk(tmp_path)


@pytest.fixture
def replica(disk: FaultyDisk) -> Iterator[Replica]:
    """A member that leads alone."""
    key, csr = new_key_and_csr()
    ca = pki.create_ca("c", utc_now())
    certificate = pki.issue_from_csr(ca, csr, node_id="m1", role=ROLE_RAFT, cluster_id="c", now=utc_now())
    identity = TlsIdentity("m1", "c", role=ROLE_RAFT)
    identity.replace(NodeCredentials(ca.certificate_pem, certificate, key))
    address = f"127.0.0.1:{free_ports(1)[0]}"
    members = (Member("m1", address),)
    config = RaftConfig("m1", address, address, "c", members, compact_entries=COMPACT_ENTRIES)
    member = Replica(config, OneChunkMachine("m1", LogWorkload()), identity, disk=disk)
    member.start()
    yield member
    member.stop()


def write_until(replica: Replica, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < end, replica.status()
        if replica.status().is_leader:
            replica.propose(b"%d" % next(_numbers), timeout_s=5).result()


@pytest.mark.long
def test_a_job_that_fails_is_reported_and_the_jobs_after_it_run(replica: Replica, disk: FaultyDisk) -> None:
    disk.is_faulty = True
    write_until(replica, lambda: "a fault in the program" in replica.status().snapshot_error)
    disk.is_faulty = False
    compacted = replica.status().snapshot_index
    write_until(replica, lambda: replica.status().snapshot_index > compacted)
    write_until(replica, lambda: not replica.status().snapshot_error)


def test_a_journal_file_that_cannot_be_created_is_tried_again(monkeypatch: pytest.MonkeyPatch) -> None:
    lab = world(members=1, compact_entries=COMPACT_ENTRIES)
    first = leader(lab)
    core = first.core
    assert core is not None

    def create(name: str, head: bytes) -> AppendFile:
        raise ValueError("a fault in the program")

    with monkeypatch.context() as patch:
        patch.setattr(core._disk, "create", create)
        for number in range(2 * COMPACT_ENTRIES):
            core.proposals.submit(b"%d" % number, None, lab.clock.now + 60)
        run_until(lab, lambda: "a fault in the program" in core.journal.problem)
    run_until(lab, lambda: core.journal.healthy and core.is_ready)
    write(lab, first, b"later")
    run_until(lab, lambda: core.snapshots.last_index > 0)


def test_a_snapshot_that_fails_is_tried_again_though_nothing_was_written_since(monkeypatch: pytest.MonkeyPatch) -> None:
    lab = world(members=1)
    first = leader(lab)
    core = first.core
    assert core is not None
    core.config = replace(core.config, compact_bytes=100)

    def dump(image: object) -> Iterator[bytes]:
        raise ValueError("a fault in the program")

    with monkeypatch.context() as patch:
        patch.setattr(first.machine, "dump", dump)
        write(lab, first, b"x" * 100)
        run_until(lab, lambda: "a fault in the program" in core.snapshots.last_error)
    run_until(lab, lambda: core.snapshots.last_index > 0 and not core.snapshots.last_error, 30)
