"""A leadership transfer, alone on a fake of what it may ask of its member."""

import random
from concurrent.futures import Future

import pytest
from swarm_manager.raft.codec import Message, regular_command
from swarm_manager.raft.config import Member, Membership, RaftConfig
from swarm_manager.raft.consensus.leadership_transfer import LeadershipTransfer
from swarm_manager.raft.errors import LeadershipTransferFailed, NotLeader
from swarm_manager.raft.storage.journal import Journal

from tests.sim.fake_disk import DurableFiles, FakeDisk
from tests.sim.world import ADDRESS

LAST_INDEX = 300
DEADLINE = 5.0


class FakeRaft:
    """The leader m0 of three members, the part of RaftContext that a transfer uses."""

    node_id = "m0"
    term = 7
    is_leader = True
    applying_s = 0.0
    config = RaftConfig(node_id, ADDRESS, ADDRESS, "cluster", ())

    def __init__(self) -> None:
        self.time = 0.0
        self.is_ready = True
        self.applied_index = LAST_INDEX
        self.indexes = {"m1": LAST_INDEX - 1, "m2": LAST_INDEX}
        self.sent: list[tuple[str, Message]] = []

    def now(self) -> float:
        return self.time

    def responding(self) -> frozenset[str]:
        return frozenset(self.indexes)

    def match_index(self, peer: str) -> int:
        return self.indexes[peer]

    def linked_at(self, peer: str) -> float:
        return {"m1": -2.0, "m2": -1.0}[peer]

    def send(self, peer: str, *messages: Message) -> None:
        self.sent += [(peer, message) for message in messages]

    def not_leader(self, what: str) -> NotLeader:
        return NotLeader(what)


@pytest.fixture
def raft() -> FakeRaft:
    return FakeRaft()


@pytest.fixture
def transfer(raft: FakeRaft) -> LeadershipTransfer:
    members = Membership.of(Member(node_id, ADDRESS) for node_id in ("m0", "m1", "m2"))
    journal = Journal(FakeDisk(DurableFiles(random.Random(1)), "m0"), members)
    for index in range(1, LAST_INDEX + 1):
        journal.add(regular_command(b"x"), index, 7)
    return LeadershipTransfer(raft, journal)


def submitted(transfer: LeadershipTransfer, target: str | None) -> "Future[None]":
    future = transfer.submit(target, DEADLINE)
    transfer.drain()
    return future


def test_the_target_starts_an_election_only_once_it_has_the_whole_log(
    raft: FakeRaft, transfer: LeadershipTransfer
) -> None:
    future = submitted(transfer, "m1")
    assert transfer.in_progress
    assert raft.sent == []
    raft.indexes["m1"] = LAST_INDEX
    transfer.drain()
    assert raft.sent == [("m1", {"type": "timeout_now", "term": 7})]
    transfer.stepped_down()
    assert future.result(0) is None


def test_the_leader_answers_its_writes_before_it_steps_down(raft: FakeRaft, transfer: LeadershipTransfer) -> None:
    raft.applied_index = LAST_INDEX - 1
    submitted(transfer, "m2")
    assert raft.sent == []
    raft.applied_index = LAST_INDEX
    transfer.drain()
    assert [peer for peer, _ in raft.sent] == ["m2"]


def test_a_leader_that_is_slow_to_start_offers_before_it_has_applied(
    raft: FakeRaft, transfer: LeadershipTransfer
) -> None:
    raft.is_ready, raft.applying_s, raft.applied_index = False, 1.0, 1
    raft.indexes["m1"] = LAST_INDEX
    transfer.drain()
    assert [peer for peer, _ in raft.sent] == ["m1"]


def test_without_a_target_the_most_up_to_date_voter_is_chosen(raft: FakeRaft, transfer: LeadershipTransfer) -> None:
    raft.indexes["m1"] = 1
    submitted(transfer, None)
    assert [peer for peer, _ in raft.sent] == ["m2"]


def test_a_target_that_does_not_take_over_in_time_ends_the_transfer(
    raft: FakeRaft, transfer: LeadershipTransfer
) -> None:
    future = submitted(transfer, "m1")
    raft.time = DEADLINE
    transfer.drain()
    assert isinstance(future.exception(0), LeadershipTransferFailed)
    assert not transfer.in_progress


def test_what_cannot_succeed_is_refused_at_once(raft: FakeRaft, transfer: LeadershipTransfer) -> None:
    assert "not a voting manager" in str(submitted(transfer, "m9").exception(0))
    raft.indexes.clear()
    assert "no other voting manager responds" in str(submitted(transfer, None).exception(0))
    raft.is_ready = False
    assert isinstance(submitted(transfer, None).exception(0), NotLeader)
    assert not transfer.waiting
