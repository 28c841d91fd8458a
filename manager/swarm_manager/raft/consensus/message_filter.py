"""The filter between the network and PySyncObj: it repairs the protocol from outside, message by message.

What upstream PySyncObj does, and what this filter does about it
    A success ack rewinds nextIndex, and followers truncate their log at whatever prevLogIdx says, so a duplicate or a
    heartbeat removes entries they had acknowledged.
        -> entries we hold already are stripped; only conflicting ones are truncated, and never committed ones.
    `next_node_idx` carries no term, and a late one resets nextIndex.
        -> acks carry the term and the sequence number of what they answer; others are dropped.
    Acks leave before anything is on disk.
        -> they wait here until `release_acks`, which syncs once for all of them.
    Snapshot chunks advance the commit index, and any snapshot clears the log.
        -> chunks go to snapshot_receiver.py, which installs only what is newer than our state and not covered by our
           log; every chunk is answered, so that a leader does not lose its quorum by sending.
    The leader goes back one index a round trip, and spins while it has no snapshot for a follower.
        -> a follower names its commit index at once; the leader parks the follower for a tick.
    Entries of the same index and term count as equal, but a majority that went back to old disks uses a term twice.
        -> their commands are compared too, and on a new link a follower asks for its last committed entry again.
    Votes are counted, not attributed.
        -> one per voter and term.
    Commands are forwarded between members, and big entries travel pickled.
        -> neither exists any more.
"""

import logging
import math
import struct

from swarm_manager.raft.codec import Entry, Message
from swarm_manager.raft.consensus.context import RaftContext
from swarm_manager.raft.consensus.pysyncobj_private import PeerNode
from swarm_manager.raft.errors import TWO_HISTORIES, CommittedEntryLost
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot import SnapshotStore
from swarm_manager.raft.storage.snapshot_file import Snapshot

_log = logging.getLogger(__name__)
_CHUNK_HEAD = struct.Struct("<QQ")
CHUNKS_A_TICK = 8  # of a snapshot to one member: upstream would continue for a whole heartbeat
RESEND_S = 0.003
HEARTBEATS_AN_ACK = 2  # an idle leader wakes up for each; these take less time than it waits for a silent follower


