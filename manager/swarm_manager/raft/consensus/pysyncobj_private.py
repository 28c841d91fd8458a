"""Every private part of PySyncObj 0.3.17 that we use, in this one file, each with the reason.

`RaftEngine` is upstream PySyncObj - its elections, its replication, its commit rule - with these parts replaced.
`PRIVATE_PARTS` lists them; tests/unit/raft/test_private_parts.py has a test for each that fails without it.

Replaced by our own objects
    createJournal              a module global: our Journal, which syncs before anything is promised
    monotonicTime              a module global: the one clock, so that a simulation can drive everything
    __serializer               our SnapshotStore: checksums, fsync, no fork, no pickle
    _poller                    our poll, which sleeps until the next deadline instead of a fixed tick
Overridden methods
    __applyLogEntries          comes right after upstream computed a commit index in which the leader counts itself
                               for entries it has not synced: the place to correct that.  Upstream also retries an
                               entry forever when it raises, unpickles commands, and applies any number of entries
                               in one call while no heartbeat leaves
    _checkCommandsToApply      upstream queues commands for a leader it does not have and forwards them; ours
                               appends proposals only where leader and term are checked in the same call
    __generateRaftTimeout      upstream draws from the global random numbers: not replayable
    _onTick                    what must come first in every tick (sync, acknowledgements, pre-vote)
Read or written through the properties and methods below
    __raftElectionDeadline     pre-vote holds elections back (upstream has no pre-vote)
    __transferInProgress       an election the leader asked for needs no pre-vote
    __otherNodes, __readonlyNodes, __connectedNodes, __raftNextIndex, __raftMatchIndex, __lastResponseTime
                               the membership follows our log entries (upstream pickles them, its check that only
                               one changes at a time is dead code, and it has no learners)
    __raftLog, __raftState, __raftLeader, __noopIDx, __newAppendEntriesTime
                               read only
    __raftLastApplied, __raftCommitIndex
                               what our own apply moves; a commit index that was not on disk is corrected
    __setCurrentTerm, __setState, __sendAppendEntries, __loadDumpFile, __needLoadDumpFile
                               to step down, to replicate at once, to load a snapshot that was verified
"""

import _socket
import contextlib
import random
import socket
from collections.abc import Callable, Iterator
from typing import Protocol

import pysyncobj.syncobj as upstream
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.node import Node
from pysyncobj.transport import Transport
from pysyncobj.version import VERSION

from swarm_manager.raft.config import Membership, RaftConfig
from swarm_manager.raft.errors import InvalidConfig
from swarm_manager.raft.storage.journal import Journal
from swarm_manager.raft.storage.snapshot import SnapshotStore

# Importing PySyncObj replaces it, on every platform, by a function that only works on Windows.
socket.inet_ntop = _socket.inet_ntop

SUPPORTED_VERSION = "0.3.17"
FOLLOWER, CANDIDATE, LEADER = 0, 1, 2
_NEVER = 2**62

PRIVATE_PARTS = (
    "_SyncObj__applyLogEntries",
    "_checkCommandsToApply",
    "_SyncObj__generateRaftTimeout",
    "_onTick",
    "_SyncObj__serializer",
    "_poller",
    "_SyncObj__raftElectionDeadline",
    "_SyncObj__transferInProgress",
    "_SyncObj__otherNodes",
    "_SyncObj__readonlyNodes",
    "_SyncObj__connectedNodes",
    "_SyncObj__raftNextIndex",
    "_SyncObj__raftMatchIndex",
    "_SyncObj__lastResponseTime",
    "_SyncObj__raftLog",
    "_SyncObj__raftState",
    "_SyncObj__raftLeader",
    "_SyncObj__noopIDx",
    "_SyncObj__raftLastApplied",
    "_SyncObj__raftCommitIndex",
    "_SyncObj__newAppendEntriesTime",
    "_SyncObj__setCurrentTerm",
    "_SyncObj__setState",
    "_SyncObj__sendAppendEntries",
    "_SyncObj__loadDumpFile",
    "_SyncObj__needLoadDumpFile",
)


class Poll(Protocol):
    """Waits for the network for as long as it chooses, whatever the timeout."""

    def poll(self, timeout: float) -> None: ...


class PeerNode(str, Node):  # type: ignore[misc] # pysyncobj has no types
    """What upstream calls a member by, equal to the id: its own class compares in Python, a sixth of an idle tick."""

    __slots__ = ()
    __hash__, __eq__, __ne__ = str.__hash__, str.__eq__, str.__ne__
    id = property(str)

    def __init__(self, node_id: str) -> None:
        """`str` holds the id."""


