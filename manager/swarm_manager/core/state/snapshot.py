"""The cluster's state at one Raft index.

Theory of operation
    A `Snapshot` holds one persistent map per kind of object.  A commit makes a new snapshot that shares all that
    did not change with the one before, so a reader keeps a consistent view by keeping one reference, and needs
    no lock.  Objects in a snapshot are frozen by convention: copy one before you change it.

    A snapshot also holds indexes (tasks by service, names, addresses in use, ...).  They follow from the objects alone,
    `Transaction` updates them with each change, and they are neither written to disk nor compared.

    `View` is what a snapshot and a transaction have in common: everything that only reads takes a `View`.
"""

from collections.abc import Iterator
from dataclasses import dataclass, field, fields
from typing import NoReturn, cast

from immutables import Map
from swarm_api.alert_state_pb2 import Alerting
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import KINDS, Kind, O, Stored, is_leaving
from swarm_api.naming import INGRESS_NETWORK, node_name
from swarm_api.node_claims import hostname_of
from swarm_api.objects_pb2 import (
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_NODE,
    Cluster,
    Config,
    Group,
    Network,
    Node,
    Role,
    RoutePause,
    Secret,
    Service,
    Stack,
    Task,
    User,
    Volume,
)
from swarm_api.route_certificates_pb2 import Certificate
from swarm_api.store_pb2 import RememberedRequest
from swarm_api.types_pb2 import NODE_STATE_DISCONNECTED, NODE_STATE_DOWN, TASK_STATE_RUNNING

from swarm_manager.core.state.audit_log import AuditLog
from swarm_manager.core.state.bounded_log import BoundedLog
from swarm_manager.core.state.footprints import Footprint
from swarm_manager.core.state.node_resources import NO_LOAD, NodeFacts, NodeLoad
from swarm_manager.core.state.objects import is_proven, is_serving
from swarm_manager.core.state.trail import Trail

Tasks = Map[str, Task]
_NO_TASKS: Tasks = Map()
_NO_NAMES: Map[str, str] = Map()
_NO_IDS: frozenset[str] = frozenset()
_NO_AUDIT = AuditLog()
_NO_EVENTS = BoundedLog()


