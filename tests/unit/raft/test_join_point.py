"""A member that returns empty under its id never acts for its former life.

Each history runs twice: as it is, and with a member that does not know where it joined, when it must fail.
"""

from collections.abc import Callable
from concurrent.futures import Future
from itertools import product
from math import inf
from typing import Any

import pytest
from swarm_manager.raft import codec
from swarm_manager.raft.config import LOG_START, LogPosition, Member
from swarm_manager.raft.consensus.core import RaftCore

from tests.sim.oracle import Violation
from tests.sim.world import ADDRESS, SimMember, World
from tests.unit.raft.lab import leader, run_until, wait_s, world, write

MANY_ELECTIONS_S = 4.0


class Story:
    """A cluster whose members are removed, and join as `RaftMembership.Join` has them."""

    def __init__(self, members: int, *, knows_join_point: bool) -> None:
        self.lab: World = world(members)
        self.knows_join_point = knows_join_point
        self.leader = leader(self.lab)
        self.others = [member for member in self.lab.living() if member is not self.leader]
        write(self.lab, self.leader, b"first")

    def done(self, future: "Future[Any]") -> Any:
        self.leader.wake_at = self.lab.clock.now
        run_until(self.lab, future.done)
        return future.result()

    def remove(self, member: SimMember) -> int:
        """Remove it, and delete its data. Return the index of the removal."""
        changes = core(self.leader).membership_changes
        membership = self.done(changes.submit_remove(member.node_id, self.lab.clock.now + 5, force=True))
        self.lab.crash(self.lab.members.pop(member.node_id), power=False)
        return membership.index

    def join(self, node_id: str) -> SimMember:
        """Return it as a learner that has nothing yet."""
        changes = core(self.leader).membership_changes
        membership = self.done(changes.submit_add(Member(node_id, ADDRESS, voter=False), self.lab.clock.now + 5))
        join_point = LogPosition(core(self.leader).term, membership.index) if self.knows_join_point else LOG_START
        others = tuple(Member(other, ADDRESS) for other in membership.members if other != node_id)
        self.lab.new_member(node_id, others, joining=True, join_point=join_point)
        return self.lab.members[node_id]

    def add_voter(self, node_id: str) -> SimMember:
        member = self.join(node_id)
        self.wait_until_it_votes(member)
        return member

    def wait_until_it_votes(self, member: SimMember) -> None:
        leading = core(self.leader)
        run_until(self.lab, lambda: leading.journal.membership.is_voter(member.node_id))
        run_until(self.lab, lambda: leading.commit_index == leading.journal.last_index)

    def set_apart(self, *side: SimMember) -> None:
        """These reach each other, and no one else."""
        self.lab.network.heal()
        ids = {member.node_id for member in side}
        for one, other in product(sorted(ids), sorted(self.lab.members.keys() - ids)):
            self.lab.network.partition(one, other, both=True)

    def switch_off(self, member: SimMember) -> None:
        self.lab.crash(member, power=False)
        member.restart_at = inf


def core(member: SimMember) -> RaftCore:
    assert member.core is not None
    return member.core


def original_on_its_old_snapshot(*, knows_join_point: bool) -> tuple[Story, SimMember, int]:
    """m0 had only a learner, left, has joined again, and holds only the snapshot in which it is the only voter.

    Also returns the index of its removal.
    """
    story = Story(1, knows_join_point=knows_join_point)
    lab, original = story.lab, story.leader
    story.done(core(original).membership_changes.submit_add(Member("m1", ADDRESS, voter=False), lab.clock.now + 5))
    write(lab, original, b"second")
    core(original).compact()
    run_until(lab, lambda: core(original).snapshots.last_index)
    lab.crash(original, power=False)  # a restart drops the log before the snapshot
    leader(lab)
    successor = story.add_voter("m1")
    story.add_voter("m2")
    story.done(core(original).leadership_transfer.submit(successor.node_id, lab.clock.now + 5))
    run_until(lab, lambda: core(successor).is_ready)
    story.leader = successor
    write(lab, successor, b"precious")
    removed_at = story.remove(original)
    original = story.join("m0")
    run_until(lab, lambda: core(original).snapshots.last_index)
    story.set_apart(original)
    assert core(original).journal.membership.voters == {"m0"}
    return story, original, removed_at


def check_the_first_manager_does_not_elect_itself_on_its_old_snapshot(*, knows_join_point: bool) -> None:
    story, original, _ = original_on_its_old_snapshot(knows_join_point=knows_join_point)
    wait_s(story.lab, MANY_ELECTIONS_S)
    assert not core(original).is_leader
    story.lab.crash(original, power=True)
    run_until(story.lab, lambda: original.core)
    wait_s(story.lab, MANY_ELECTIONS_S)
    assert not core(original).is_leader, "nor after a crash"
    story.lab.network.heal()
    story.wait_until_it_votes(original)
    run_until(story.lab, lambda: original.machine.content() == story.leader.machine.content())