class UpstreamJournal(Journal):
    """Our journal under the names PySyncObj calls."""

    def deleteEntriesFrom(self, place: int) -> None:  # noqa: N802 - PySyncObj's names, all of these
        self.cut_from(place)

    def deleteEntriesTo(self, place: int) -> None:  # noqa: N802
        if place < len(self.entries):
            self.drop_before(place)

    def clear(self) -> None:
        self.reset()

    def getRaftCommitIndex(self) -> int:  # noqa: N802
        return self.known_commit

    def setRaftCommitIndex(self, index: int) -> None:  # noqa: N802
        """Applier notes the index once it is certain: upstream counts what is not on disk."""

    def getCurrentTerm(self) -> int:  # noqa: N802
        return self.term

    def getVotedForNodeId(self) -> str | None:  # noqa: N802
        return self.vote

    def setCurrentTerm(self, term: int, vote: str | None) -> None:  # noqa: N802
        self.set_vote(term, vote)  # on failure the journal is unhealthy, and then this node sends nothing

    def onOneSecondTimer(self) -> None:  # noqa: N802
        """Upstream saves the commit index here; ours travels with the records."""

    def _destroy(self) -> None:
        self.close()


def check_version() -> None:
    """Refuse to run on any PySyncObj but the version whose private parts we know."""
    if VERSION != SUPPORTED_VERSION:
        raise InvalidConfig(
            f"this version of raftswarm needs pysyncobj {SUPPORTED_VERSION}, but {VERSION} is installed"
        )


@contextlib.contextmanager
def _upstream_uses(journal: Journal, clock: Callable[[], float]) -> Iterator[None]:
    """PySyncObj makes its journal and reads its clock through module globals."""
    make = upstream.createJournal
    upstream.createJournal = lambda _: journal
    upstream.monotonicTime = clock  # stays: one clock a process
    try:
        yield
    finally:
        upstream.createJournal = make


def _upstream_config(config: RaftConfig) -> SyncObjConf:
    return SyncObjConf(
        autoTick=False,
        appendEntriesUseBatch=True,  # only avoids upstream's notifier pipe: our overrides send at once
        appendEntriesPeriod=config.heartbeat_s,
        appendEntriesBatchSizeBytes=config.append_batch_bytes,
        raftMinTimeout=config.election_max_s,  # upstream checks both, but draws no timeout: that is ours
        raftMaxTimeout=config.election_max_s * 2,
        leaderFallbackTimeout=config.leader_fallback_s,
        commandsWaitLeader=False,
        dynamicMembershipChange=False,  # the membership follows our own log entries instead
        connectionTimeout=1e6,
        logCompactionMinEntries=_NEVER,  # Compaction decides when to compact
        logCompactionMinTime=_NEVER,
        useFork=False,
        tcp_keepalive=None,
    )


