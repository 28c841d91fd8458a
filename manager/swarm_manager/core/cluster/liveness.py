"""Decides which silent nodes are lost, as opposed to unheard by a slow leader.

Theory of operation
    A node is lost after `node_down_after` of silence.  All times are those of a clock that stops while the leader's
    event loop is late, and a node whose request for a session waits at the leader is not silent.  A new leader has
    heard no one: for the nodes that are still missing, silence begins again whenever another one returns.

    The leader cannot see what waits in the kernel, in TLS or in gRPC.  So three signs of that add to a node's time:

    a stall   The loop was very late.  Workers may have left, and a new session takes many turns of the loop.
    a queue   Other nodes were just heard late, so this one may be as late.  One node alone proves nothing.
    a crowd   Many nodes are missing at once, which is more often the fault of the leader or its link than theirs.
              Their time begins again while others still struggle in: who gets through an overload is a matter of luck.

    A dead node is found all the same.  A stall and a crowd add a bounded time.  A queue adds only what a living node
    has waited, and a dead one soon has waited longer than all of them.
"""

import heapq
from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from itertools import repeat
from math import inf

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.objects_pb2 import Node
from swarm_api.states import is_restarting
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import NODE_STATE_DISCONNECTED, NODE_STATE_DOWN, NODE_STATE_READY

from swarm_manager.core.cluster import absence, mass_silence
from swarm_manager.core.cluster.heartbeats import down_after_ns, period_ns
from swarm_manager.core.cluster.reset import return_period_is_over
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.status import is_held
from swarm_manager.core.state.times import SECOND_NS, ns

_MAX_EXTRA_S = 20.0  # for a stall, and for a crowd: a worker tries again after at most 17 s
_USUAL_LAG_S = 0.25
_EXTRA_PER_LAG = 4
_CROWD_S, _CROWD_PER_NODE_S = 3.0, 0.1
_STRUGGLING, _STRUGGLING_SHARE = 3, 0.01  # more nodes than flap on their own
_MAX_STRUGGLE_S = 600.0
_LATE_PERIODS = 1.5  # a longer silence has missed a heartbeat
_JOINS_COUNT_S = 30.0  # into a term, for which even a node that was not awaited counts as returning


@dataclass(frozen=True, slots=True)
class Verdict:
    """What the leader does about silent nodes now."""

    changes: list[Change]  # at most one for each node
    lost: frozenset[str]  # the nodes that they declare down
    crowd: int  # how many nodes are missing, if they are many; else 0
    next_in_s: float  # no node's time ends sooner


@dataclass(frozen=True, slots=True)
class _Delay:
    at_s: float
    length_s: float


class _Roster:
    """The nodes, sorted once for all the checks until one of them changes."""

    def __init__(self, nodes: Mapping[str, Node]) -> None:
        self.nodes = nodes
        self.ready: dict[str, Node] = {}  # awaited at any time
        self.others: dict[str, Node] = {}
        for node_id, node in nodes.items():
            is_ready = node.status.state == NODE_STATE_READY and not node.status.HasField("expected_by")
            (self.ready if is_ready else self.others)[node_id] = node


