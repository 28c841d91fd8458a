"""A member counts only while it follows, and one that no node can call leaves the leadership to the others."""

import pytest
from swarm_api.defaults import ELECTION_TIMEOUT_S
from swarm_manager.raft.codec import membership_command
from swarm_manager.raft.config import Member, RaftConfig
from swarm_manager.raft.consensus.follower_lag import FollowerLag

from tests.unit.raft.lab import leader, lone_members, run_until, wait_s, world, write


class Measured:
    """A cluster whose leader measures its followers as often as a replica does."""

    def __init__(self):
        self.lab = world()
        self.first = leader(self.lab)
        self.others = [member for member in self.lab.living() if member is not self.first]
        self._lag = FollowerLag(self.first.core)

    def behind_after(self, seconds, *, writes=False):
        for _ in range(round(seconds * 4)):
            if writes:
                write(self.lab, self.first, b"%d" % self.first.core.commit_index)
            wait_s(self.lab, 0.25)
            behind_s = self._lag.measure(self.lab.members, self.first.core.responding())
        return behind_s


@pytest.mark.parametrize("writes", [False, True])
def test_members_that_acknowledge_follow(writes):
    assert Measured().behind_after(5, writes=writes) == {}


def test_a_member_with_a_link_and_a_full_disk_does_not_follow_until_it_has_room():
    cluster = Measured()
    full = cluster.others[0]
    cluster.behind_after(1)
    full.durable_files.full = True
    behind_s = cluster.behind_after(6, writes=True)
    assert full.node_id in cluster.first.core.transport.connected
    assert list(behind_s) == [full.node_id]
    assert behind_s[full.node_id] > 5
    full.durable_files.full = False
    assert cluster.behind_after(2) == {}


def test_a_member_that_answers_but_takes_no_entries_does_not_follow(monkeypatch):
    cluster = Measured()
    stuck = cluster.others[0]
    cluster.behind_after(1)
    heard = stuck.core.message_filter._incoming_entries
    at_its_end = {"prevLogIdx": stuck.core.journal.last_index, "prevLogTerm": stuck.core.term, "entries": []}
    monkeypatch.setattr(
        stuck.core.message_filter, "_incoming_entries", lambda peer, message: heard(peer, message | at_its_end)
    )
    assert list(cluster.behind_after(4, writes=True)) == [stuck.node_id]
    assert stuck.node_id in cluster.first.core.responding()


def test_a_member_that_has_not_acknowledged_in_this_term_does_not_follow():
    lab = world()
    first = leader(lab)
    wait_s(lab, 1)
    successor, full = (member for member in lab.living() if member is not first)
    full.durable_files.full = True
    first.core.leadership_transfer.submit(successor.node_id, lab.clock.now + 5)
    run_until(lab, lambda: successor.core.is_ready)
    assert full.node_id in successor.core.responding()
    assert list(FollowerLag(successor.core).measure(lab.members, successor.core.responding())) == [full.node_id]


@pytest.mark.parametrize("place", [0, 1])
@pytest.mark.parametrize("is_handed_over", [False, True])
def test_a_member_that_stands_back_leaves_the_leadership_to_another(place, is_handed_over):
    lab = world()
    first = leader(lab)
    wait_s(lab, 1)
    others = [member for member in lab.living() if member is not first]
    others.pop(place).core.stand_back(stands_back=True)
    if is_handed_over:
        first.core.leadership_transfer.submit(None, lab.clock.now + 5)
    else:
        lab.crash(first, power=False)
        first.restart_at = float("inf")
    run_until(lab, lambda: others[0].core.is_ready)


def test_a_member_that_stands_back_leads_if_no_other_can():
    lab = world()
    first = leader(lab)
    wait_s(lab, 1)
    others = [member for member in lab.living() if member is not first]
    for member in others:
        member.core.stand_back(stands_back=True)
    lab.crash(first, power=False)
    first.restart_at = float("inf")
    assert leader(lab) in others


def test_a_leader_answers_a_follower_whose_round_takes_longer_than_its_question_is_repeated():
    leading, following = lone_members()
    peer, reads = following.member.node_id, leading.core.read_index
    reads.on_question(peer, {"type": "catch_up", "question": 7})
    reads.drain()
    asked = next(message for _, message in leading.sent if message["type"] == "read_index")
    now = leading.core.now()
    leading.core.now = lambda: now + 2.0
    reads.drain()
    reads.on_reply(peer, asked)
    reads.drain()
    assert [message["question"] for _, message in leading.sent if message["type"] == "catch_up_reply"] == [7]


def test_a_longer_election_timeout_keeps_the_pace_of_heartbeats():
    address = "127.0.0.1:2378"
    usual = RaftConfig("m1", address, address, "c1", (Member("m1", address),))
    patient = usual.with_election_timeout(5.0)
    assert usual.election_min_s == ELECTION_TIMEOUT_S
    assert usual.with_election_timeout(ELECTION_TIMEOUT_S).leader_fallback_s == pytest.approx(usual.leader_fallback_s)
    assert patient.election_min_s == 5.0
    assert patient.heartbeat_s == usual.heartbeat_s


def test_a_learner_that_has_not_acknowledged_the_last_change_of_members_gets_no_vote():
    lab = world()
    first = leader(lab)
    changes, journal = first.core.membership_changes, first.core.journal
    learner, other = (member for member in lab.living() if member is not first)
    write(lab, first, b"all have this")
    wait_s(lab, 0.5)
    learner.durable_files.full = True  # its link stays, and its last answer is recent
    as_learner = Member(learner.node_id, journal.membership.members[learner.node_id].address, voter=False)
    first.core.append(membership_command(journal.membership.with_member(as_learner)))
    removal = changes.submit_remove(other.node_id, lab.clock.now + 5, force=False)
    first.wake_at = lab.clock.now
    run_until(lab, removal.done)
    wait_s(lab, 3)
    assert journal.membership.voters == {first.node_id}
    assert write(lab, first, b"the cluster has its quorum")