def check_it_keeps_the_peers_that_its_old_snapshot_lacks(*, knows_join_point: bool) -> None:
    story, original, _ = original_on_its_old_snapshot(knows_join_point=knows_join_point)
    story.lab.crash(original, power=False)  # it forgets whom the others' greetings have named
    run_until(story.lab, lambda: original.core)
    assert core(original).transport.allowed().keys() == {"m1", "m2"}


def check_it_ignores_the_removal_of_its_former_life(*, knows_join_point: bool) -> None:
    """A member that was off since that removal tells it, while its own log has reached neither."""
    _, original, removed_at = original_on_its_old_snapshot(knows_join_point=knows_join_point)
    transport, members = core(original).transport, (Member("m1", ADDRESS), Member("m2", ADDRESS))

    def tell(index: int) -> None:
        transport.frame_received("m1", codec.encode({"type": "not_member", "index": index, "members": members}))

    tell(removed_at)
    assert not transport.removed
    tell(removed_at + 2)
    assert transport.removed_at == removed_at + 2, "a removal after its join counts"


def returned_alongside_a_stale_peer(*, knows_join_point: bool) -> tuple[Story, SimMember, SimMember]:
    """Of three, one was off while another was replaced and came back empty. The two are a majority of the three."""
    story = Story(3, knows_join_point=knows_join_point)
    returning, stale = story.others
    story.switch_off(stale)
    story.add_voter("m3")
    story.remove(returning)
    write(story.lab, story.leader, b"precious")
    returning = story.join(returning.node_id)
    story.set_apart(returning, stale)
    story.lab.start(stale)
    run_until(story.lab, lambda: stale.node_id in core(returning).transport.connected)
    return story, returning, stale


def check_a_removed_member_that_returns_empty_gives_a_stale_peer_no_vote(*, knows_join_point: bool) -> None:
    story, _, stale = returned_alongside_a_stale_peer(knows_join_point=knows_join_point)
    term = core(stale).term
    wait_s(story.lab, MANY_ELECTIONS_S)
    assert not core(stale).is_leader
    assert core(stale).term == term, "it has not even won a pre-vote"


def check_nor_when_that_peer_skips_the_pre_vote(*, knows_join_point: bool) -> None:
    """As one does to whom a leader hands over."""
    _, returning, stale = returned_alongside_a_stale_peer(knows_join_point=knows_join_point)
    _, index, term = core(stale).journal.entries[-1]
    request = {"type": "request_vote", "term": term + 1, "last_log_index": index, "last_log_term": term}
    core(returning).receive(stale.node_id, request)
    assert core(returning).journal.vote is None


def check_it_acknowledges_nothing_to_a_leader_of_its_former_life(*, knows_join_point: bool) -> None:
    """That leader's machine was suspended, so it still believes that it leads three."""
    story = Story(3, knows_join_point=knows_join_point)
    lab, deposed = story.lab, story.leader
    for other in story.others:
        lab.network.reset(frozenset((deposed.node_id, other.node_id)))
    lab.network.leave(deposed.node_id)
    deposed.frozen_until = inf
    deposed.clock.set_rate(0.0)
    story.leader = run_until(lab, lambda: next((one for one in story.others if core(one).is_ready), None))
    returning = next(one for one in story.others if one is not story.leader)
    story.add_voter("m3")
    story.remove(returning)
    story.set_apart(story.join(returning.node_id), deposed)
    deposed.frozen_until = 0.0
    deposed.clock.set_rate(1.0)
    lab.network.join(deposed.links)
    vain = core(deposed).proposals.submit(b"vain", None, deposed.clock() + MANY_ELECTIONS_S)
    deposed.wake_at = lab.clock.now
    run_until(lab, vain.done)
    assert vain.exception() is not None


CHECKS: list[Callable[..., None]] = [check for name, check in list(globals().items()) if name.startswith("check_")]


@pytest.mark.parametrize("check", CHECKS)
def test_with_the_join_point_it_holds(check: Callable[..., None]) -> None:
    check(knows_join_point=True)


@pytest.mark.parametrize("check", CHECKS)
def test_without_it_the_same_history_fails(check: Callable[..., None]) -> None:
    with pytest.raises((AssertionError, Violation)) as failure:
        check(knows_join_point=False)
    assert "it never came to that" not in str(failure.value), "the history itself must play"
