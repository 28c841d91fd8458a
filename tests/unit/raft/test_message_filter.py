"""Each rule of the message filter, shown by the one message that needs it: a real member, and messages made by hand."""

from collections.abc import Callable
from typing import Any

import pytest
from swarm_manager.raft.codec import Entry, regular_command
from swarm_manager.raft.config import Member, Membership
from swarm_manager.raft.consensus.message_filter import CHUNKS_A_TICK
from swarm_manager.raft.consensus.pysyncobj_private import CANDIDATE
from swarm_manager.raft.errors import CommittedEntryLost
from swarm_manager.raft.storage.snapshot_file import encode_head, file_chunks

from tests.sim.world import ADDRESS
from tests.unit.raft.lab import LoneMember, lone_members

OTHER_TERM = 40  # entries of this term are in no other log


@pytest.fixture
def leading() -> LoneMember:
    return lone_members()[0]


@pytest.fixture
def following() -> LoneMember:
    return lone_members()[1]


# ------------------------------------------------------------------------- what a leader believes of its followers


def ack(index: int, **fields: Any) -> dict[str, Any]:
    return {"next_node_idx": index + 1, "success": True, "reset": False, "seq": 1, **fields}


def test_an_acknowledgement_of_another_term_counts_for_nothing(leading: LoneMember) -> None:
    """It is about a log that this leader may have replaced since."""
    core, peer, end = leading.core, leading.peers[0], leading.append_alone(3)
    for term in (core.term - 1, core.term + 1):
        leading.hear("next_node_idx", **ack(end + 3), term=term)
        assert core.match_index(peer) <= end
    leading.hear("next_node_idx", **ack(end + 3))
    assert core.match_index(peer) == end + 3


def test_an_acknowledgement_of_what_was_never_sent_counts_for_nothing(leading: LoneMember) -> None:
    end = leading.core.journal.last_index
    leading.hear("next_node_idx", **ack(end + 1))
    assert leading.core.match_index(leading.peers[0]) <= end


def test_a_late_acknowledgement_does_not_move_the_next_index_back(leading: LoneMember) -> None:
    core, peer, end = leading.core, leading.peers[0], leading.append_alone(3)
    core.set_next_index(peer, end + 4)  # all were sent
    leading.hear("next_node_idx", **ack(end + 1))
    assert core.match_index(peer) == end + 1
    assert core.next_index(peer) == end + 4


def test_a_refusal_moves_the_next_index_back_once_and_not_again_by_an_older_one(leading: LoneMember) -> None:
    core, peer, end = leading.core, leading.peers[0], leading.core.journal.last_index
    sent = core.message_filter._sent
    leading.hear("next_node_idx", **ack(2, success=False, reset=True, seq=sent))
    assert core.next_index(peer) == 3
    core.set_next_index(peer, end)
    leading.hear("next_node_idx", **ack(1, success=False, reset=True, seq=sent))
    assert core.next_index(peer) == end


def test_a_second_leader_of_the_term_ends_the_process(leading: LoneMember) -> None:
    with pytest.raises(CommittedEntryLost, match="leads in term"):
        leading.hear_entries(2, [])


def test_a_leader_follows_the_leader_of_a_later_term(leading: LoneMember) -> None:
    term = leading.core.term + 1
    leading.hear_entries(leading.core.journal.last_index, [], term=term)
    assert (leading.core.is_leader, leading.core.term, leading.core.leader_id) == (False, term, leading.peers[0])


# --------------------------------------------------------------------------------------------------------- votes


def candidate(member: LoneMember) -> LoneMember:
    """As PySyncObj is after it has requested votes: it has one, its own."""
    member.core._SyncObj__setState(CANDIDATE)
    member.core._SyncObj__votesCount = 1
    return member


@pytest.fixture
def campaigning() -> LoneMember:
    """One of five: it needs two more votes."""
    member = lone_members()[1]
    members = (*member.core.journal.membership.members.values(), Member("m8", ADDRESS), Member("m9", ADDRESS))
    member.core.journal.rebase(Membership.of(members))
    member.core.follow_log_membership()
    return candidate(member)


def test_a_vote_that_arrives_twice_counts_once(campaigning: LoneMember) -> None:
    for _ in range(3):
        campaigning.hear("response_vote")
    assert not campaigning.core.is_leader
    campaigning.hear("response_vote", campaigning.peers[1])
    assert campaigning.core.is_leader


def test_the_vote_of_a_peer_without_one_does_not_count(campaigning: LoneMember) -> None:
    for stranger in ("removed", "learner", "another"):
        campaigning.hear("response_vote", stranger)
    assert not campaigning.core.is_leader


def test_a_voter_counts_again_in_the_next_term(campaigning: LoneMember) -> None:
    campaigning.hear("response_vote")
    campaigning.core._SyncObj__setCurrentTerm(campaigning.core.term + 1, campaigning.core.node_id)
    candidate(campaigning)
    for peer in campaigning.peers:
        campaigning.hear("response_vote", peer)
    assert campaigning.core.is_leader