@dataclass(slots=True, eq=False)
class View:
    """All objects, and the indexes over them."""

    index: int = 0
    clock_ns: int = 0  # the cluster clock at this index; never goes back
    wall_ahead_ns: int = 0  # how far the wall clock of the last entry's proposer was ahead of it
    cluster: Cluster | None = None
    nodes: Map[str, Node] = field(default_factory=Map)
    services: Map[str, Service] = field(default_factory=Map)
    tasks: Tasks = field(default_factory=Map)
    networks: Map[str, Network] = field(default_factory=Map)
    secrets: Map[str, Secret] = field(default_factory=Map)
    configs: Map[str, Config] = field(default_factory=Map)
    stacks: Map[str, Stack] = field(default_factory=Map)
    stack_follows: Map[str, StackFollow] = field(default_factory=Map)
    route_pauses: Map[str, RoutePause] = field(default_factory=Map)
    users: Map[str, User] = field(default_factory=Map)
    groups: Map[str, Group] = field(default_factory=Map)
    roles: Map[str, Role] = field(default_factory=Map)
    volumes: Map[str, Volume] = field(default_factory=Map)
    alertings: Map[str, Alerting] = field(default_factory=Map)  # at most one
    backup_targets: Map[str, BackupTarget] = field(default_factory=Map)
    backup_series: Map[str, BackupSeries] = field(default_factory=Map)
    certificates: Map[str, Certificate] = field(default_factory=Map)

    # Remembered requests: by id, and their ids in the order they came (a queue: its first and next number).
    requests: Map[str, RememberedRequest] = field(default_factory=Map)
    request_order: Map[int, str] = field(default_factory=Map)
    first_request: int = 0
    next_request: int = 0

    audit: AuditLog = _NO_AUDIT
    events: BoundedLog = _NO_EVENTS  # each a serialized ClusterEvent

    trail: Trail | None = None  # the latest writes, for `derived.py`; neither written to disk nor compared

    # Indexes.
    names: Map[str, str] = field(default_factory=Map)  # "service/web" -> id; without what is leaving
    published: Map[str, str] = field(default_factory=Map)  # "tcp/8080" -> id of the service, ingress mode only
    tasks_by_service: Map[str, Tasks] = field(default_factory=Map)
    tasks_by_node: Map[str, Tasks] = field(default_factory=Map)
    tasks_by_network: Map[str, Tasks] = field(default_factory=Map)  # that have an address in it
    unassigned: Tasks = field(default_factory=Map)  # live, and without a node yet
    services_by_network: Map[str, frozenset[str]] = field(default_factory=Map)
    services_by_port: Map[str, frozenset[str]] = field(default_factory=Map)  # see `node_ports`
    services_by_auth_host: Map[str, frozenset[str]] = field(default_factory=Map)  # see `named_auth_hosts`
    route_services: Map[str, Service] = field(default_factory=Map)  # see `mentions_routes`
    leaving_networks: frozenset[str] = frozenset()
    dependents: Map[str, frozenset[str]] = field(default_factory=Map)  # name or id -> services that depend on it
    volumes_by_heir: Map[str, frozenset[str]] = field(default_factory=Map)  # see `Volume.Anonymous.heir`
    addresses: Map[str, Map[str, str]] = field(default_factory=Map)  # network -> address -> owner
    last_addresses: Map[str, str] = field(default_factory=Map)  # network -> the address allocated last
    freed_addresses: Map[str, Map[str, int]] = field(default_factory=Map)  # network -> address -> when a task ended
    nodes_by_hostname: Map[str, frozenset[str]] = field(default_factory=Map)  # the node's own, and its machine's
    nodes_by_overlay_key: Map[str, frozenset[str]] = field(default_factory=Map)  # in hexadecimal digits
    unreported: Map[str, Node] = field(default_factory=Map)  # nodes that have joined and never had a session
    facts: Map[str, NodeFacts] = field(default_factory=Map)
    degraded: Map[str, NodeFacts] = field(default_factory=Map)  # nodes with a full disk or network faults
    loads: Map[str, NodeLoad] = field(default_factory=Map)
    footprints: Map[str, Footprint] = field(default_factory=Map)  # by namespace; the empty one holds everything

    def get(self, kind: int, object_id: str) -> Stored | None:
        """The object of a kind (`ObjectKind`) with this id; None when there is none."""
        if kind == OBJECT_KIND_CLUSTER:
            cluster = self.cluster
            return cluster if cluster is not None and cluster.id == object_id else None
        found: Stored | None = getattr(self, KINDS[kind].plural).get(object_id)
        return found

    def all_of(self, kind: int) -> Iterator[Stored]:
        """Every object of a kind, in arbitrary order."""
        if kind == OBJECT_KIND_CLUSTER:
            return iter(() if self.cluster is None else (self.cluster,))
        return cast("Iterator[Stored]", iter(getattr(self, KINDS[kind].plural).values()))

    def tasks_of_service(self, service_id: str) -> Tasks:
        """All tasks of a service by id, including those that ended."""
        return self.tasks_by_service.get(service_id, _NO_TASKS)

    def tasks_on_node(self, node_id: str) -> Tasks:
        """All tasks with this node by id, including those that ended and those pinned to it but not yet assigned."""
        return self.tasks_by_node.get(node_id, _NO_TASKS)

    def tasks_in_network(self, network_id: str) -> Tasks:
        """The tasks that have an address in a network, by id."""
        return self.tasks_by_network.get(network_id, _NO_TASKS)

    def services_in_network(self, network_id: str) -> frozenset[str]:
        """Ids of the services whose spec names the network."""
        return self.services_by_network.get(network_id, _NO_IDS)

    def used_addresses(self, network_id: str) -> Map[str, str]:
        """The addresses in use in a network and their owners (`task/ID`, `vip/ID`, `gateway/ID`)."""
        return self.addresses.get(network_id, _NO_NAMES)

    def load_of(self, node_id: str) -> NodeLoad:
        """What the tasks assigned to a node take of it."""
        return self.loads.get(node_id, NO_LOAD)

    def is_simulated(self, node_id: str) -> bool:
        """Say whether the node only pretends to run its tasks."""
        return node_id in self.nodes and self.nodes[node_id].description.simulated

    def is_end_awaited(self, name: str) -> bool:
        """Say whether a service depends on the completion of the service with this name."""
        needs = (need for key in self.dependents.get(name, ()) for need in self.services[key].spec.depends_on)
        return any(need.service == name and need.condition == need.CONDITION_COMPLETED for need in needs)

    def node_is_gone(self, node_id: str) -> bool:
        """Whether the node was removed or is down, so that what runs on it is unknown."""
        node = self.nodes.get(node_id)
        return node is None or node.status.state == NODE_STATE_DOWN

    def is_known_to_run(self, task: Task) -> bool:
        """Whether the task runs and is meant to. That is unknown while its node is gone or disconnected."""
        if not task.status.state == task.desired_state == TASK_STATE_RUNNING:
            return False
        node = self.nodes.get(task.node_id)
        away = (NODE_STATE_DOWN, NODE_STATE_DISCONNECTED)
        return node is not None and node.status.state not in away

    def is_ready(self, task: Task) -> bool:
        """Whether the task is known to do its work: it runs, is meant to, is not paused, and is proven."""
        return self.is_known_to_run(task) and is_serving(task) and is_proven(task)

    def name_of_node(self, node_id: str) -> str:
        """The node's name; its id if the node was removed."""
        node = self.nodes.get(node_id)
        return node_id if node is None else node_name(node)

    def ingress_network(self) -> Network | None:
        """The network that carries traffic for published ports; None before it is created."""
        network = self.networks.get(self.names.get(f"network/{INGRESS_NETWORK}", ""))
        return network if network is not None and network.spec.ingress else None

    def id_of_name(self, kind: int, name: str) -> str | None:
        """The id of the object of a kind with this name. Nodes are not found this way, as they may share a name."""
        return self.names.get(f"{KINDS[kind].noun}/{name}")

    def named(self, kind: Kind[O], name: str) -> O | None:
        """The object with exactly this name; never a node, or one that is being removed."""
        return cast("O | None", self.get(kind.number, self.id_of_name(kind.number, name) or ""))

    def referred_to(self, kind: Kind[O], text: str) -> O | None:
        """The object with this whole id, else with this name: what a reference in a spec means."""
        return cast("O | None", self.get(kind.number, text)) or self.named(kind, text)

    def ids_matching(self, kind: int, text: str) -> list[str]:
        """Sorted ids of the objects that `text` may refer to: by id, else by name, else by a prefix of the id.

        Objects that are being removed are found by their whole id only. More than one id means the text is ambiguous.
        """
        if not text:
            return []
        if (found := self.referred_to(KINDS[kind], text)) is not None:
            return [found.id]
        nodes = self.nodes.values() if kind == OBJECT_KIND_NODE else ()
        named = sorted(n.id for n in nodes if text in (n.spec.annotations.name, hostname_of(n)))
        return named or sorted(o.id for o in self.all_of(kind) if o.id.startswith(text) and not is_leaving(o))


VIEW_FIELDS = tuple(f.name for f in fields(View))


class Snapshot(View):
    """The state at one index; never changes. `Snapshot()` is the empty state before the first commit."""

    __slots__ = ("_frozen",)

    def __init__(self) -> None:
        super().__init__()
        object.__setattr__(self, "_frozen", True)

    def __setattr__(self, name: str, value: object) -> None:
        if hasattr(self, "_frozen"):
            raise AttributeError(f"A snapshot does not change; {name} cannot be set.")
        object.__setattr__(self, name, value)

    def __delattr__(self, name: str) -> NoReturn:
        raise AttributeError(f"A snapshot does not change; {name} cannot be deleted.")
