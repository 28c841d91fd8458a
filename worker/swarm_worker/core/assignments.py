"""The set of assignments that a session builds, with the rules that keep out a replaced leader.

A session's first message carries the complete set, each further one the changes, and sequence numbers have no gap.
The first message leaves out the parts that the leader has recognized by the digests from an earlier session.
A message with a lower term than an earlier one comes from a leader that was replaced, and is refused.
"""

from collections.abc import Container, Sequence
from enum import Enum, auto
from typing import NamedTuple

from swarm_api.dispatcher_pb2 import Assignment, ManagerPeer, SessionMessage
from swarm_api.naming import CONFIG_KEY, OWN_PART, REGISTRY_KEY, REHEARSAL_KEY, SECRET_KEY
from swarm_api.objects_pb2 import Task
from swarm_api.routing_pb2 import RouteAssignment
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import RegistrySource

from swarm_worker.core.grouped_assignments import GroupedAssignments
from swarm_worker.core.rehearsal import Rehearsal

_IN_MEMORY_ONLY = ("secret", "config", "registry", "certificate", "log_drain")


class Verdict(Enum):
    """What happened to a session's message."""

    APPLIED = auto()
    GAP = auto()  # an earlier message is missing: open a new session
    STALE = auto()  # from a leader that was replaced


class Position(NamedTuple):
    """A message of a session."""

    session_id: str = ""
    sequence: int = 0


