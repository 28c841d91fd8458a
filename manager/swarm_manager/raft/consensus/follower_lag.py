"""Tells the leader which members follow it, and for how long the others have not.

An open link proves nothing, and neither does an answer: a member with a full disk pings, and one with another history
rejects every entry.  A member follows while it has acknowledged recently, in this term, and holds what was committed a
moment ago.  That moment is a time and no number of entries, because a busy leader commits thousands in a round trip.
"""

from collections.abc import Iterable
from typing import NamedTuple

from swarm_manager.raft.consensus.context import RaftContext

_LEAST_S = 0.001  # for a member that does not follow, since 0 means that it does


class _Mark(NamedTuple):
    """The commit index that a member is to reach next."""

    commit_index: int
    set_at: float
    in_step_at: float  # the member holds all that was committed until then


class FollowerLag:
    """Used on the Raft thread, at least every few tenths of a second while this member leads."""

    def __init__(self, raft: RaftContext) -> None:
        self._raft = raft
        self._term = 0
        self._marks: dict[str, _Mark] = {}

    def measure(self, members: Iterable[str], responding: frozenset[str]) -> dict[str, float]:
        """Return the members that do not follow, each with the seconds since it last did."""
        raft, now, term = self._raft, self._raft.now(), self._raft.term
        earlier = self._marks if term == self._term else {}
        in_step = _Mark(raft.commit_index, now, now)
        self._term, self._marks = term, {}
        behind_s = {}
        for peer in members:
            if peer == raft.node_id:
                continue
            held = raft.match_index(peer) if peer in responding else 0
            mark = self._marks[peer] = _advanced(earlier.get(peer, in_step), held, in_step)
            if not held or now - mark.in_step_at > raft.config.leader_fallback_s:
                behind_s[peer] = max(now - mark.in_step_at, _LEAST_S)
        return behind_s


def _advanced(mark: _Mark, held: int, in_step: _Mark) -> _Mark:
    """Return the next mark of a member that holds the log up to this index."""
    if held >= in_step.commit_index:
        return in_step
    return in_step._replace(in_step_at=mark.set_at) if held >= mark.commit_index else mark
