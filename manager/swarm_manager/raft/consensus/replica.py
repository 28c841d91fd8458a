"""One Raft member on its own thread: the class that the rest of the manager uses.

Every method may be called from any thread.  Futures complete on the Raft thread, so their callbacks must be short;
with asyncio, wrap them (`asyncio.wrap_future`).

How to use it
    identity = TlsIdentity(node_id, cluster_id, role=...)
    identity.replace(credentials)
    config = RaftConfig(node_id, listen="0.0.0.0:2378", advertise="10.0.0.1:2378",
                        cluster_id=..., members=(Member(node_id, "10.0.0.1:2378"),))
    disk = open_folder(raft_dir, KeyFile(LocalDisk(key_dir)), unlock_key)
    replica = Replica(config, machine, identity, disk=disk)   # CorruptData, InvalidConfig, OSError: cannot start
    replica.on_leadership(lambda ready, term: ...)   # on the Raft thread; before start()
    replica.start()
    result = await asyncio.wrap_future(replica.propose(payload, timeout_s=5))
    index = await asyncio.wrap_future(replica.read_index(timeout_s=2))   # then read the machine's state

    A cluster of one names only itself in `members`.  To add a manager, the leader calls `add_member(node_id, address)`;
    the new manager passes the members of the resulting Membership as
    `RaftConfig(members=tuple(membership.members.values()), joining=True)`.  It catches up and becomes a voter by
    itself.  Once the disk is not empty, `members` and `joining` are ignored.

Outcomes of a proposal (errors.py): the result of `machine.apply` (an exception it raised *is* the result);
NotCommitted and its subclasses: definite, nothing happened; OutcomeUnknown: retry with the same request id.
"""

import logging
import math
import os
import queue
import random
import sys
import threading
import time
from collections.abc import Callable, Mapping
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from typing import NamedTuple, TypeVar

from swarm_manager.raft.codec import Entry
from swarm_manager.raft.config import Member, Membership, RaftConfig, check_member, slack_of
from swarm_manager.raft.consensus.core import RaftCore, no_node
from swarm_manager.raft.consensus.follower_lag import FollowerLag
from swarm_manager.raft.errors import InvalidConfig, NotLeader
from swarm_manager.raft.machine import StateMachine
from swarm_manager.raft.network.poller import Poller
from swarm_manager.raft.network.tls_identity import TlsIdentity
from swarm_manager.raft.network.tls_links import TlsLinks
from swarm_manager.raft.storage.disk import Disk, reason_of

_log = logging.getLogger(__name__)
EXIT_BROKEN = 70
SWITCH_INTERVAL_S = 0.001
STATUS_AGE_S = 0.25
# A stalled leader must let its nodes go before its successor misses them: that is an election and three seconds later.
STALLED_AFTER_S = 2.0
# Between the pieces of a snapshot that is being written, about as long as one piece takes.  At each system call the
# Raft thread waits for a thread that computes; with these pauses there is none for half of the time.
SNAPSHOT_YIELD_S = 0.001
_STOP_TIMEOUT_S = 10.0
_MAX_ATTENDED_S = 10.0  # a leader that needs longer for one entry should be replaced
T = TypeVar("T")


class RaftStatus(NamedTuple):
    """How this member sees the cluster as of its last tick; durations may be STATUS_AGE_S old."""

    node_id: str
    term: int
    leader_id: str  # empty while there is none
    is_leader: bool  # leads and may act: it has applied an entry of its own term
    commit_index: int
    applied_index: int
    last_index: int
    snapshot_index: int
    members: Mapping[str, str]  # id: address
    voters: frozenset[str]
    connected: frozenset[str]
    certificates: Mapping[str, bytes]  # DER: this member's own, and what the others show on their links
    unreachable_s: Mapping[str, float]  # how long there has been no link; 0 for those that have one
    responding: frozenset[str]  # as leader: the others heard from within the fallback timeout
    match_index: Mapping[str, int]  # as leader: the last entry that each member has on disk
    leader_silence_s: float  # since a leader was last heard; 0 on the leader itself
    removed: bool  # from the cluster, as a member with a newer membership says
    removed_at: int  # the index of that membership
    superseded: bool  # the cluster was restored or recovered without this member, as one of a later epoch says
    journal_error: str  # why the journal cannot be written; empty while it can
    snapshot_error: str  # why the log cannot be compacted; empty while it can
    longest_tick_s: float  # since the start, without the time spent waiting
    linked_s: Mapping[str, float]  # for how long each of the connected members has had its link
    behind_s: Mapping[str, float]  # as leader: the members that do not follow, and for how long
    stalled_s: float = 0.0  # the age of the last tick, if that is too long ago; else 0
    unfollowed_leader: tuple[str, int] | None = None  # with its term: heard while the journal cannot be written

    @property
    def leads_alone(self) -> bool:
        """Whether this member leads as the only voter, so that no other can have replaced it."""
        return self.is_leader and self.voters == {self.node_id}


