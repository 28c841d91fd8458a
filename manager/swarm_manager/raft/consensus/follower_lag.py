"""Tells the leader which members follow it, and for how long the others have not.

An open link proves nothing, and neither does an answer: a member with a full disk pings, and one with another history
rejects every entry.  A member follows while it has acknowledged recently, in this term, and holds what was committed a
moment ago.  That moment is a time and no number of entries, because a busy leader commits thousands in a round trip.
"""

from dataclasses import dataclass

from swarm_manager.raft.consensus.context import RaftContext

_LEAST_S = 0.001  # for a member that does not follow, since 0 means that it does


@dataclass(frozen=True, slots=True)
class _Mark:
    """The commit index that a member is to reach next."""

    index: int
    set_at: float
    in_step_at: float  # the member holds all that was committed until then


class FollowerLag:
    """Used on the Raft thread, at least every few tenths of a second while this member leads."""

    def __init__(self, raft: RaftContext) -> None:
        self._raft = raft
        self._term = 0
        self._marks: dict[str, _Mark] = {}

    def measure(self, peers: frozenset[str]) -> dict[str, float]:
        """Return those of the other members that do not follow, each with the seconds since it last did."""
        raft, now = self._raft, self._raft.now()
        earlier = self._marks if raft.term == self._term else {}
        first = _Mark(raft.commit_index, now, now)
        acknowledging = {peer for peer in raft.responding() if raft.match_index(peer)}
        self._term = raft.term
        self._marks = {peer: earlier.get(peer, first) for peer in peers}
        behind_s = {}
        for peer in peers:
            if peer in acknowledging:
                self._advance(peer, now)
            lag_s = now - self._marks[peer].in_step_at
            if peer not in acknowledging or lag_s > raft.config.leader_fallback_s:
                behind_s[peer] = max(lag_s, _LEAST_S)
        return behind_s

    def _advance(self, peer: str, now: float) -> None:
        mark, held, committed = self._marks[peer], self._raft.match_index(peer), self._raft.commit_index
        if held >= committed:
            self._marks[peer] = _Mark(committed, now, in_step_at=now)
        elif held >= mark.index:
            self._marks[peer] = _Mark(committed, now, in_step_at=mark.set_at)
