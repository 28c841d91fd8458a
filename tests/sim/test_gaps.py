"""How long a client's writes wait when the leader stops or dies while other members are unfit to follow it.

All times are simulated.
"""

import itertools
import math
from collections.abc import Callable
from concurrent.futures import Future

import pytest
from swarm_manager.raft.consensus.core import RaftCore

from tests.sim.world import Sabotage, SimMember, World
from tests.unit.raft import lab

pytestmark = pytest.mark.rest

ENTRIES = 200
REPLAY_S = 4.0
TRANSFER_S = 7.0
WRITE_PAUSE_S = 0.08
UNNOTICED_S = 0.3  # less than any election timeout
ONE_OFFER_S = 0.7

seeds = pytest.mark.parametrize("seed", range(4))


class Story:
    """A cluster with a log, and a client that keeps writing."""

    def __init__(self, seed: int, members: int = 3, entries: int = ENTRIES) -> None:
        self.world = World(seed, Sabotage(), members=members)
        self.leader = lab.leader(self.world)
        self.followers = [member for member in self.world.living() if member is not self.leader]
        self.world.rng.shuffle(self.followers)
        self._numbers = itertools.count()
        self._accepted_at: list[float] = []
        self._next_write_at = 0.0
        for _ in range(entries):
            self._write(self.leader)
        self.run(0.5)

    def run(self, limit_s: float, until: Callable[[], object] = bool) -> None:
        end = self.world.clock.now + limit_s
        while self.world.clock.now < end and not until():
            if self.world.clock.now >= self._next_write_at:
                for member in self.world.living():
                    if core(member).is_ready:
                        self._write(member)
            self.world.advance()

    def _write(self, member: SimMember) -> None:
        self._next_write_at = self.world.clock.now + WRITE_PAUSE_S
        self.world.propose(member, b"%d" % next(self._numbers)).add_done_callback(self._note_outcome)

    def _note_outcome(self, write: "Future[object]") -> None:
        if write.exception() is None:
            self._accepted_at.append(self.world.clock.now)

    def kill(self, member: SimMember) -> None:
        self.world.crash(member, power=False)
        member.restart_at = math.inf

    def restart(self, member: SimMember) -> None:
        """Return when it has its links and the whole log again, and most of its replay ahead."""
        self.kill(member)
        member.apply_s = REPLAY_S / ENTRIES
        self.world.start(member)
        self.run(0.5)

    def hand_over(self) -> "Future[None]":
        self.leader.wake_at = self.world.clock.now
        return core(self.leader).leadership_transfer.submit(None, self.leader.clock() + TRANSFER_S)

    def stop_leader(self) -> None:
        self.run(TRANSFER_S, self.hand_over().done)
        self.kill(self.leader)

    def longest_gap_s(self) -> float:
        """Wait for some more writes, and return the longest time between two."""
        wanted = len(self._accepted_at) + 3
        self.run(3 * REPLAY_S, lambda: len(self._accepted_at) >= wanted)
        times = [*self._accepted_at, self.world.clock.now]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


def core(member: SimMember) -> RaftCore:
    assert member.core is not None
    return member.core


@seeds
def test_a_leader_that_stops_passes_over_a_member_that_replays(seed: int) -> None:
    story = Story(seed)
    replaying = story.followers[0]
    story.restart(replaying)
    leader = core(story.leader)
    story.run(1.0, lambda: leader.match_index(replaying.node_id) == leader.journal.last_index)
    story.stop_leader()
    assert story.longest_gap_s() < UNNOTICED_S


@seeds
def test_a_leader_that_stops_takes_writes_while_all_others_replay(seed: int) -> None:
    story = Story(seed)
    for follower in story.followers:
        story.restart(follower)
    story.stop_leader()
    assert story.longest_gap_s() < ONE_OFFER_S


@seeds
def test_a_member_that_wins_an_election_while_it_replays_hands_over(seed: int) -> None:
    story = Story(seed)
    replaying, other = story.followers
    story.restart(replaying)
    story.world.network.partition(story.leader.node_id, other.node_id, both=False)
    story.run(0.2)  # now the other one lacks entries, and cannot win
    story.kill(story.leader)
    assert story.longest_gap_s() < 0.6


@seeds
def test_members_that_all_replay_have_a_leader_when_the_first_is_done(seed: int) -> None:
    story = Story(seed)
    for follower in story.followers:
        story.restart(follower)
    story.followers[0].apply_s /= 4
    story.kill(story.leader)
    assert story.longest_gap_s() < REPLAY_S / 4 + 0.5


@seeds
def test_entries_that_are_slow_to_apply_leave_no_long_replay(seed: int) -> None:
    story = Story(seed, entries=0)
    story.world.job_s = 0.05
    for member in story.world.living():
        member.apply_s = REPLAY_S / ENTRIES
    story.run(ENTRIES * WRITE_PAUSE_S)
    for follower in story.followers:
        story.restart(follower)
    story.kill(story.leader)
    assert story.longest_gap_s() < 1.0


@seeds
@pytest.mark.parametrize("mishap", ["frozen", "dead", "stopping", "failing disk"])
def test_a_leader_that_stops_passes_over_a_member_that_does_not_take_over(seed: int, mishap: str) -> None:
    story = Story(seed, entries=0)
    unfit, other = story.followers
    match mishap:
        case "frozen":
            unfit.frozen_until = math.inf
        case "dead":
            story.kill(unfit)
        case "stopping":
            core(unfit).retire()
        case "failing disk":
            unfit.durable_files.failing = True
            story.run(1.0, lambda: not core(unfit).journal.healthy)
    story.run(TRANSFER_S, story.hand_over().done)
    assert story.longest_gap_s() < ONE_OFFER_S
    assert core(other).is_ready


@seeds
def test_a_member_that_takes_an_offer_too_late_votes_for_the_leader_again(seed: int) -> None:
    story = Story(seed, entries=0)
    late, other = story.followers
    story.world.network.partition(late.node_id, other.node_id, both=False)  # the leader hears of the new term first
    late.frozen_until = story.world.clock.now + 0.3
    core(story.leader).send(late.node_id, {"type": "timeout_now", "term": core(story.leader).term})
    story.world.network.partition(story.leader.node_id, late.node_id, both=False)
    story.run(0.3)
    del story.world.network.cut[story.leader.node_id, late.node_id]
    story.run(0.2)
    assert story.longest_gap_s() < UNNOTICED_S


@seeds
def test_an_election_that_lacks_a_link_begins_when_it_is_up(seed: int) -> None:
    story = Story(seed, entries=0)
    network = story.world.network
    one, other = (member.node_id for member in story.followers)
    network.partition(one, other, both=True)
    network.reset(frozenset((one, other)))
    story.kill(story.leader)
    story.run(0.1)
    network.heal()
    story.run(1.0, lambda: network.linked(one, other))
    story.run(0.05)
    assert any(core(member).is_ready for member in story.followers)


@pytest.mark.parametrize("members", [3, 5])
def test_the_death_of_a_leader_splits_no_vote(members: int) -> None:
    for seed in range(30):
        story = Story(seed, members, entries=0)
        term = core(story.leader).term
        story.kill(story.leader)
        assert story.longest_gap_s() < UNNOTICED_S, seed
        assert {core(member).term for member in story.followers} == {term + 1}, seed