class Liveness:
    """What one leader has heard of the nodes since `began_s`, and what follows from it."""

    def __init__(self, began_s: float) -> None:
        self._began_s = self._last_return_s = began_s
        self._heard_s: dict[str, float] = {}
        self._at_door: Counter[str] = Counter()
        self._awaited: set[str] = set()  # as of the last verdict, like the period
        self._period_s = inf
        self._stalls: list[_Delay] = []
        self._latecomers: dict[str, _Delay] = {}
        self._crowd_extra_s: dict[str, float] = {}
        self._next_wave_s = began_s
        self._wave: set[str] = set()
        self._roster = _Roster({})

    def heard(self, node_id: str, now_s: float) -> None:
        """Note a sign of life."""
        is_awaited, gap_s = node_id in self._awaited, self.unheard_s(node_id, now_s)
        if node_id not in self._heard_s:
            returned_s = now_s if is_awaited else min(now_s, self._began_s + _JOINS_COUNT_S)
            self._last_return_s = max(self._last_return_s, returned_s)
        elif is_awaited and gap_s > _LATE_PERIODS * self._period_s:
            self._latecomers[node_id] = _Delay(now_s, gap_s - self._period_s)
        self._heard_s[node_id] = now_s
        self._crowd_extra_s.pop(node_id, None)

    def forget(self, node_id: str) -> None:
        """Drop what is remembered of a node that was removed."""
        self._heard_s.pop(node_id, None)
        self._crowd_extra_s.pop(node_id, None)

    def knocked(self, node_id: str) -> None:
        """Note that the node waits for a session, until `answered`."""
        self._at_door[node_id] += 1

    def answered(self, node_id: str) -> None:
        """Note that one of the node's requests for a session waits no longer."""
        self._at_door[node_id] -= 1
        if not self._at_door[node_id]:
            del self._at_door[node_id]

    def stalled(self, late_s: float, now_s: float) -> None:
        """Note that the loop was late, and that the clock was therefore set back to `now_s`."""
        self._heard_s = {node_id: min(now_s, at_s) for node_id, at_s in self._heard_s.items()}
        self._latecomers = {key: _Delay(min(now_s, late.at_s), late.length_s) for key, late in self._latecomers.items()}
        self._last_return_s = min(now_s, self._last_return_s)
        if late_s > _USUAL_LAG_S:
            self._stalls.append(_Delay(now_s, min(_EXTRA_PER_LAG * (late_s - _USUAL_LAG_S), _MAX_EXTRA_S)))

    def silence_s(self, node_id: str, now_s: float) -> float:
        """How long the node has been silent, as far as this leader can know."""
        if node_id in self._at_door:
            return 0.0
        return max(0.0, now_s - self._heard_s.get(node_id, self._last_return_s))

    def judge(self, view: View, now: Timestamp, now_s: float, unreachable: Collection[str] = ()) -> Verdict:
        """Decide about all nodes. `now` is the cluster clock; Raft has no link to the `unreachable` managers."""
        limit_s, self._period_s = down_after_ns(view) / SECOND_NS, period_ns(view) / SECOND_NS
        if self._roster.nodes is not view.nodes:
            self._roster = _Roster(view.nodes)
        returning = _awaited(view, self._roster.others, now)
        awaited = self._roster.ready | returning
        self._awaited = set(awaited)
        longest_s = now_s - min(map(self._heard_s.get, awaited, repeat(self._began_s)), default=inf)
        missing = self._missing(awaited, now_s, limit_s) if longest_s >= limit_s else []
        is_crowd = mass_silence.are_many(view, len(missing))
        if is_crowd:
            self._wait_for_crowd(missing, now_s)
        else:
            for node_id in unreachable:  # a second witness, so it is not just the last of a crowd
                self._crowd_extra_s.pop(node_id, None)
        allowed_s = limit_s + max(self._stall_extra_s(now_s, limit_s), self._queue_extra_s(now_s, limit_s))
        if longest_s < limit_s and not returning:
            return Verdict([], frozenset(), 0, allowed_s - longest_s)
        left_s = {key: allowed_s + self._crowd_extra_s.get(key, 0.0) - self.silence_s(key, now_s) for key in awaited}
        silent = [awaited[key] for key in sorted(key for key in awaited if left_s[key] <= 0)]
        lost = [node for node in silent if node.status.state != NODE_STATE_DOWN]
        holds = bool(lost) and mass_silence.must_hold(view, {*missing, *(node.id for node in lost)}, now)
        changes = [change for node in lost for change in absence.silent(view, node, now, is_one_of_many=holds)]
        for node in self._given_up(view, silent, now, now_s):
            changes += absence.overdue(view, node, now)
        for node in filter(is_restarting, awaited.values()):
            if now_s - self._heard_s.get(node.id, -inf) < limit_s:  # its daemon said that it stops, and did not
                changes += absence.overdue(view, node, now)
        next_in_s = min((time_s for time_s in left_s.values() if time_s > 0), default=inf)
        return Verdict(changes, frozenset(node.id for node in lost), len(missing) if is_crowd else 0, next_in_s)

    def unheard_s(self, node_id: str, now_s: float) -> float:
        """Return for how long this leader has not heard the node, whatever may excuse that."""
        return now_s - self._heard_s.get(node_id, self._began_s)

    def _missing(self, awaited: dict[str, Node], now_s: float, limit_s: float) -> list[str]:
        """The ready nodes that are well on their way to the limit, once the first has reached it."""
        ready = (key for key, node in awaited.items() if node.status.state == NODE_STATE_READY)
        unheard_s = {key: self.unheard_s(key, now_s) for key in ready}
        if max(unheard_s.values(), default=0.0) < limit_s:
            return []
        late_s = max(limit_s / 2, _LATE_PERIODS * self._period_s)
        return [key for key, time_s in unheard_s.items() if time_s > late_s]

    def _wait_for_crowd(self, missing: list[str], now_s: float) -> None:
        """Each keeps its time when the crowd shrinks: the last to return is as healthy as the first."""
        extra_s = min(_CROWD_S + _CROWD_PER_NODE_S * len(missing), _MAX_EXTRA_S)
        struggling = self._latecomers.keys() | (self._at_door.keys() & self._awaited)
        is_overload = len(struggling) >= max(_STRUGGLING, _STRUGGLING_SHARE * len(self._awaited))
        for node_id in missing:
            forgiven_s = min(self.silence_s(node_id, now_s), _MAX_STRUGGLE_S) if is_overload else 0.0
            self._crowd_extra_s[node_id] = max(forgiven_s + extra_s, self._crowd_extra_s.get(node_id, 0.0))

    def _stall_extra_s(self, now_s: float, limit_s: float) -> float:
        self._stalls = [stall for stall in self._stalls if now_s < stall.at_s + limit_s + stall.length_s]
        return max((stall.length_s for stall in self._stalls), default=0.0)

    def _queue_extra_s(self, now_s: float, limit_s: float) -> float:
        self._latecomers = {key: late for key, late in self._latecomers.items() if now_s < late.at_s + limit_s}
        longest = heapq.nlargest(2, (late.length_s for late in self._latecomers.values()))
        return longest[1] if len(longest) == 2 else 0.0

    def _given_up(self, view: View, silent: list[Node], now: Timestamp, now_s: float) -> list[Node]:
        """The nodes that are down and whose tasks wait no longer; of those lost in a crowd, one wave at a time."""
        due = [node for node in silent if node.status.state == NODE_STATE_DOWN and not absence.is_excused(node, now)]
        if now_s >= self._next_wave_s:
            self._wave.clear()
        wave = mass_silence.next_wave(view, due, self._wave)
        if wave and not self._wave:
            self._next_wave_s = now_s + mass_silence.WAVE_INTERVAL_S
        self._wave.update(node.id for node in wave)
        return [*wave, *(node for node in due if not is_held(node))]


def _awaited(view: View, nodes: Mapping[str, Node], now: Timestamp) -> dict[str, Node]:
    """Those of the nodes that should be heard by now, and have something to lose."""
    states = {NODE_STATE_READY}
    if return_period_is_over(view, ns(now)):
        states.add(NODE_STATE_DISCONNECTED)

    def is_awaited(node: Node) -> bool:
        if node.status.HasField("expected_by"):
            return is_held(node) or not absence.is_excused(node, now)
        return node.status.state in states

    return {node_id: node for node_id, node in nodes.items() if is_awaited(node)}
