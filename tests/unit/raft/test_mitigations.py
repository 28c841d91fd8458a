"""What PySyncObj does not promise and we do (docs/internals/raft.md): each check holds only with its mitigation.

The private parts of PySyncObj that we replace have theirs in test_private_parts; what only shows under faults has a
negative control in tests/sim/sabotage.py.
"""

import copy
import re
from collections.abc import Callable
from dataclasses import replace
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from swarm_manager import raft
from swarm_manager.raft import codec
from swarm_manager.raft.codec import Message
from swarm_manager.raft.config import Member
from swarm_manager.raft.consensus.core import RaftCore
from swarm_manager.raft.consensus.message_filter import MessageFilter
from swarm_manager.raft.consensus.prevote import PreVote
from swarm_manager.raft.consensus.transport import SETTLE_S, RaftTransport
from swarm_manager.raft.network import tls_links
from swarm_manager.raft.storage.journal import Journal

from tests.sim.oracle import Violation
from tests.sim.world import ADDRESS, SimMember, World
from tests.unit.raft.lab import leader, run_until, wait_s, world, write
from tests.unit.raft.test_tls_links import Side, poll_until_linked

Check = Callable[[], None]
Patch = pytest.MonkeyPatch
RAFT = Path(raft.__file__).parent
ENOUGH_MESSAGES = 400


def isolate(lab: World, member: SimMember) -> None:
    for other in lab.members:
        lab.network.partition(member.node_id, other, both=True)


def follower_of(lab: World, first: SimMember) -> SimMember:
    return next(member for member in lab.living() if member is not first)


# ------------------------------------------------------------------------- a follower that is behind or astray


def check_a_leader_does_not_spin_while_it_has_no_snapshot_for_a_follower() -> None:
    lab = world(compact_entries=5)
    first = leader(lab)
    lost = follower_of(lab, first)
    isolate(lab, lost)
    for number in range(40):
        write(lab, first, b"%d" % number)
    assert first.core is not None
    run_until(lab, lambda: first.core is not None and first.core.journal.first_index > 2)
    first.core.snapshots._open_transfer = lambda: None  # type: ignore[method-assign]
    sent, send = count(), lab.network.send

    def counted(sender: str, receiver: str, frame: bytes) -> bool:
        assert next(sent) < ENOUGH_MESSAGES, "it sends and sends"
        return send(sender, receiver, frame)

    lab.network.heal()
    lab.network.send = counted  # type: ignore[method-assign]
    wait_s(lab, 3.0)
    assert next(sent) > 10


def check_a_diverged_follower_recovers_in_a_few_round_trips() -> None:
    """It once led and appended entries that were never committed; a later leader must not step back one by one."""
    lab = world()
    first = leader(lab)
    assert first.core is not None
    isolate(lab, first)
    for number in range(30):
        first.core.proposals.submit(b"vain%d" % number, None, lab.clock.now + 1)
    run_until(lab, lambda: first.core is not None and not first.core.is_leader)
    second = leader(lab)
    for number in range(30):
        write(lab, second, b"kept%d" % number)
    assert second.core is not None
    transferred = second.core.leadership_transfer.submit(None, lab.clock.now + 5)
    second.wake_at = lab.clock.now
    run_until(lab, transferred.done)
    third = leader(lab)
    assert third.core is not None
    resets, receive = count(), third.core.message_filter._incoming_ack

    def counted(peer: str, message: Message) -> None:
        if message["reset"]:
            next(resets)
        receive(peer, message)

    third.core.message_filter._incoming_ack = counted  # type: ignore[method-assign]
    lab.network.heal()
    run_until(lab, lambda: first.machine.content() == third.machine.content())
    assert next(resets) < 6


# ------------------------------------------------------------------------------- what is on the disk at the start


def check_a_snapshot_older_than_the_journal_loses_no_entry() -> None:
    """As after kill -9 in a compaction: the snapshot is there, and the journal is as long as before it."""
    lab = world(members=1)
    first = leader(lab)
    assert first.core is not None
    for number in range(20):
        write(lab, first, b"%d" % number)
    first.core.forceLogCompaction()
    run_until(lab, lambda: lab.jobs)
    lab.jobs = [(lab.clock.now + 5, *job[1:]) for job in lab.jobs]
    for number in range(20):
        write(lab, first, b"beyond%d" % number)
    written = first.machine.content()
    before = copy.deepcopy(
        {name: file for name, file in first.durable_files.files.items() if name.startswith("journal")}
    )
    run_until(lab, lambda: "snapshot" in first.durable_files.files)
    lab.crash(first, power=False)
    first.durable_files.files.update(before)
    leader(lab)
    assert first.machine.content() == written


