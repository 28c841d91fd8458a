"""Proposals on their way into the log."""

from concurrent.futures import Future

import pytest
from swarm_manager.raft.codec import regular_command
from swarm_manager.raft.consensus.applier import SLICE_S
from swarm_manager.raft.consensus.proposals import BATCH_WINDOW_S
from swarm_manager.raft.errors import NotLeader

from tests.unit.raft.lab import leader, lone_members, run_until, world

PROPOSALS = 20


def test_a_tick_appends_no_more_than_one_message_holds_and_the_rest_follows() -> None:
    lab = world()
    first = leader(lab)
    core = first.core
    assert core is not None
    limit_bytes = core.config.append_batch_bytes
    payloads = [b"%02d" % number + b"x" * (limit_bytes // 4) for number in range(PROPOSALS)]
    futures: list[Future[object]] = [core.proposals.submit(p, None, lab.clock.now + 5) for p in payloads]
    before = core.journal.bytes_added
    core.step()
    assert limit_bytes <= core.journal.bytes_added - before < 2 * limit_bytes
    assert core.proposals.queued
    run_until(lab, lambda: all(future.done() for future in futures))
    indexes = [future.result() for future in futures]
    assert indexes == sorted(indexes, key=lambda index: int(str(index)))


def test_proposals_that_come_during_a_round_share_the_next_as_soon_as_it_ends() -> None:
    member, _ = lone_members()
    core, follower = member.core, member.peers[0]
    for number in range(PROPOSALS):
        core.proposals.submit(b"%02d" % number, None, core.now() + 5)
        core.step()
    member.hear("next_node_idx", seq=1, next_node_idx=core.journal.last_index + 1, reset=False, success=True)
    core.step()
    rounds = [len(message["entries"]) for peer, message in member.sent if peer == follower and message["entries"]]
    assert rounds == [1, PROPOSALS - 1]


def test_a_proposal_needs_no_wake_up_to_follow_a_round_that_takes_long() -> None:
    lab = world()
    first = leader(lab)
    core = first.core
    assert core is not None
    core.proposals.submit(b"unanswered", None, core.now() + 5)
    core.step()
    core.proposals.submit(b"next", None, core.now() + 5)
    assert core.proposals.is_batching
    assert 0 < first.wake_at - lab.clock.now < 2 * BATCH_WINDOW_S
    lab.clock.now = first.wake_at
    core.step()
    assert not core.proposals.queued


def test_a_tick_applies_no_more_than_its_time_allows() -> None:
    lab = world(members=1)
    first = leader(lab)
    core, machine = first.core, first.machine
    assert core is not None
    apply = machine.apply

    def slow(index: int, term: int, payload: bytes) -> object:
        lab.clock.now += 1.5 * SLICE_S
        return apply(index, term, payload)

    machine.apply = slow  # type: ignore[method-assign]
    futures = [core.proposals.submit(b"%02d" % number, None, lab.clock.now + 5) for number in range(PROPOSALS)]
    while not all(future.done() for future in futures):
        before = core.applied_index
        core.step()
        assert core.applied_index <= before + 1


def test_followers_learn_of_a_commit_long_before_the_next_heartbeat() -> None:
    lab = world()
    core = leader(lab).core
    assert core is not None
    future = core.proposals.submit(b"one", None, lab.clock.now + 5)
    run_until(lab, future.done)
    committed_at = lab.clock.now
    run_until(lab, lambda: all(m.core is not None and m.core.applied_index == core.applied_index for m in lab.living()))
    assert lab.clock.now - committed_at < core.config.heartbeat_s / 2


def test_a_write_is_not_done_when_another_entry_is_applied_in_its_place() -> None:
    member, _ = lone_members()
    core = member.core
    future = core.proposals.submit(b"replaced", None, core.now() + 5)
    core.proposals.drain()
    core.proposals.applied(core.journal.last_index, core.term + 1, b"the result of another write")
    with pytest.raises(NotLeader):
        future.result(0)


def test_a_leader_commits_nothing_by_a_copy_that_only_its_memory_holds() -> None:
    member, _ = lone_members()
    core = member.core
    end = core.journal.last_index
    core.journal.add(regular_command(b"not on disk"), end + 1, core.term)
    member.member.durable_files.failing = True
    core.set_commit_index(end + 1)  # as PySyncObj computes it
    core.applier.apply_committed()
    assert (core.commit_index, core.applied_index) == (end, end)