class MessageFilter:
    """Stands in both directions between the transport and PySyncObj's handler."""

    def __init__(self, raft: RaftContext, journal: Journal, snapshots: SnapshotStore) -> None:
        self._raft = raft
        self._journal = journal
        self._snapshots = snapshots
        self.heard_leader: tuple[str, int] | None = None  # the last one, with its term, also if it was not followed
        self._sent = 0
        self._answering = 0  # the sequence number of the leader's message that is being answered
        self._ack_limit: int | None = None  # the index that a success ack may name at most
        self._reset_at: dict[str, int] = {}
        self._acks: list[tuple[str, Message]] = []
        self._acknowledged: tuple[str, int, int] | None = None  # to the leader, in the term, up to the index
        self._unanswered = 0  # heartbeats since then
        self._compared_at = -math.inf  # when a leader last went back to this member's last committed entry
        self._votes: set[str] = set()
        self._votes_term = 0
        self._parked: set[str] = set()
        self._chunks: dict[str, int] = {}  # sent in this tick

    # ----------------------------------------------------------------------------------- outgoing

    def outgoing(self, peer: str, message: Message) -> Message | None:
        """What to send in place of this message of PySyncObj's; None for nothing, or nothing yet."""
        kind = message["type"]
        if not self._journal.healthy:
            return None  # whatever it promises or requests may not be on disk
        if kind == "append_entries":
            return self._outgoing_entries(peer, message)
        if kind == "next_node_idx":
            self._queue_ack(peer, message)
            return None
        return message if kind in ("request_vote", "response_vote", "timeout_now") else None

    def _outgoing_entries(self, peer: str, message: Message) -> Message:
        self._sent += 1
        if "prevLogIdx" in message:
            return {**message, "seq": self._sent}
        head = {"term": message["term"], "commit_index": message["commit_index"], "seq": self._sent}
        if message["serialized"] is None:
            self._park(peer)
            return {"type": "snapshot_wait", **head}
        data, _, is_last = message["serialized"]
        self._chunks[peer] = self._chunks.get(peer, 0) + 1
        if self._chunks[peer] == CHUNKS_A_TICK and not is_last:
            self._park(peer)
            self._raft.wake_soon()
        serial, offset = _CHUNK_HEAD.unpack_from(data)
        chunk = {"snapshot": serial, "offset": offset, "last": is_last, "data": data[_CHUNK_HEAD.size :]}
        return {"type": "snapshot_chunk", **head, **chunk}

    def _queue_ack(self, peer: str, message: Message) -> None:
        raft = self._raft
        index = message["next_node_idx"]
        if message["reset"]:
            index = min(index, self._first_to_compare())
        if message["success"] and self._ack_limit is not None:
            index = min(index, self._ack_limit)
        ack = {**message, "term": raft.term, "seq": self._answering, "next_node_idx": index}
        self._acks.append((peer, ack))

    def _first_to_compare(self) -> int:
        """Return the last committed entry, if the log also has the one before it, which the leader names."""
        return max(self._raft.commit_index, self._raft.applied_index, self._journal.first_index + 1)

    def release_acks(self) -> None:
        """Make everything durable, then send the acknowledgements of it."""
        acks, self._acks = self._acks, []
        if not self._journal.sync():
            return
        answers: dict[str, list[Message]] = {}  # in one call a peer: at each the Raft thread waits for busy threads
        for peer, ack in acks:
            if ack["term"] == self._raft.term and self._is_due(peer, ack):
                answers.setdefault(peer, []).append(ack)
        for peer, messages in answers.items():
            self._raft.send(peer, *messages)

    def _is_due(self, peer: str, ack: Message) -> bool:
        """False for most acknowledgements that would tell the leader nothing but that this member is alive."""
        what = (peer, ack["term"], ack["next_node_idx"]) if ack["success"] else None
        self._unanswered += 1
        if what is not None and what == self._acknowledged and self._unanswered < HEARTBEATS_AN_ACK:
            return False
        self._acknowledged, self._unanswered = what, 0
        return True

    # ------------------------------------------------------------------------------------- parking

    def _park(self, peer: str) -> None:
        self._parked.add(peer)
        self._raft.park(peer)

    def is_parked(self, peer: str) -> bool:
        """Whether this member is sent nothing for the rest of the tick."""
        return peer in self._parked

    def unpark_all(self) -> None:
        """Continue with the members that wait for a snapshot, or for the next part of one."""
        parked, self._parked = self._parked, set()
        sent, self._chunks = self._chunks, {}
        for peer in parked:
            self._raft.resume(peer)
        if self._raft.is_leader and any(peer in sent for peer in parked):
            self._raft.replicate()

    def forget(self, peer: str) -> None:
        """The link to this peer is down."""
        self._parked.discard(peer)
        self._acknowledged = None

    # ----------------------------------------------------------------------------------- incoming

    def incoming(self, peer: str, message: Message) -> None:
        """Hand PySyncObj what is safe for it."""
        kind = message["type"]
        if kind == "next_node_idx":
            self._incoming_ack(peer, message)
        elif kind == "response_vote":
            self._incoming_vote(peer, message)
        elif kind in ("append_entries", "snapshot_chunk", "snapshot_wait"):
            self._incoming_from_leader(peer, message)
        elif self._journal.healthy:
            self._raft.deliver(peer, message)

    def _incoming_vote(self, peer: str, message: Message) -> None:
        if self._votes_term != message["term"]:
            self._votes_term, self._votes = message["term"], set()
        if peer not in self._votes and self._journal.membership.is_voter(peer):
            self._votes.add(peer)
            self._raft.deliver(peer, message)

    def _incoming_ack(self, peer: str, message: Message) -> None:
        raft = self._raft
        before = raft.next_index(peer)
        if before is None or message["term"] != raft.term or not raft.is_leader:
            return
        if message["next_node_idx"] > self._journal.last_index + 1:
            _log.error("%s acknowledges entry %d, which was never sent", peer, message["next_node_idx"] - 1)
            return
        if message["success"] or message["reset"]:
            self._snapshots.installed(PeerNode(peer))
        if message["reset"]:
            if message["seq"] < self._reset_at.get(peer, 0):  # it answers what was sent before the last reset
                message = {**message, "reset": False, "success": False}
            else:
                self._reset_at[peer] = self._sent + 1
                if not raft.is_ready:  # no proposal makes a new leader send, and its first commit may need this member
                    raft.send_heartbeat_within(RESEND_S)
        raft.deliver(peer, message)
        after = raft.next_index(peer)
        if message["success"] and after is not None and after < before:
            raft.set_next_index(peer, before)

    def _incoming_from_leader(self, peer: str, message: Message) -> None:
        raft, kind = self._raft, message["type"]
        if message["term"] < raft.term:
            raft.send(peer, {"type": "higher_term", "term": raft.term})
            return
        if raft.is_leader and message["term"] == raft.term:
            raise CommittedEntryLost(f"{peer} leads in term {raft.term}, and so does this manager")
        raft.leader_heard()
        self.heard_leader = (peer, message["term"])
        if not self._journal.healthy:
            raft.postpone_election()
            return
        self._answering = message["seq"]
        has_entries = kind == "append_entries" and not raft.is_installing_snapshot
        if has_entries and not self._must_compare(peer, message["prevLogIdx"]):
            self._incoming_entries(peer, message)
            return
        # To PySyncObj it is a heartbeat that says nothing about what is committed.
        raft.deliver(peer, {"type": "append_entries", "term": message["term"], "commit_index": raft.commit_index})
        if kind == "snapshot_chunk":
            self._answer(peer, reset=not raft.receive_snapshot_chunk(peer, message))
        elif kind == "append_entries":
            self._answer(peer, reset=has_entries)

    def _must_compare(self, peer: str, previous: int | None) -> bool:
        """Return whether the leader has yet to show, since its link came up, that it has what is committed here."""
        if previous is not None and previous >= self._first_to_compare():
            return self._raft.linked_at(peer) > self._compared_at
        self._compared_at = self._raft.now()
        return False

    def _incoming_entries(self, peer: str, message: Message) -> None:
        if message["entries"]:
            self._acknowledged = None  # no heartbeat: the leader waits for the answer
        previous = message["prevLogIdx"]
        held = None if previous is None else self._journal.entry(previous)
        if held is not None and held[2] == message["prevLogTerm"]:
            message = self._strip_known(message, previous, message["entries"])
        self._raft.deliver(peer, message)
        self._ack_limit = None

    def _strip_known(self, message: Message, previous: int, entries: list[Entry]) -> Message:
        """Without the entries we hold already, so that upstream, which truncates first, removes only conflicts."""
        log = self._journal
        known = 0
        while known < len(entries):
            if not log.holds(entries[known]):
                break
            known += 1
        verified = previous + known
        if known < len(entries):
            committed = max(self._raft.commit_index, self._raft.applied_index)
            if verified < min(committed, log.last_index):
                replaced = f"the leader replaces entry {verified + 1}, but {committed} is committed"
                raise CommittedEntryLost(f"{replaced}. {TWO_HISTORIES}")
            return {**message, **self._previous(verified), "entries": entries[known:]}
        commit = min(message["commit_index"], max(verified, self._raft.commit_index))
        self._ack_limit = verified + 1
        return {**message, **self._previous(log.last_index), "entries": [], "commit_index": commit}

    def _previous(self, index: int) -> Message:
        """The fields that say after which entry to continue."""
        held = self._journal.entry(index)
        assert held is not None
        return {"prevLogIdx": index, "prevLogTerm": held[2]}

    def _answer(self, peer: str, *, reset: bool) -> None:
        """Tell the leader that this member is alive and, with `reset`, where to continue."""
        index = self._journal.last_index + 1
        self._queue_ack(peer, {"type": "next_node_idx", "next_node_idx": index, "reset": reset, "success": False})

    # --------------------------------------------------------- what became of a snapshot, see its last chunk

    def reject_snapshot(self, peer: str, message: Message) -> None:
        """Tell the leader to continue after our commit index instead."""
        self._answering = message["seq"]
        self._answer(peer, reset=True)

    def confirm_snapshot(self, peer: str, message: Message, index: int) -> None:
        """The leader's snapshot ends at this entry of our log, so everything up to there is as the leader has it."""
        self._answering, self._compared_at = message["seq"], self._raft.now()
        commit = max(self._raft.commit_index, index)
        entries = {**self._previous(index), "entries": [], "commit_index": commit}
        self._incoming_entries(peer, {"type": "append_entries", "term": message["term"], **entries})

    def install_snapshot(self, peer: str, message: Message, snapshot: Snapshot) -> None:
        """Let PySyncObj replace state and log by the staged snapshot, and answer the leader."""
        self._answering, self._compared_at = message["seq"], self._raft.now()
        head = {"type": "append_entries", "term": message["term"], "commit_index": snapshot.last[1]}
        self._raft.deliver(peer, {**head, "serialized": snapshot})
