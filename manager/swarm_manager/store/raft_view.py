"""Joins this member's Raft status with what the managers have reported."""

from collections.abc import Mapping

from swarm_api.raft_pb2 import ManagerReport

from swarm_manager.raft.consensus.replica import RaftStatus
from swarm_manager.store.interface import MemberStatus, RaftView

# No calls are forwarded to a leader that has been silent for this long: an election is overdue, and pre-vote keeps the
# old leader's name until another is elected.
LEADER_SILENT_AFTER_S = 1.5
_LONGEST_LAG_S = 1e9  # no leader reports more, and it could not be shown as a date


def view_of(status: RaftStatus, reports: Mapping[str, ManagerReport], slack_s: float) -> RaftView:
    """Return what this manager knows of Raft.  It waits `slack_s` longer than usual for a silent leader."""
    leader_id = status.leader_id if status.leader_silence_s < LEADER_SILENT_AFTER_S + slack_s else ""
    linked_s = {**status.linked_s, status.node_id: status.linked_s.get(leader_id, 0.0)}
    behind_s = status.behind_s if status.is_leader else _reported_lags(reports.get(leader_id), status.term, linked_s)
    members = {
        node_id: MemberStatus(
            node_id,
            address,
            node_id in status.voters,
            node_id in status.connected,
            status.unreachable_s[node_id],
            status.certificates.get(node_id, b""),
            is_unheard=node_id != status.node_id and status.match_index.get(node_id) == 0,
            linked_s=linked_s.get(node_id, 0.0),
            behind_s=behind_s.get(node_id, 0.0),
            report=reports.get(node_id),
        )
        for node_id, address in status.members.items()
    }
    return RaftView(
        node_id=status.node_id,
        leader_id=leader_id,
        leads=status.is_leader,
        term=status.term,
        commit_index=status.commit_index,
        applied_index=status.applied_index,
        members=members,
        journal_error=status.journal_error,
        unfollowed_leader=status.unfollowed_leader,
        snapshot_error=status.snapshot_error,
        removed=status.removed,
        superseded=status.superseded,
        stalled_s=status.stalled_s,
        leader_silence_s=status.leader_silence_s + status.stalled_s,
    )


def _reported_lags(report: ManagerReport | None, term: int, linked_s: Mapping[str, float]) -> dict[str, float]:
    """Return the members that the leader misses.  Its report may be older than the link of one that has returned."""
    if report is None or report.leads_in_term != term:
        return {}
    lags_s = {node_id: lag_s for node_id, lag_s in report.behind_s.items() if 0 < lag_s < _LONGEST_LAG_S}
    return {node_id: min(lag_s, linked_s.get(node_id, lag_s)) for node_id, lag_s in lags_s.items()}
