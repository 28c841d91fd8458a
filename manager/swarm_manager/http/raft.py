"""Metrics of this manager's part in Raft."""

from collections.abc import Iterator

from prometheus_client.core import CounterMetricFamily, Metric
from swarm_api.epochs import election_of, epoch_of
from swarm_api.metrics.exposition import gauge, histogram
from swarm_api.runtime.latencies import Latencies

from swarm_manager.store.interface import Store
from swarm_manager.store.managers import unready_s


class RaftCollector:
    """Who leads, how far the log is, and how fast it is written."""

    def __init__(self, store: Store, commits: Latencies, syncs: Latencies) -> None:
        """`commits`: from a proposal until it was applied here; `syncs`: of the journal to the disk."""
        self._store = store
        self._commits = commits
        self._syncs = syncs

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment."""
        raft = self._store.raft
        # Two figures: a gauge is a double, in which a term with its epoch loses its last digits.
        election = election_of(raft.term)
        yield gauge("raftswarm_raft_term", "Raft term within its epoch", election)
        yield gauge("raftswarm_raft_epoch", "Time of the last restore or recovery", epoch_of(raft.term))
        yield CounterMetricFamily("raftswarm_raft_elections", "Elections since the epoch began", value=election)
        yield gauge("raftswarm_raft_leads", "1 on the manager that leads", float(raft.leads))
        voters = [member for member in raft.members.values() if member.voter]
        reachable = sum(not unready_s(raft, member) for member in voters)
        yield gauge("raftswarm_raft_voters", "Managers that vote", len(voters))
        yield gauge("raftswarm_raft_voters_reachable", "Managers that vote and are reachable from this one", reachable)
        yield gauge("raftswarm_raft_commit_index", "Last committed entry", raft.commit_index)
        yield gauge("raftswarm_raft_applied_index", "Last applied entry", raft.applied_index)
        failing = float(bool(raft.journal_error))
        yield gauge("raftswarm_raft_journal_failing", "1 while the disk refuses writes", failing)
        failing = float(bool(raft.snapshot_error))
        yield gauge("raftswarm_raft_snapshot_failing", "1 while the log cannot be compacted", failing)
        text = "Time to commit the proposals of this manager: others have none while they follow"
        yield histogram("raftswarm_raft_commit_duration_seconds", text, self._commits)
        text = "Time to write the journal to the disk"
        yield histogram("raftswarm_raft_journal_sync_duration_seconds", text, self._syncs)