class RaftEngine(SyncObj):  # type: ignore[misc] # pysyncobj has no types
    """PySyncObj with its private parts behind names, and hooks for what we do differently."""

    def __init__(
        self,
        config: RaftConfig,
        *,
        journal: UpstreamJournal,
        snapshots: SnapshotStore,
        transport: Transport,
        poll: Poll,
        clock: Callable[[], float],
        rng: random.Random,
    ) -> None:
        check_version()
        self._rng = rng
        self._election_span = (config.election_min_s, config.election_max_s)
        with _upstream_uses(journal, clock):
            me, conf = PeerNode(config.node_id), _upstream_config(config)
            super().__init__(me, [], conf, nodeClass=PeerNode, transport=transport)
        self._SyncObj__serializer = snapshots
        self._SyncObj__needLoadDumpFile = False
        self._poller = poll

    def __dir__(self) -> list[str]:
        """Upstream finds @replicated methods through dir(), and would run every property: we have none."""
        return []

    # ------------------------------------------------------------------------- hooks for RaftCore

    def apply_committed(self) -> None:
        """Apply what is committed."""
        raise NotImplementedError

    def drain_proposals(self) -> None:
        """Append what callers have submitted; called once a tick, after `apply_committed`."""
        raise NotImplementedError

    def before_tick(self) -> None:
        """What must come first in a tick."""
        raise NotImplementedError

    def _SyncObj__applyLogEntries(self) -> bool:  # noqa: N802 - a private name of PySyncObj
        self.apply_committed()
        return False  # True would have PySyncObj send an empty message to every member at once

    def _checkCommandsToApply(self) -> None:  # noqa: N802 - as above
        self.drain_proposals()

    def _SyncObj__generateRaftTimeout(self) -> float:  # noqa: N802 - as above
        return self._rng.uniform(*self._election_span)

    def _onTick(self, timeToWait: float = 0.0) -> None:  # noqa: N802, N803 - as above
        self.before_tick()
        super()._onTick(timeToWait)

    # --------------------------------------------------------------------------- names for the rest

    @property
    def journal(self) -> Journal:
        """The log."""
        log: Journal = self._SyncObj__raftLog
        return log

    @property
    def term(self) -> int:
        """The current term."""
        return int(self.raftCurrentTerm)

    @property
    def commit_index(self) -> int:
        """The highest index known to be committed."""
        index: int = self._SyncObj__raftCommitIndex
        return index

    def set_commit_index(self, index: int) -> None:
        """Correct the commit index."""
        self._SyncObj__raftCommitIndex = index

    @property
    def applied_index(self) -> int:
        """The highest index applied to the state machine."""
        index: int = self._SyncObj__raftLastApplied
        return index

    def set_applied_index(self, index: int) -> None:
        """Everything up to this entry was applied."""
        self._SyncObj__raftLastApplied = index

    @property
    def is_leader(self) -> bool:
        """Whether this node believes it leads; `is_ready` says whether it may act."""
        leads: bool = self._SyncObj__raftState == LEADER
        return leads

    @property
    def is_ready(self) -> bool:
        """Whether this node leads and has applied an entry of its own term."""
        leads: bool = self._SyncObj__raftState == LEADER
        return leads and self._SyncObj__raftLastApplied >= self._SyncObj__noopIDx

    @property
    def leader_id(self) -> str | None:
        """The leader of the current term as far as known."""
        leader = self._SyncObj__raftLeader
        return None if leader is None else str(leader.id)

    @property
    def election_deadline(self) -> float:
        """When PySyncObj starts an election (clock time)."""
        return float(self._SyncObj__raftElectionDeadline)

    def schedule_election(self, at: float) -> None:
        """Let PySyncObj start its next election at this clock time."""
        self._SyncObj__raftElectionDeadline = at

    def postpone_election(self) -> None:
        """Start the election timeout again."""
        self.schedule_election(upstream.monotonicTime() + self.new_election_timeout())

    @property
    def is_transfer_target(self) -> bool:
        """Whether the leader asked this node to take over."""
        return bool(self._SyncObj__transferInProgress)

    @property
    def heartbeat_due(self) -> float:
        """When a leader sends its next heartbeat."""
        return float(self._SyncObj__newAppendEntriesTime)

    def send_heartbeat_within(self, delay_s: float) -> None:
        """As the leader, send the next heartbeat so soon, unless entries are sent before."""
        self._SyncObj__newAppendEntriesTime = min(self.heartbeat_due, upstream.monotonicTime() + delay_s)

    def new_election_timeout(self) -> float:
        """A fresh random election timeout, seconds."""
        return float(self._SyncObj__generateRaftTimeout())

    def next_index(self, node_id: str) -> int | None:
        """The index a leader sends this node next; None for a node that is not a member."""
        index: int | None = self._SyncObj__raftNextIndex.get(node_id)
        return index

    def set_next_index(self, node_id: str, index: int) -> None:
        """Correct the index a leader sends this node next."""
        self._SyncObj__raftNextIndex[PeerNode(node_id)] = index

    def match_index(self, node_id: str) -> int:
        """The highest entry this node is known to have on disk; 0 when nothing is known."""
        return int(self._SyncObj__raftMatchIndex.get(node_id, 0))

    def last_response_s(self, node_id: str) -> float | None:
        """When a leader last heard from this node (clock time); None for never."""
        when: float | None = self._SyncObj__lastResponseTime.get(node_id)
        return when

    def note_response(self, node_id: str) -> None:
        """Let a leader count this node as heard from now."""
        self._SyncObj__lastResponseTime[node_id] = upstream.monotonicTime()

    def park(self, node_id: str) -> None:
        """Send this node nothing until `unpark`."""
        self._SyncObj__connectedNodes.discard(node_id)

    def unpark(self, node_id: str) -> None:
        """Send this node what it is missing again."""
        self._SyncObj__connectedNodes.add(PeerNode(node_id))

    def adopt_term(self, term: int) -> None:
        """Step down into a higher term, without a vote."""
        self._SyncObj__setCurrentTerm(term, None)
        self.step_down()

    def step_down(self) -> None:
        """Stop leading or campaigning; the next election starts after a full timeout."""
        self._SyncObj__setState(FOLLOWER)
        self._SyncObj__raftLeader = None
        self.postpone_election()

    def replicate(self) -> None:
        """Send the members what they are missing, now."""
        self._SyncObj__sendAppendEntries()

    def load_staged_snapshot(self) -> None:
        """Load the snapshot staged in the SnapshotStore."""
        self._SyncObj__loadDumpFile(False)

    def compact(self) -> None:
        """Take a snapshot at the end of this tick, and then drop what it covers."""
        self.forceLogCompaction()

    def follow_membership(self, membership: Membership) -> None:
        """Make these the members that PySyncObj replicates to and counts; what it knows about them stays."""
        others = {PeerNode(m.node_id) for m in membership.members.values() if m.voter} - {self.selfNode}
        learners = {PeerNode(m.node_id) for m in membership.members.values() if not m.voter} - {self.selfNode}
        self._SyncObj__otherNodes = others
        self._SyncObj__readonlyNodes = learners
        everyone = others | learners
        nexts, matches = self._SyncObj__raftNextIndex, self._SyncObj__raftMatchIndex
        responses = self._SyncObj__lastResponseTime
        for node in set(nexts) - everyone:
            del nexts[node]
            matches.pop(node, None)
            responses.pop(node, None)
            self._SyncObj__connectedNodes.discard(node)
        for node in everyone:
            if node not in nexts or node not in matches:
                nexts[node] = self.journal.last_index + 1
                matches[node] = 0
            responses.setdefault(node, upstream.monotonicTime())