def check_a_damaged_snapshot_is_refused_and_never_an_empty_state() -> None:
    lab = world(members=1, compact_entries=8)
    first = leader(lab)
    for number in range(30):
        write(lab, first, b"%d" % number)
    run_until(lab, lambda: "snapshot" in first.durable_files.files)
    lab.crash(first, power=False)
    disk = first.open_disk()  # the damage is one that the encryption below does not know of
    content = bytearray(disk.read("snapshot"))
    content[len(content) // 2] ^= 1
    disk.replace("snapshot", [content])
    with pytest.raises(Violation, match=r"does not start: the snapshot .* is damaged"):
        lab.start(first)


# ---------------------------------------------------------------------------------------------- who takes part


def check_a_removed_manager_learns_of_its_removal() -> None:
    lab = world()
    first = leader(lab)
    assert first.core is not None
    gone = follower_of(lab, first)
    isolate(lab, gone)
    wait_s(lab, 3.0)
    future = first.core.membership_changes.submit_remove(gone.node_id, lab.clock.now + 5, force=True)
    first.wake_at = lab.clock.now
    run_until(lab, future.done)
    lab.network.heal()
    run_until(lab, lambda: gone.core is not None and gone.core.transport.removed, 5)


def check_a_new_member_does_not_vote_before_it_has_the_log() -> None:
    lab = world()
    first = leader(lab)
    assert first.core is not None
    for number in range(200):
        write(lab, first, b"%d" % number)
    future = first.core.membership_changes.submit_add(Member("m9", ADDRESS, voter=False), lab.clock.now + 5)
    first.wake_at = lab.clock.now
    run_until(lab, future.done)
    wait_s(lab, 3.0)  # it never comes
    assert "m9" not in first.core.journal.membership.voters
    isolate(lab, follower_of(lab, first))
    assert write(lab, first, b"two of three are a quorum, two of four are none")


def check_a_vote_is_denied_while_the_leader_is_heard() -> None:
    """Deaf to the leader but heard by all: without stickiness it would depose one leader after another."""
    lab = world()
    first = leader(lab)
    assert first.core is not None
    term, deaf = first.core.term, follower_of(lab, first)
    lab.network.partition(first.node_id, deaf.node_id, both=False)
    wait_s(lab, 8.0)
    assert first.core.is_leader
    assert first.core.term == term


# --------------------------------------------------------- a manager that was removed and kept its certificate

STRANGER = "removed"
MOVED = "192.0.2.7:2378"


def hear(member: SimMember, message: Message, peer: str = STRANGER) -> None:
    assert member.core is not None
    member.core.transport.frame_received(peer, codec.encode(message))


def check_an_unknown_peer_cannot_tell_members_that_they_were_removed() -> None:
    """They would forget their data."""
    lab = world()
    leader(lab)
    members = (Member(STRANGER, ADDRESS),)
    for member in lab.living():
        hear(member, {"type": "not_member", "index": 2**40, "members": members})
        assert member.core is not None
        assert not member.core.transport.removed


def claim(lab: World) -> Message:
    members = (Member(STRANGER, ADDRESS), *(Member(node_id, ADDRESS) for node_id in lab.members))
    return {"type": "hello", "address": ADDRESS, "epoch": 0, "index": 2**40, "members": members}


def check_an_unknown_peer_does_not_become_a_member_by_claiming_it() -> None:
    lab = world()
    leader(lab)
    wait_s(lab, 1.0)
    for member in lab.living():
        hear(member, {**claim(lab), "epoch": None})
        assert member.core is not None
        assert STRANGER not in member.core.transport.allowed()


def check_messages_of_a_revoked_manager_are_ignored() -> None:
    """Not even without a leader, when any peer with a newer membership is heard."""
    lab = world()
    first = leader(lab)
    lost = follower_of(lab, first)
    isolate(lab, lost)
    wait_s(lab, 8.0)
    assert lost.core is not None
    lost.core.transport._is_revoked = lambda node_id: node_id == STRANGER
    hear(lost, {**claim(lab), "epoch": None})
    assert STRANGER not in lost.core.transport.allowed()
    assert lost.core.transport._hint is None


def check_a_demoted_manager_cannot_claim_a_later_epoch() -> None:
    """They would all stand down and give up their data, though the cluster was never restored or recovered."""
    lab = world()
    leader(lab)
    wait_s(lab, SETTLE_S)
    for member in lab.living():
        assert member.core is not None
        member.core.transport._is_demoted = lambda node_id: node_id == STRANGER
        hear(member, {**claim(lab), "epoch": 1})
    assert not any(member.core is not None and member.core.transport.superseded for member in lab.living())
    assert write(lab, leader(lab), b"the cluster works on")


def test_a_member_that_missed_a_removal_hears_of_it_from_others_without_a_leader() -> None:
    """The removed manager claims that the cluster was recovered, and the others are too few to elect a leader."""
    lab = world()
    first = leader(lab)
    lost = follower_of(lab, first)
    (gone,) = set(lab.members) - {first.node_id, lost.node_id}
    isolate(lab, lost)
    wait_s(lab, SETTLE_S)
    members = tuple(Member(node_id, ADDRESS) for node_id in (first.node_id, lost.node_id))
    hear(lost, {**claim(lab), "members": members}, first.node_id)
    hear(lost, {**claim(lab), "epoch": 1}, gone)
    assert lost.core is not None
    assert not lost.core.transport.superseded


def test_a_member_that_has_just_started_believes_no_later_epoch() -> None:
    """It has not applied yet who was removed, and would give up its data to a removed manager."""
    lab = world()
    (first, *_) = lab.living()
    hear(first, {**claim(lab), "epoch": 1})
    assert first.core is not None
    assert not first.core.transport.superseded
    wait_s(lab, SETTLE_S)
    hear(first, {**claim(lab), "epoch": 1})
    assert first.core.transport.superseded


def test_a_member_without_a_leader_accepts_a_newer_membership_as_a_hint() -> None:
    """That is how one that was away while all others were replaced finds back."""
    lab = world()
    first = leader(lab)
    lost = follower_of(lab, first)
    isolate(lab, lost)
    wait_s(lab, 8.0)
    assert lost.core is not None
    hear(lost, {**claim(lab), "epoch": None})
    assert STRANGER in lost.core.transport.allowed()


# ------------------------------------------------------------------------------------------------- the wire


def check_nothing_reaches_what_upstream_unpickles() -> None:
    forwarded = {"apply_command", "apply_command_response"}
    assert not forwarded & set(codec.MESSAGES)
    assert not any("transmission" in dict(fields) for _, fields in codec.MESSAGES.values())


def check_idle_links_stay_up() -> None:
    now = [5.0]
    one, other = Side("a", lambda: now[0]), Side("b", lambda: now[0])
    try:
        poll_until_linked(one, other)
        for _ in range(100):
            now[0] += 0.1
            for side in (one, other):
                side.links.tick()
            for side in (one, other):
                side.poller.poll(0.001)
            assert one.recorder.up, "the link ended"
            assert other.recorder.up, "the link ended"
    finally:
        one.close()
        other.close()


# ---------------------------------------------------------------------------- what each is worth: taking it away


def no_parking(patch: Patch) -> None:
    patch.setattr(RaftCore, "park", lambda self, peer: None)


def one_step_back(patch: Patch) -> None:
    def queue(self: Any, peer: str, message: Message) -> None:
        self._acks.append((peer, {**message, "term": self._raft.term, "seq": self._answering}))

    patch.setattr(MessageFilter, "_queue_ack", queue)


def journal_not_aligned(patch: Patch) -> None:
    patch.setattr(Journal, "align", lambda self, previous, last: None)


def checksums_ignored(patch: Patch) -> None:
    from swarm_manager.raft.storage import snapshot_file

    patch.setattr(snapshot_file.zlib, "crc32", lambda data, start=0: 0)


def removals_are_not_announced(patch: Patch) -> None:
    patch.setattr(RaftTransport, "_on_not_member", lambda self, peer, message: None)


def newcomers_vote_at_once(patch: Patch) -> None:
    from swarm_manager.raft.consensus.membership_changes import MembershipChanges

    patch.setattr(MembershipChanges, "_has_caught_up", lambda self, node_id: True)


def votes_are_never_denied(patch: Patch) -> None:
    patch.setattr(PreVote, "_leader_is_alive", lambda self: False)


def a_forwarded_command(patch: Patch) -> None:
    patch.setitem(codec.MESSAGES, "apply_command", (99, (("command", "y"),)))


def check_a_member_that_lost_the_leader_learns_its_new_address() -> None:
    """The leader moved: its links to all but one are down, and those do not know where to dial."""
    lab = world()
    first = leader(lab)
    lost = follower_of(lab, first)
    lab.network.partition(first.node_id, lost.node_id, both=True)
    wait_s(lab, 8.0)
    assert first.core is not None
    first.core.config = replace(first.core.config, advertise=MOVED)
    run_until(lab, lambda: lab.network.members[lost.node_id].peers[first.node_id] == MOVED, 5)


def no_pings(patch: Patch) -> None:
    patch.setattr(tls_links, "PING_S", 1e9)


def every_peer_is_believed(patch: Patch) -> None:
    allowed = RaftTransport.allowed
    patch.setattr(RaftTransport, "allowed", lambda self: {**allowed(self), STRANGER: ADDRESS})


def hints_are_always_taken(patch: Patch) -> None:
    patch.setattr(PreVote, "leader_is_known", lambda self: False)


def members_are_greeted_once(patch: Patch) -> None:
    patch.setattr(RaftTransport, "greet_members", lambda self: None)


def the_revoked_are_heard(patch: Patch) -> None:
    from swarm_manager.raft.consensus import transport

    patch.setattr(transport, "_FROM_ANY_PEER", ())


def every_epoch_is_believed(patch: Patch) -> None:
    patch.setattr(RaftTransport, "_on_later_epoch", RaftTransport._stand_down)


MITIGATIONS: dict[str, tuple[Check, Callable[[Patch], None]]] = {
    "parking": (check_a_leader_does_not_spin_while_it_has_no_snapshot_for_a_follower, no_parking),
    "reset to the commit index": (check_a_diverged_follower_recovers_in_a_few_round_trips, one_step_back),
    "journal and snapshot aligned": (
        check_a_snapshot_older_than_the_journal_loses_no_entry,
        journal_not_aligned,
    ),
    "snapshot checksum": (check_a_damaged_snapshot_is_refused_and_never_an_empty_state, checksums_ignored),
    "removals are announced": (check_a_removed_manager_learns_of_its_removal, removals_are_not_announced),
    "learners": (check_a_new_member_does_not_vote_before_it_has_the_log, newcomers_vote_at_once),
    "vote stickiness": (check_a_vote_is_denied_while_the_leader_is_heard, votes_are_never_denied),
    "unknown peers remove no member": (
        check_an_unknown_peer_cannot_tell_members_that_they_were_removed,
        every_peer_is_believed,
    ),
    "hints only without a leader": (
        check_an_unknown_peer_does_not_become_a_member_by_claiming_it,
        hints_are_always_taken,
    ),
    "changes are broadcast": (
        check_a_member_that_lost_the_leader_learns_its_new_address,
        members_are_greeted_once,
    ),
    "revoked managers are ignored": (check_messages_of_a_revoked_manager_are_ignored, the_revoked_are_heard),
    "epochs of demoted managers": (check_a_demoted_manager_cannot_claim_a_later_epoch, every_epoch_is_believed),
    "no forwarding": (check_nothing_reaches_what_upstream_unpickles, a_forwarded_command),
    "pings": (check_idle_links_stay_up, no_pings),
}


@pytest.mark.long
@pytest.mark.parametrize("mitigation", MITIGATIONS)
def test_with_it_the_check_holds(mitigation: str) -> None:
    MITIGATIONS[mitigation][0]()


@pytest.mark.long
@pytest.mark.parametrize("mitigation", MITIGATIONS)
def test_without_it_the_same_check_fails(mitigation: str, monkeypatch: Patch) -> None:
    check, take_away = MITIGATIONS[mitigation]
    take_away(monkeypatch)
    with pytest.raises((Exception, Violation, pytest.fail.Exception)):
        check()


def test_nothing_in_raft_can_unpickle() -> None:
    paths = list(RAFT.rglob("*.py"))
    assert len(paths) > 30
    for path in paths:
        assert not re.search(r"^\s*(import|from) (pickle|marshal|shelve|dill)\b", path.read_text(), re.MULTILINE), path