# ------------------------------------------------------------------------------------ what a follower acknowledges


def test_it_acknowledges_what_the_leader_has_shown_and_not_its_own_tail(following: LoneMember) -> None:
    """A tail of an earlier leadership: acknowledged, it would be committed in place of the leader's entries."""
    end = following.append_alone(5)
    following.hear_entries(end - 2, following.held(end - 1, end), term=following.core.term + 1)
    assert [message["next_node_idx"] for message in following.acks()] == [end + 1]


def test_it_commits_nothing_of_its_own_tail(following: LoneMember) -> None:
    end = following.append_alone(5)
    following.hear_entries(end - 2, following.held(end - 1, end), commit=end + 4, term=following.core.term + 1)
    assert following.core.commit_index == end


def test_it_commits_no_more_than_the_leader_says(following: LoneMember) -> None:
    """It has the entries, but perhaps no one else has."""
    end = following.append_alone(3)
    following.hear_entries(end, following.held(end + 1, end + 3), commit=end + 1)
    assert following.core.commit_index == end + 1


def test_it_keeps_entries_that_it_has_when_the_message_repeats_some(following: LoneMember) -> None:
    """They were acknowledged: the leader counts on them."""
    before = list(following.core.journal.entries)
    following.hear_entries(2, following.held(3, 4))
    following.hear_entries(2, [])
    assert following.core.journal.entries == before


def test_it_replaces_only_what_differs(following: LoneMember) -> None:
    end, term = following.append_alone(3), following.core.term + 1
    kept, new = following.held(1, end), (regular_command(b"new"), end + 1, term)
    following.hear_entries(end - 2, [*following.held(end - 1, end), new], term=term)
    assert following.core.journal.entries == [*kept, new]
    assert [message["next_node_idx"] for message in following.acks()] == [end + 2]


def test_it_stops_before_it_replaces_what_is_committed(following: LoneMember) -> None:
    core = following.core
    core.set_commit_index(core.journal.last_index)
    with pytest.raises(CommittedEntryLost, match="is committed"):
        following.hear_entries(3, [(regular_command(b"other"), 4, OTHER_TERM)], term=core.term + 1)
    assert core.journal.last_index == core.commit_index


def test_it_stops_at_another_command_under_a_committed_index_and_term(following):
    core = following.core
    _, index, term = core.journal.entry(core.commit_index)
    with pytest.raises(CommittedEntryLost, match="gone back to older data"):
        following.hear_entries(index - 1, [(regular_command(b"other"), index, term)])


def test_on_a_new_link_it_compares_its_last_committed_entry_even_if_the_logs_look_alike(following):
    core, end = following.core, following.core.commit_index
    core.transport.linked_at[following.peers[0]] = core.now()
    following.hear_entries(end, [(regular_command(b"new"), end + 1, core.term)])
    (refusal,) = following.acks()
    assert (refusal["reset"], refusal["next_node_idx"], core.journal.last_index) == (True, end, end)
    following.hear_entries(end - 1, following.held(end, end))
    following.hear_entries(end, [(regular_command(b"new"), end + 1, core.term)])
    assert core.journal.last_index == end + 1


def test_a_refusal_names_the_last_entry_that_is_committed(following: LoneMember) -> None:
    """Not one less a round trip; that entry shows whether both have one history."""
    end = following.append_alone(5)
    place = {"prevLogIdx": end + 5, "prevLogTerm": OTHER_TERM}
    following.hear("append_entries", term=OTHER_TERM, seq=7, commit_index=end, entries=[], **place)
    (refusal,) = following.acks()
    assert (refusal["reset"], refusal["next_node_idx"], refusal["seq"]) == (True, end, 7)


def test_nothing_is_acknowledged_before_it_is_on_disk(following: LoneMember) -> None:
    core, new = following.core, following.core.journal.last_index + 1
    following.hear_entries(new - 1, [(regular_command(b"new"), new, core.term)])
    assert not following.sent, "not before the sync"
    following.member.durable_files.failing = True
    assert not following.acks(), "the disk refused"


def test_an_acknowledgement_does_not_leave_in_another_term(following: LoneMember) -> None:
    """It would be a promise to the old leader in the name of the new term."""
    core, end = following.core, following.core.journal.last_index
    following.hear_entries(end, [])
    core.adopt_term(core.term + 1)
    assert not following.acks()


def test_of_heartbeats_that_bring_nothing_new_it_acknowledges_every_other_one(following: LoneMember) -> None:
    end = following.core.journal.last_index
    answered = []
    for seq in range(1, 6):
        following.hear_entries(end, [], seq=seq)
        answered.append(len(following.acks()))
    assert answered == [1, 1, 2, 2, 3]


