"""Concludes from the managers' reports whose API port is closed.

A manager dials its Raft links itself, so it can follow and even lead behind a firewall that lets no node call it.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from swarm_manager.core.cluster.quorum import Health


@dataclass(frozen=True, slots=True)
class FailedCalls:
    """The calls between managers that fail although Raft works, each under the id of the manager to blame."""

    closed_to: dict[str, list[str]]  # those that cannot call it
    cut_off_from: dict[str, list[str]]  # those that it cannot call, if that is all of several others


def failed_calls(members: Sequence[Health]) -> FailedCalls:
    """Blame each failed call on the manager that was called, unless the caller can call no one."""
    working = {member.node_id for member in members if member.voter and member.is_reachable}
    found = FailedCalls({}, {})
    for member in members:
        if member.report is None or member.node_id not in working:
            continue
        others = working - {member.node_id}
        failed = sorted(others.intersection(member.report.cannot_call))
        if len(failed) == len(others) > 1:
            found.cut_off_from[member.node_id] = failed
            continue
        for node_id in failed:
            found.closed_to.setdefault(node_id, []).append(member.node_id)
    return found


def closed_successors(members: Sequence[Health], demoted: Collection[str]) -> list[str]:
    """Return the managers that remain after these demotions if all are closed, so that none takes the leadership."""
    voters = {member.node_id for member in members if member.voter}
    remaining = voters.difference(demoted)
    is_stuck = remaining != voters and remaining <= failed_calls(members).closed_to.keys()
    return sorted(remaining) if is_stuck else []


def is_closed(members: Sequence[Health], node_id: str) -> bool:
    """Return whether a working manager cannot call this one's API port."""
    return node_id in failed_calls(members).closed_to