class Replica:
    """`start`, then propose; `stop` at the end.  A tick that raises ends the process (`on_broken`)."""

    def __init__(
        self,
        config: RaftConfig,
        machine: StateMachine,
        identity: TlsIdentity,
        *,
        disk: Disk,
        on_broken: Callable[[BaseException], None] | None = None,
        is_revoked: Callable[[str], bool] = no_node,
        is_demoted: Callable[[str], bool] = no_node,
        applying: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> None:
        """Take over `disk`, read the data on it, and listen.

        CorruptData, KeysUnusable, InvalidConfig or OSError: it cannot start, and the disk is closed.  The Raft thread
        calls `is_revoked` (whether a node's certificates are no longer valid) and `is_demoted` (whether a node is no
        longer meant to be a manager; it may take long).  It applies the entries of a tick, and completes their
        futures, within one `applying()`.
        """
        if identity.node_id != config.node_id or identity.cluster_id != config.cluster_id:
            raise InvalidConfig("the certificate is not that of this node and cluster")
        self._identity = identity
        self._on_broken = on_broken or _end_process
        self._poller = Poller()
        self._jobs: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()
        self._stopping = threading.Event()
        self._aside = ThreadPoolExecutor(1, "raft-apply")
        self._waited_s = 0.0
        self._longest_tick_s = 0.0
        self._job_problem = ""
        slack_s = slack_of(config.election_min_s)
        self._stalled_after_s = STALLED_AFTER_S + slack_s
        self._ticked_at = math.inf  # while the thread does not run
        self._links = TlsLinks(
            identity, self._poller, time.monotonic, listen=config.listen, seeds=config.seeds, slack_s=slack_s
        )
        try:
            self._core = RaftCore(
                config,
                machine,
                disk=disk,
                links=self._links,
                clock=time.monotonic,
                rng=random.Random(),  # noqa: S311 - election timeouts are not secret
                sleep=self._wait,
                background=self._jobs.put,
                pause=partial(self._stopping.wait, SNAPSHOT_YIELD_S),
                is_revoked=is_revoked,
                is_demoted=is_demoted,
                applying=applying,
                attend=self._attend,
            )
        except BaseException:
            disk.close()
            self._poller.close()
            raise
        self._follower_lag = FollowerLag(self._core)
        self._status_key: tuple[object, ...] = ()
        self._status_until = 0.0
        self._status = self._read_status()
        self._thread = threading.Thread(target=self._run, name="raft", daemon=True)
        self._writer = threading.Thread(target=self._run_jobs, name="raft-snapshots", daemon=True)

    # ---------------------------------------------------------------------------------- life

    def unapplied(self) -> list[Entry]:
        """The log after what the machine has applied, committed or not; on the Raft thread, or before `start`."""
        journal = self._core.journal
        return journal.entries_after(self._core.applied_index, len(journal))

    def start(self) -> None:
        """Start taking part; InvalidConfig when the identity has no certificate yet."""
        if not self._identity.generation:
            raise InvalidConfig("this member has no certificate to show to the others")
        # Process-wide: how long a thread that wakes up waits at most for one that computes.  A tick waits several
        # times, and with Python's default of 5 ms it would take long while a snapshot is written or read.
        sys.setswitchinterval(SWITCH_INTERVAL_S)
        self._writer.start()
        self._thread.start()

    def retire(self) -> None:
        """Seek and accept the leadership no more, before `stop`.  The member still votes, and a leader still leads."""
        self._core.retire()

    def stand_back(self, *, stands_back: bool) -> None:
        """Lead only if no other member can, or compete for the leadership again.  A leader still leads."""
        self._core.stand_back(stands_back=stands_back)

    def expect_elections_after(self, timeout_s: float) -> None:
        """Note the shortest election timeout of the other voters: so soon, one may replace this member if it stalls."""
        self._stalled_after_s = STALLED_AFTER_S + slack_of(min(timeout_s, self._core.config.election_min_s))

    def stop(self) -> None:
        """Stop taking part; pending requests fail with NotLeader or OutcomeUnknown.  Idempotent."""
        if self._stopping.is_set():
            return
        self._stopping.set()
        self._jobs.put(None)
        if self._thread.is_alive():
            self._poller.wake()
            self._thread.join(_STOP_TIMEOUT_S)
        if self._writer.is_alive():
            self._writer.join(_STOP_TIMEOUT_S)
        self._aside.shutdown(wait=False)
        self._core.close()
        self._poller.close()

    def _run(self) -> None:
        try:
            while not self._stopping.is_set():
                self._waited_s = 0.0
                began = self._ticked_at = time.monotonic()
                self._core.step()
                self._longest_tick_s = max(self._longest_tick_s, time.monotonic() - began - self._waited_s)
                self._note_status()
        except BaseException as error:  # noqa: BLE001 - it ends the process, unless a test handles it
            _log.critical("the Raft thread failed", exc_info=True)
            self._on_broken(error)
        finally:
            self._ticked_at = math.inf

    def _attend(self, work: Callable[[], object]) -> object:
        """Have another thread apply a large entry, and send heartbeats until it is done."""
        done, give_up_at = self._aside.submit(work), time.monotonic() + _MAX_ATTENDED_S
        while wait([done], self._core.config.heartbeat_s / 4).not_done:
            if self._core.is_leader and time.monotonic() < give_up_at:
                self._ticked_at = time.monotonic()
                self._core.replicate()
        return done.result()

    def _run_jobs(self) -> None:
        while (job := self._jobs.get()) is not None:
            try:
                job()
            except Exception as error:  # noqa: BLE001 - the jobs after it must run, or the log is never compacted again
                _log.exception("a background job of the Raft member failed")
                self._job_problem = (
                    f"work on the manager's journal failed in the background ({reason_of(error)}): its log output has "
                    "the details; the manager tries again by itself"
                )
            else:
                self._job_problem = ""
            self._wake()

    def _wait(self, timeout_s: float, batch_window_s: float) -> None:
        self._waited_s += self._poller.poll(timeout_s, batch_window_s=batch_window_s)

    def _wake(self) -> None:
        if not self._stopping.is_set():
            self._poller.wake()

    # ---------------------------------------------------------------------------- proposals and reads

    def propose(self, payload: bytes, *, term: int | None = None, timeout_s: float) -> Future[object]:
        """Replicate this and apply it; the result is what `machine.apply` returned here.

        With `term`, only while that is still our term.  Fails with a NotCommitted (definite: NotLeader,
        JournalUnavailable, Overloaded, ProposalTooLarge) or with OutcomeUnknown, within the timeout.
        """
        proposals = self._core.proposals
        future = proposals.submit(payload, term, time.monotonic() + timeout_s)
        return self._submitted(future, wakes=not proposals.is_batching)

    def read_index(self, timeout_s: float) -> Future[int]:
        """When it resolves, the machine here has applied every write acknowledged before this call.

        NotLeader when this member does not lead, or cannot confirm in time that it does.
        """
        return self._submitted(self._core.read_index.submit(time.monotonic() + timeout_s))

    def catch_up(self, timeout_s: float) -> Future[int]:
        """The same promise as `read_index`, on any member: a follower asks the leader how far to apply.

        NotLeader when no leader with a majority answers in time, or this member does not get that far.
        """
        return self._submitted(self._core.read_index.catch_up(time.monotonic() + timeout_s))

    # ------------------------------------------------------------------------------------ membership

    def add_member(self, node_id: str, address: str, *, timeout_s: float = 10.0) -> Future[Membership]:
        """Add a manager as a learner; it becomes a voter by itself once it has caught up.

        Resolves when the addition is committed, with the membership that the new manager starts from.
        """
        member = Member(node_id, address, voter=False)
        check_member(member)
        return self._submitted(self._core.membership_changes.submit_add(member, time.monotonic() + timeout_s))

    def remove_member(self, node_id: str, *, force: bool = False, timeout_s: float = 10.0) -> Future[Membership]:
        """Remove a manager; no error if it is not a member.  The leader has to transfer the leadership first.

        MembershipRefused when the remaining managers would have no quorum that responds, unless `force`.
        """
        deadline = time.monotonic() + timeout_s
        return self._submitted(self._core.membership_changes.submit_remove(node_id, deadline, force=force))

    def transfer_leadership(self, node_id: str | None = None, *, timeout_s: float = 5.0) -> Future[None]:
        """Transfer the leadership to this voter (None: any that can lead); resolves when this one has stepped down.

        LeadershipTransferFailed when no other member took over in time; this one continues to lead.
        """
        return self._submitted(self._core.leadership_transfer.submit(node_id, time.monotonic() + timeout_s))

    def _submitted(self, future: "Future[T]", *, wakes: bool = True) -> "Future[T]":
        if self._stopping.is_set() and not future.done():
            future.set_exception(NotLeader("this manager is stopping"))
        if wakes:
            self._wake()
        return future

    # ----------------------------------------------------------------------------------------- status

    def status(self) -> RaftStatus:
        """The status as of the last tick.

        While a tick hangs, as it does when the disk stalls, the others may have elected a leader.  So this member then
        knows of none, unless it is the only voter.
        """
        age_s, status = time.monotonic() - self._ticked_at, self._status
        if age_s < self._stalled_after_s:
            return status
        if status.leads_alone:
            return status._replace(stalled_s=age_s)
        return status._replace(stalled_s=age_s, is_leader=False, leader_id="", behind_s={})

    @property
    def stalls_in_s(self) -> float:
        """The seconds until this member counts as stalled, unless its tick ends before; negative while it does."""
        return min(self._ticked_at - time.monotonic(), 0.0) + self._stalled_after_s

    def on_leadership(self, callback: Callable[[bool, int], None]) -> None:
        """Call back (may act as leader, term) on the Raft thread at every change; register before `start`."""
        self._core.on_leadership(callback)

    def _note_status(self) -> None:
        """Build the whole status only when more than a duration or an index changed: it is a quarter of a tick."""
        core, now = self._core, self._core.now()
        key = (
            *(core.term, core.leader_id, core.is_ready, core.is_leader),
            *(core.journal.membership, core.journal.healthy, core.transport.connected),
            *(core.snapshots.last_index, core.snapshots.last_error, core.transport.removed, core.transport.superseded),
            self._job_problem,
        )
        status, indexes = self._status, (core.commit_index, core.applied_index, core.journal.last_index)
        may_catch_up = not status.connected.isdisjoint(status.behind_s)  # which any tick's messages may show
        if key != self._status_key or now >= self._status_until or may_catch_up:
            self._status_key, self._status_until = key, now + STATUS_AGE_S
            self._status = self._read_status()
        elif indexes != (status.commit_index, status.applied_index, status.last_index):
            self._status = status._replace(
                commit_index=core.commit_index,
                applied_index=core.applied_index,
                last_index=core.journal.last_index,
                match_index={peer: core.match_index(peer) for peer in status.match_index},
            )

    def _read_status(self) -> RaftStatus:
        core = self._core
        membership = core.journal.membership
        responding = core.responding() if core.is_leader else frozenset()
        silence_s = 0.0 if core.is_leader else core.now() - core.pre_vote.heard_at
        only_listens = not core.journal.healthy and silence_s < core.config.leader_fallback_s and not core.is_leader
        return RaftStatus(
            node_id=core.node_id,
            term=core.term,
            leader_id=core.leader_id or "",
            is_leader=core.is_ready,
            commit_index=core.commit_index,
            applied_index=core.applied_index,
            last_index=core.journal.last_index,
            snapshot_index=core.snapshots.last_index,
            members={member.node_id: member.address for member in membership.members.values()},
            voters=membership.voters,
            connected=core.transport.connected,
            certificates=self._links.certificates(),
            unreachable_s={peer: core.transport.unreachable_s(peer) for peer in membership.members},
            responding=responding,
            match_index={peer: core.match_index(peer) for peer in membership.members if core.is_leader},
            leader_silence_s=silence_s,
            removed=core.transport.removed,
            removed_at=core.transport.removed_at,
            superseded=core.transport.superseded,
            journal_error=core.journal.problem,
            unfollowed_leader=core.message_filter.heard_leader if only_listens else None,
            snapshot_error=core.snapshots.last_error or self._job_problem,
            longest_tick_s=self._longest_tick_s,
            linked_s={peer: core.now() - core.linked_at(peer) for peer in core.transport.connected},
            behind_s=self._follower_lag.measure(membership.members, responding) if core.is_leader else {},
        )


def _end_process(_: BaseException) -> None:
    """End a member whose tick failed: it would still answer pings, but neither lead nor follow."""
    logging.shutdown()
    os._exit(EXIT_BROKEN)