def test_it_acknowledges_every_message_that_the_leader_waits_for(following: LoneMember) -> None:
    """Entries, though it has them already, and the first message after the leader was away."""
    core, end = following.core, following.core.journal.last_index
    following.hear_entries(end, [])
    assert len(following.acks()) == 1
    following.hear_entries(end - 1, following.held(end, end))
    assert len(following.acks()) == 2
    core.message_filter.forget(following.peers[0])
    following.hear_entries(end, [])
    assert len(following.acks()) == 3


def test_a_member_that_cannot_write_promises_nothing(following: LoneMember) -> None:
    core = following.core
    core.journal.fail(OSError("broken"))
    for kind in ("response_vote", "next_node_idx", "request_vote", "append_entries"):
        assert core.message_filter.outgoing(following.peers[0], {"type": kind, "term": core.term}) is None
    end = core.journal.last_index
    following.hear_entries(end, [(regular_command(b"new"), end + 1, core.term)])
    assert core.journal.last_index == end


def test_a_leader_of_an_earlier_term_learns_the_term_and_changes_nothing(following: LoneMember) -> None:
    core, before = following.core, list(following.core.journal.entries)
    following.hear_entries(2, [(regular_command(b"old"), 3, 1)], term=core.term - 1)
    assert following.sent == [(following.peers[0], {"type": "higher_term", "term": core.term})]
    assert core.journal.entries == before


@pytest.mark.parametrize("kind", ["apply_command", "apply_command_response", "anything"])
def test_commands_are_never_forwarded(following: LoneMember, kind: str) -> None:
    assert following.core.message_filter.outgoing(following.peers[0], {"type": kind}) is None


# ----------------------------------------------------------------------------------------------------- snapshots


def hear_chunk(member: LoneMember, data: bytes, offset: int = 0, *, last: bool = False) -> None:
    chunk = {"snapshot": 1, "offset": offset, "last": last, "data": data}
    member.hear("snapshot_chunk", seq=3, commit_index=0, **chunk)


def test_a_snapshot_older_than_the_state_is_refused_and_the_leader_learns_where_to_continue(
    following: LoneMember,
) -> None:
    before = list(following.core.journal.entries)
    hear_snapshot(following, (b"\1", 3, OTHER_TERM), (b"\1", 4, OTHER_TERM))
    assert following.core.journal.entries == before
    answer = following.acks()[-1]
    assert (answer["reset"], answer["next_node_idx"]) == (True, following.core.commit_index)


def test_while_a_snapshot_is_read_the_leader_is_heard_and_answered(following: LoneMember) -> None:
    """It takes longer than an election timeout, and the leader must not lose its quorum meanwhile."""
    core, jobs = following.core, list[Callable[[], None]]()
    core.snapshot_receiver._background = jobs.append
    hear_chunk(following, b"anything", last=True)
    following.acks()
    following.sent.clear()
    core.schedule_election(0.0)
    end = core.journal.last_index
    following.hear_entries(end, [(regular_command(b"new"), end + 1, core.term)])
    assert core.election_deadline > core.now()
    assert core.journal.last_index == end
    assert [(message["success"], message["reset"]) for message in following.acks()] == [(False, False)]


def test_a_leader_sends_a_few_parts_of_a_snapshot_a_tick(leading: LoneMember) -> None:
    """PySyncObj would continue for a whole heartbeat, and answer no one else."""
    peer, part = leading.peers[0], bytes(16) + b"part"
    message = {"type": "append_entries", "term": 1, "commit_index": 1}
    for number in range(1, CHUNKS_A_TICK + 1):
        assert not leading.core.message_filter.is_parked(peer)
        leading.core.message_filter.outgoing(peer, {**message, "serialized": (part, number == 1, False)})
    assert leading.core.message_filter.is_parked(peer)


def test_a_snapshot_with_a_missing_part_is_sent_again_from_its_beginning(following: LoneMember) -> None:
    hear_chunk(following, b"0123")
    hear_chunk(following, b"6789", offset=6)
    assert [message["reset"] for message in following.acks()] == [False, True]


def hear_snapshot(member: LoneMember, previous: Entry, last: Entry) -> None:
    """A whole snapshot that ends with these entries, read at once."""
    machine, receiver = member.member.machine, member.core.snapshot_receiver
    head = encode_head(last, previous, member.core.journal.membership)
    receiver._background = lambda job: job()
    hear_chunk(member, b"".join(file_chunks(head, machine.dump(machine.snapshot()))), last=True)
    receiver.advance()


def test_a_snapshot_that_the_log_covers_replaces_nothing(following: LoneMember) -> None:
    """What follows it in the log was acknowledged."""
    core, machine = following.core, following.member.machine
    before, state = list(core.journal.entries), machine.content()
    hear_snapshot(following, *following.held(5, 6))
    assert (core.journal.entries, machine.content()) == (before, state)
    answer = following.acks()[-1]
    assert (answer["success"], answer["next_node_idx"]) == (True, 7)
