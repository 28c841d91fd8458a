"""Which dead manager can be removed without risk to the quorum, without which nothing can be changed.

A dead voter can be removed when the others have a quorum among those reachable, and are at least MIN_VOTERS.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from swarm_api.raft_pb2 import ManagerReport
from swarm_api.states import quorum_of

MIN_VOTERS = 3  # two managers tolerate no loss: removing a dead third makes nothing safer


@dataclass(frozen=True, slots=True)
class Health:
    """One member of Raft, as the leader sees it."""

    node_id: str
    voter: bool
    unreachable_s: float  # for how long it has had no link, or has not followed the leader; 0: it is ready
    linked_s: float = 0.0  # for how long it has had its link
    report: ManagerReport | None = None  # what it has said lately

    @property
    def is_reachable(self) -> bool:
        """Whether it does its work, and so counts for the quorum."""
        return self.unreachable_s <= 0


@dataclass(frozen=True, slots=True)
class Removal:
    """The dead member to remove now, if any, and why the others stay."""

    remove: str = ""
    kept: tuple[tuple[str, str], ...] = ()  # (node id, reason)


def dead_to_remove(members: Iterable[Health], after_s: float) -> Removal:
    """The member to remove because it was unreachable for longer than `after_s`: the longest first."""
    known = list(members)
    dead = sorted(
        (member for member in known if member.unreachable_s > after_s),
        key=lambda member: (member.voter, -member.unreachable_s, member.node_id),
    )
    kept: list[tuple[str, str]] = []
    for member in dead:
        reason = _reason_to_keep(known, member)
        if not reason:
            return Removal(member.node_id, tuple(kept))
        kept.append((member.node_id, reason))
    return Removal(kept=tuple(kept))


def _reason_to_keep(members: list[Health], dead: Health) -> str:
    """Why this member must stay; empty if it can be removed."""
    if not dead.voter:
        return ""
    left = [member for member in members if member.voter and member.node_id != dead.node_id]
    reachable = sum(member.is_reachable for member in left)
    if reachable < quorum_of(len(left)):
        needed = quorum_of(len(left))
        return f"only {reachable} of the {len(left)} managers left would be reachable, and they need {needed}"
    if len(left) < MIN_VOTERS:
        return f"{len(left)} would be left, and fewer than {MIN_VOTERS} tolerate no loss: promote another node first"
    return ""