class AssignmentSet:
    """Everything assigned to this node, by key. `generation` increases with every change."""

    def __init__(self, term: int = 0) -> None:
        self.items: dict[str, Assignment] = {}
        self.digests: dict[str, bytes] = {}  # of the parts of `items`, as the leader sent them
        self.managers: tuple[ManagerPeer, ...] = ()
        self.node: NodeSpec | None = None
        self.term = term
        self.generation = 0
        self.confirmed = False  # a leader has sent the complete set since this process started
        self.received = Position()
        self.awaited = Position()  # the last message whose confirmation the leader may wait for
        self.programmed = Position()  # up to which the node's networking has applied them
        self.proxied: Position | None = None  # up to which the node's proxy has applied them; None: it has none
        self.busy_tasks: frozenset[str] = frozenset()  # they have left the proxy, but still have requests from it
        self.stored = Position()  # up to which the next daemon would know them
        self._must_store = Position()  # the last message that may have taken an endpoint out of load balancing
        self._grouped = GroupedAssignments()
        self._changed_keys: set[str] = set()  # since `_grouped` was made

    def apply(self, message: SessionMessage) -> Verdict:
        """Apply a message of a session. Nothing changes unless the verdict is APPLIED."""
        if message.term < self.term:
            return Verdict.STALE
        is_next = self.received == (message.session_id, message.sequence - 1)
        if not (message.full or is_next):
            return Verdict.GAP
        if not self.digests.keys() >= set(message.resumed):
            return Verdict.GAP
        self.term = message.term
        self.received = Position(message.session_id, message.sequence)
        if not message.unawaited:
            self.awaited = self.received
        keys = (*(item.key for item in message.set), *message.removed)
        if message.full or any(key in self.items and self.items[key].endpoint.serving for key in keys):
            self._must_store = self.received
        if message.managers:
            self.managers = tuple(message.managers)
        if message.HasField("node"):
            self.node = message.node
        self._merge(message)
        self.confirmed = self.confirmed or message.full
        return Verdict.APPLIED

    def restore(self, saved: SessionMessage) -> None:
        """Load what an earlier process of this node saved: enough to adopt containers, not confirmed by a leader."""
        self.term = max(self.term, saved.term)
        self._merge(saved)

    def grouped(self) -> GroupedAssignments:
        """Return the current set. It is the same object until the set changes."""
        if self._changed_keys:
            added = [(key, self.items[key]) for key in sorted(self._changed_keys) if key in self.items]
            self._grouped = self._grouped.changed(self._changed_keys, added)
            self._changed_keys = set()
        return self._grouped

    def saved(self) -> SessionMessage:
        """What to keep over a restart: everything except secrets, configs, logins and keys, which stay in memory."""
        message = self.saved_without_members()
        message.MergeFromString(self.grouped().encoded_members())
        return message

    def saved_without_members(self) -> SessionMessage:
        """Return `saved` without the members of networks, which need not be decoded to be written."""
        message = SessionMessage(term=self.term, full=True)
        kept = (item for item in self.grouped().others if item.WhichOneof("item") not in _IN_MEMORY_ONLY)
        message.set.extend(kept)
        for item in message.set:
            if not item.HasField("route"):
                continue
            if item.route.route.request_headers:  # the web page's route has the proxies' proof there
                item.route.route.ClearField("request_headers")
            if item.route.route.forward_auth.set_headers:  # these may have a token too
                item.route.route.ClearField("forward_auth")
                item.route.closed = True
            if item.route.route.HasField("basic_auth"):  # its users may be from a secret
                item.route.route.ClearField("basic_auth")
                item.route.closed = True
        return message

    def applied_in(self, session_id: str) -> int:
        """The number of the session's last message that the networking and the proxy have applied; or 0.

        No crash puts an endpoint back into load balancing that these messages took out.
        """
        reached = [self.programmed, self.proxied or self.programmed]
        if self.needs_storing:
            reached.append(self.stored)
        return min(one.sequence if one.session_id == session_id else 0 for one in reached)

    @property
    def needs_storing(self) -> bool:
        """Whether the next daemon might send connections to an endpoint that has left load balancing."""
        return self.stored.session_id != self._must_store.session_id or self.stored.sequence < self._must_store.sequence

    def tasks(self) -> dict[str, Task]:
        """The assigned tasks by id."""
        found = (item.task for item in self.items.values() if item.WhichOneof("item") == "task")
        return {task.id: task for task in found}

    def is_unserved(self, service_id: str) -> bool:
        """Say whether the service has endpoints, but none that serves."""
        endpoints = [item.endpoint for item in self.items.values() if item.endpoint.service_id == service_id]
        return bool(endpoints) and not any(endpoint.serving for endpoint in endpoints)

    def routes(self) -> dict[str, RouteAssignment]:
        """Return the assigned routes by id."""
        return {item.route.id: item.route for item in self.items.values() if item.HasField("route")}

    def registry_sources(self, task_id: str) -> Sequence[RegistrySource]:
        """Where a task's image is pulled from; empty: from its registry, without a login of the cluster."""
        return self.items.get(REGISTRY_KEY + task_id, Assignment()).registry.sources

    def files(self) -> frozenset[str]:
        """Keys of the secrets and configs in the set."""
        return frozenset(key for key in self.items if key.startswith((SECRET_KEY, CONFIG_KEY)))

    def rehearsal(self) -> Rehearsal | None:
        """Return what holds tasks back, if the cluster is a rehearsal."""
        if REHEARSAL_KEY not in self.items:
            return None
        return Rehearsal(frozenset(item.network.network_id for item in self.items.values() if item.network.macvlan))

    def _merge(self, message: SessionMessage) -> None:
        if not (message.full or message.set or message.removed):
            return
        resumed = set(message.resumed)
        if message.full and not (resumed and resumed == self.digests.keys()):
            self._changed_keys.update(self.items)
            self.items = {key: item for key, item in self.items.items() if _part_of(item, self.digests) in resumed}
        self.digests = dict(message.digests)
        for key in message.removed:
            self.items.pop(key, None)
        added = {item.key: item for item in message.set}
        self.items.update(added)
        self._changed_keys.update(message.removed, added)
        self.generation += 1


def asks_for_all_statuses(message: SessionMessage) -> bool:
    """Whether the message starts a session with a leader that may lack what this node has reported before."""
    return message.full and OWN_PART not in message.resumed


def _part_of(item: Assignment, parts: Container[str]) -> str:
    kind = item.WhichOneof("item") or ""
    if kind in parts:  # what routing nodes share has a part for each kind
        return kind
    return getattr(item, kind).network_id if kind in ("gateway", "endpoint", "service", "port") else OWN_PART
