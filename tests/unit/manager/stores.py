"""A store without Raft: the real state machine, applied at once."""

import math
from collections.abc import AsyncIterator, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.kinds import Stored
from swarm_api.objects_pb2 import Cluster, Node
from swarm_api.releases import RELEASE
from swarm_api.security.identity import JOINER_MANAGER, JOINER_WORKER, joiner_leaf, utc_now
from swarm_api.security.join_token import JoinToken
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import NodeRole, NodeState
from swarm_manager.core.events.derive import events_of
from swarm_manager.core.state import diff, machine
from swarm_manager.core.state.machine import Committed, Outcome
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import ManagerError, NotLeaderError
from swarm_manager.rpc.auth import Caller
from swarm_manager.store.change_sets import ChangeSetBuilder, payload_of, record_events
from swarm_manager.store.cluster_clock import ClusterClock
from swarm_manager.store.event_log import Batch, EventRing
from swarm_manager.store.interface import MemberStatus, RaftView
from swarm_manager.store.subscriptions import Inputs, Subscription, Topic

M = TypeVar("M", bound=Message)
_TOKENS = [str(JoinToken(bytes(32), digit * 25)) for digit in "ab"]


class MemoryStore:
    """`interface.Store` for one manager that leads in term 1, unless told otherwise."""

    def __init__(self) -> None:
        self.leader_silence_s = math.inf
        self._snapshot = Snapshot()
        self.ring = EventRing()
        self.clock = ClusterClock()
        self.term = 1
        self.proposed: list[ChangeSet] = []
        self.before_propose: Callable[[], None] = lambda: None
        self.failures: list[ManagerError] = []  # raised by the next proposals, after they were applied
        self.members = {"m1": MemberStatus("m1", "10.0.0.1:2378", voter=True, reachable=True)}
        self.leads = True
        self.leader_id = ""  # while this one does not lead
        self.snapshot_error = ""

    @property
    def snapshot(self) -> Snapshot:
        return self._snapshot

    @property
    def raft(self) -> RaftView:
        index = self._snapshot.index
        leader = "m1" if self.leads else self.leader_id
        view = RaftView(
            "m1", leader, self.leads, self.term, index, index, self.members, leader_silence_s=self.leader_silence_s
        )
        return replace(view, snapshot_error=self.snapshot_error)

    def note_reports(self, reports):
        self.members |= {key: replace(self.members[key], report=reports[key]) for key in reports.keys() & self.members}

    def stand_back(self, *, stands_back):
        """It has no rival."""

    async def read(self) -> Snapshot:
        return self._snapshot

    async def catch_up(self) -> Snapshot:
        return self.snapshot

    async def propose(self, change_set: ChangeSet, term: int | None = None) -> Outcome:
        if term not in (None, self.term):
            raise NotLeaderError(f"This manager does not lead in term {term} any more.")
        hook, self.before_propose = self.before_propose, lambda: None
        hook()
        outcome = self.apply(ChangeSet.FromString(payload_of(change_set, self._snapshot)))
        if self.failures:
            raise self.failures.pop(0)
        return outcome

    def apply(self, change_set: ChangeSet) -> Outcome:
        self.proposed.append(change_set)
        before = self._snapshot
        record_events(change_set, events_of(before, change_set))
        after, outcome = machine.apply(before, before.index + 1, change_set)
        self._snapshot = after
        self.ring.publish([Batch(after.index, 0, diff.events(before, after, change_set), after)])
        return outcome

    def restore(self, snapshot: Snapshot) -> None:
        """Have the state of a backup."""
        self._snapshot = snapshot

    def put(self, *objects: Message) -> None:
        """Store objects, new or changed, whatever their version."""
        edit = ChangeSetBuilder()
        for obj in objects:
            edit.create(obj)
        for change in edit.change_set.changes:
            change.ClearField("expected_version")
        assert isinstance(self.apply(edit.change_set), Committed)

    def subscribe(self, *topics: Topic, inputs: Inputs | None = None) -> AbstractAsyncContextManager[Subscription]:
        return self.ring.subscribe(*topics, inputs=inputs)

    def follow(
        self, after: int, idle_s: float | None = None, about: Iterable[Topic] = ()
    ) -> AsyncIterator[Sequence[Batch]]:
        return self.ring.follow(after, idle_s, about)

    def recent(self, within_s: float) -> Sequence[Batch]:
        return self.ring.since(0)

    def object_at(self, kind: int, object_id: str, version: int) -> Stored | None:
        return self.ring.object_at(kind, object_id, version)


def furnished(*objects: Message) -> MemoryStore:
    """A store with these objects."""
    store = MemoryStore()
    store.put(*objects)
    return store


def cluster() -> Cluster:
    found = Cluster(id="c1", version=str(RELEASE))
    found.spec.annotations.name = "default"
    found.spec.subnet_prefix_length = 24
    found.spec.vxlan_port = 4790
    found.spec.address_pools.append("10.128.0.0/11")
    for duration, seconds in (("heartbeat_period", 1), ("node_down_after", 3), ("certificate_validity", 7776000)):
        getattr(found.spec, duration).FromSeconds(seconds)
    found.spec.orphan_after.FromSeconds(86400)
    found.spec.task_history_limit = 5
    found.spec.allows_plain_overlays = True
    found.root_ca.join_tokens.worker, found.root_ca.join_tokens.manager = _TOKENS
    return found


def joiner(store: MemoryStore, role: str = JOINER_WORKER) -> Caller:
    """A machine with the worker's or the manager's join token."""
    assert store.snapshot.cluster is not None
    tokens = store.snapshot.cluster.root_ca.join_tokens
    secret = JoinToken.parse(tokens.manager if role == JOINER_MANAGER else tokens.worker).secret
    return Caller(role, "", proof=joiner_leaf(secret, role, utc_now())[0])


def node(node_id: str, role: "NodeRole.ValueType" = NodeRole.NODE_ROLE_WORKER) -> Node:
    found = Node(id=node_id, role=role)
    found.spec.role = role
    found.description.hostname = f"host-{node_id}"
    found.status.state = NodeState.NODE_STATE_READY
    return found
