"""Decides what to change next: orchestrates, allocates and schedules in one transaction on a snapshot.

Theory of operation
    `plan` is a function of the snapshot, the time and new ids.  Its passes write to a working copy, and each sees what
    those before it decided: creating a service's tasks and assigning them to nodes is one set of changes, and one
    commit.  The result is the difference from the snapshot, with the versions it was decided on.

    It is level-triggered: planning the result again changes nothing, and a leader that does not know what happened
    before plans with `ALL` and continues from there.  A `dirty` set only saves work: the cost then depends on the
    services in it, not on the size of the cluster.

    The caller commits.  After a version conflict it plans again, on the new snapshot with the same dirty set.
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task, TaskStatus
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.networks import shared_service
from swarm_api.store_pb2 import Change
from swarm_api.types_pb2 import TASK_STATE_RUNNING, NodeState

from swarm_manager.core.allocate.allocator import allocate_fixed_addresses, allocate_network, allocate_task
from swarm_manager.core.allocate.gateways import allocate_gateways, networks_on_every_node
from swarm_manager.core.allocate.idle_addresses import take_idle_addresses
from swarm_manager.core.data.takeover import give_containers
from swarm_manager.core.orchestrate.dependencies.missing_images import services_awaiting_image
from swarm_manager.core.orchestrate.dependencies.start_order import StartOrder
from swarm_manager.core.orchestrate.dirty import FREED
from swarm_manager.core.orchestrate.removals.retiring import retire
from swarm_manager.core.orchestrate.service import orchestrate
from swarm_manager.core.orchestrate.slot_data.anonymous_volumes import with_restored_volumes
from swarm_manager.core.orchestrate.slot_data.hostnames import give_hostnames
from swarm_manager.core.orchestrate.slot_data.newer_writers import fellows_in_update, note_newer_writers
from swarm_manager.core.orchestrate.slot_data.proven_copies import give_proven_mounts
from swarm_manager.core.orchestrate.slot_data.recreation import recreate_lost_replicas
from swarm_manager.core.orchestrate.slots.budget import charge_plan, has_budget
from swarm_manager.core.orchestrate.slots.disconnects import DisconnectWaits
from swarm_manager.core.orchestrate.slots.engine_silence import note_engine_silence
from swarm_manager.core.orchestrate.slots.outages import give_up_replaced, is_needless
from swarm_manager.core.orchestrate.slots.parted_tasks import services_left_behind
from swarm_manager.core.orchestrate.slots.reap import reap_networks
from swarm_manager.core.orchestrate.slots.rebalance import rebalance, wants_moves
from swarm_manager.core.orchestrate.specs.running_one_shots import dependencies_on_leave
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of, with_partner
from swarm_manager.core.orchestrate.specs.stop_order import hold_dependencies, is_ending, may_be_held
from swarm_manager.core.orchestrate.updates.folder_orders import give_folder_orders
from swarm_manager.core.orchestrate.volumes.data_waits import DataWaits, possible_heirs
from swarm_manager.core.orchestrate.volumes.found_data import judge_reports
from swarm_manager.core.orchestrate.volumes.handover import name_predecessors, stop_predecessors
from swarm_manager.core.orchestrate.volumes.lost_data import lost_data
from swarm_manager.core.schedule.network_faults import services_at_faults
from swarm_manager.core.schedule.pipeline import place
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.graphs import reachable
from swarm_manager.core.state.objects import is_assigned, is_live
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import Zones, ns, only_utc, timestamp


class All:
    """The dirty set of a caller that does not know what changed."""


ALL = All()
Dirty = Collection[str] | All
#: Whether a plan may decide about the service or network of this id.
Covers = Callable[[str], bool]


@dataclass(frozen=True, slots=True)
class Plan:
    """Changes to propose, in this order, and when to plan again even if nothing changes.

    The changes may be split into several entries: each prefix of them leaves a valid state.

    `planned`: the services and networks that this plan covered. `wakes`: those that wait for a time.
    `wake_at`: the earliest of these times.
    """

    changes: list[Change] = field(default_factory=list)
    wake_at: Timestamp | None = None
    wakes: Mapping[str, Timestamp] = field(default_factory=dict)
    planned: frozenset[str] = frozenset()


class Timers:
    """When to plan which service again. The leader keeps them between plans; a new leader starts without any."""

    def __init__(self) -> None:
        self._at_ns: dict[str, int] = {}

    def update(self, plan: Plan) -> None:
        """Replace the timers of what the plan covered."""
        for service_id in plan.planned:
            self._at_ns.pop(service_id, None)
        for service_id, at in plan.wakes.items():
            self._at_ns[service_id] = ns(at)

    def due(self, now: Timestamp) -> set[str]:
        """The services, networks and nodes to plan now. They stay due until a plan has covered them."""
        return {service_id for service_id, at_ns in self._at_ns.items() if at_ns <= ns(now)}

    def next_at(self) -> Timestamp | None:
        """The time of the next timer."""
        return timestamp(min(self._at_ns.values())) if self._at_ns else None


@dataclass(slots=True)
class _Scope:
    """What a plan covers."""

    services: set[str]
    nodes: set[str]
    networks: set[str]
    retry_waiting: bool  # place the waiting tasks of all services: there may be room for them now
    covers: Covers


def plan(
    snapshot: View,
    now: Timestamp,
    dirty: Dirty,
    ids: Iterator[str],
    zone_of: Zones = only_utc,
    wall_ahead_ns: int = 0,
    covers: Covers = lambda _: True,
    suspects: frozenset[str] = frozenset(),
) -> Plan:
    """The changes that `snapshot` needs because of `dirty`: ids of services, nodes and networks, `FREED`, or ALL.

    `now` is the cluster clock; the leader's wall clock, which schedules follow, is `wall_ahead_ns` ahead of it.
    Services and networks that `covers` leaves out are not planned, dirty or not.  `suspects` are nodes that seem
    dead but are not down yet: tasks that have a choice avoid them.
    """
    txn = PlanningTransaction(snapshot, now, ids, zone_of, wall_ahead_ns)
    txn.suspects = suspects
    scope = _everything(snapshot, covers) if isinstance(dirty, All) else _scope_of(snapshot, dirty, covers)
    scope.services, scope.networks = set(filter(covers, scope.services)), set(filter(covers, scope.networks))
    for node_id in sorted(scope.nodes):
        note_engine_silence(txn, node_id)
    for network_id in sorted(scope.networks):
        if (network := txn.networks.get(network_id)) is not None:
            allocate_network(txn, network)
    allocate_fixed_addresses(txn, scope.services)
    for service_id in sorted(scope.services) if snapshot.volumes else ():
        judge_reports(txn, service_id)
    for service_id in sorted(scope.services):
        stop_predecessors(txn, service_id)
    active = scope.services - hold_dependencies(txn, scope.services)
    for service_id in sorted(active):
        orchestrate(txn, service_id)
    rebalance(txn, active)
    waiting = with_restored_volumes(txn, _waiting(txn, scope))
    assigned = _place(txn, waiting)
    assigned += _place(txn, take_idle_addresses(txn, waiting))
    for service in _recreating(txn, scope.services):
        assigned += recreate_lost_replicas(txn, service, _place)
    give_up_replaced(txn, assigned)
    name_predecessors(txn, assigned)
    give_hostnames(txn, assigned)
    give_containers(txn, assigned)
    give_proven_mounts(txn, assigned)
    give_folder_orders(txn, scope.services | {task.service_id for task in assigned}, covers)
    note_newer_writers(txn)
    charge_plan(txn, scope.services)
    retire(txn, covers)
    _allocate_gateways(txn, scope, assigned)
    leaving = set(filter(covers, snapshot.leaving_networks))
    reap_networks(txn, leaving)
    wakes = {object_id: timestamp(at_ns) for object_id, at_ns in txn.wakes_ns.items()}
    planned = frozenset(scope.services | scope.networks | scope.nodes | leaving)
    return Plan(txn.changes(), min(wakes.values(), key=ns, default=None), wakes, planned)


def split_dirty(view: View, dirty: set[str], max_tasks: int, first: str = "") -> tuple[set[str], set[str]]:
    """The part of the dirty set for the next plan, and the rest: adds services until they have `max_tasks` tasks.

    It takes them in the order of their `turn_of`, from `first` on and then from the lowest.
    """
    turns = {key: turn_of(view, key) for key in dirty if _is_service(view, key)}
    services = sorted(turns, key=lambda key: (turns[key] < first, turns[key]))
    now, tasks = dirty.difference(services), 0
    for number, service_id in enumerate(services):
        if tasks >= max_tasks:
            return now, set(services[number:])
        now.add(service_id)
        tasks += _tasks_to_plan(view, service_id)
    return now, set()


def turn_of(view: View, service_id: str) -> str:
    """Return what orders services that take several plans: the name, as within a plan."""
    service = view.services.get(service_id)
    return f"{name_of(service)} {service_id}" if service else service_id


def services_to_postpone(view: View, dirty: Dirty, max_tasks: int) -> set[str]:
    """Return the services that are too much for a plan of everything or of whole nodes."""
    if isinstance(dirty, All):
        services = {*view.services, *view.tasks_by_service}
    else:
        services = {task.service_id for key in dirty for task in view.tasks_on_node(key).values()}
        # Not for dirty services: those that are postponed become dirty, and would postpone each other forever.
        may_free_room = not all(_is_service(view, key) for key in dirty)
        if may_free_room and len(view.unassigned) > max_tasks:  # the plan would try to place them all
            services |= {task.service_id for task in view.unassigned.values()}
        services -= set(dirty)  # their turn has come: nodes that keep changing must not postpone them again
    _, later = split_dirty(view, services, max_tasks)
    return later


def _is_service(view: View, object_id: str) -> bool:
    """Say whether the id is that of a service, also of a removed one that still has tasks."""
    return object_id in view.services or object_id in view.tasks_by_service


def _tasks_to_plan(view: View, service_id: str) -> int:
    """Count the service's tasks, or those that it asks for if they are more: a plan creates them all."""
    present = len(view.tasks_by_service.get(service_id, ()))
    spec = view.services.get(service_id, Service()).spec
    if is_on_every_node(spec):
        return max(present, len(view.nodes))
    return max(present, spec.replicated.replicas, spec.replicated_job.max_concurrent)


def _everything(view: View, covers: Covers) -> _Scope:
    services = set(view.services) | set(view.tasks_by_service)
    return _Scope(services, set(view.nodes), set(view.networks), retry_waiting=True, covers=covers)


def _traits(service: Service) -> list[str]:
    """Return the reasons for which changes of other objects may concern this service."""
    traits = {
        "global": is_on_every_node(service.spec),
        "rebalances": service.spec.rebalance or service.HasField("rebalance_asked_at"),
        "ends": is_ending(service),
        "affinities": bool(service.spec.task.placement.affinities),
        "recreates": bool(service.spec.recreations),
    }
    return [name for name, applies in traits.items() if applies]


_BY_TRAIT = Lookup(SERVICE, _traits)


def _scope_of(view: View, dirty: Collection[str], covers: Covers) -> _Scope:
    scope = _Scope(set(), set(), set(), retry_waiting=FREED in dirty, covers=covers)
    for object_id in dirty:
        if _is_service(view, object_id):
            scope.services |= {object_id} | _dependents(view, object_id) | _stalled_behind(view, object_id)
            scope.services |= _held_partner(view, object_id) | services_left_behind(view, object_id)
            scope.services |= services_awaiting_image(view, object_id) | fellows_in_update(view, object_id)
        elif object_id in view.networks:
            scope.networks.add(object_id)
            scope.services |= view.services_in_network(object_id)
            scope.retry_waiting = True
        else:
            scope.nodes.add(object_id)  # unknown ids too: it may be a node that was removed
    if any(node_id in view.nodes for node_id in scope.nodes):
        scope.services |= {s.id for s in _BY_TRAIT.find(view, "global")}
    for service_id in {task.service_id for node_id in scope.nodes for task in view.tasks_on_node(node_id).values()}:
        scope.services |= {service_id} | _dependents(view, service_id)
    scope.services |= possible_heirs(view, scope.services)
    scope.retry_waiting |= bool(scope.nodes)
    if scope.retry_waiting:  # tasks may also move to where there is room now
        scope.services |= {s.id for s in _BY_TRAIT.find(view, "rebalances") if covers(s.id) and wants_moves(view, s)}
        scope.services |= services_at_faults(view) | dependencies_on_leave(view)
        scope.services |= {s.id for s in _BY_TRAIT.find(view, "ends") if covers(s.id) and may_be_held(view, s)}
    elif view.unassigned:  # with affinities, any task that is placed or replaced may make a node fit
        scope.retry_waiting = "affinities" in _BY_TRAIT.ids_by_key(view)
    if scope.retry_waiting:
        asking = _BY_TRAIT.ids_by_key(view).get("recreates", ())
        scope.services.update(service.id for service in _recreating(view, asking))
    return scope


def _recreating(view: View, service_ids: Iterable[str]) -> list[Service]:
    """Return those of the services that may have a lost replica to start empty."""
    if not (view.unassigned and view.volumes):
        return []
    services = filter(None, map(view.services.get, service_ids))
    asking = (service for service in services if service.spec.recreations and not is_ending(service))
    return sorted(asking, key=lambda service: service.id)


def _dependents(view: View, service_id: str) -> frozenset[str]:
    found = view.dependents.get(service_id, frozenset())
    if (service := view.services.get(service_id)) is not None:
        found |= view.dependents.get(service.spec.annotations.name, frozenset()) | sidecars_of(view, service)
    return found


def _held_partner(view: View, service_id: str) -> set[str]:
    """Return the partner of a sidecar, whose tasks may wait for the sidecar's budget."""
    service = view.services.get(service_id)
    partner = view.named(SERVICE, shared_service(service.spec.task)) if service else None
    if partner is None or not (has_budget(view, partner) or partner.update_status.blocked_by):
        return set()
    return {partner.id} | sidecars_of(view, partner)


def _stalled_behind(view: View, service_id: str) -> set[str]:
    """Return the services with a stalled update that depend on this one, also through others."""
    found = reachable(_dependents(view, service_id), lambda dependent: _dependents(view, dependent))
    return {dependent for dependent in found if view.services[dependent].rollout.stalled}


def _waiting(txn: PlanningTransaction, scope: _Scope) -> list[Task]:
    """The unassigned tasks that should run and that the plan covers, in an order that no service's id decides."""
    waiting = [
        (task.meta.created_at.seconds, task.slot, task.service_annotations.name, task_id, task)
        for task_id, task in txn.unassigned.items()
        if task.desired_state <= TASK_STATE_RUNNING
        and (task.service_id in scope.services or (scope.retry_waiting and scope.covers(task.service_id)))
        and not is_needless(txn, task)
    ]
    waiting.sort()
    return [task for *_, task in waiting]


def _place(txn: PlanningTransaction, waiting: Iterable[Task]) -> list[Task]:
    return place(txn, _ready_to_place(txn, waiting))


def _ready_to_place(txn: PlanningTransaction, waiting: Iterable[Task]) -> Iterator[Task]:
    """Those whose services may start and that have all their addresses; sets the status of the others."""
    start_order = StartOrder(txn)
    full: set[str] = set()
    data_waits = DataWaits(txn)
    disconnect_waits = DisconnectWaits(txn)
    for task in waiting:
        if reason := start_order.reason(task) or data_waits.reason(task):
            txn.set_waiting(task, TaskStatus.WAITING_FOR_SERVICES, reason)
        elif reason := disconnect_waits.reason(task):
            txn.set_waiting(task, TaskStatus.WAITING_FOR_NODE, reason)
        elif reason := lost_data(txn, task):
            txn.set_waiting(task, TaskStatus.WAITING_FOR_DATA, reason)
        elif (allocated := allocate_task(txn, task, full)) is not None:
            bound, reason = with_partner(txn, allocated)
            if reason:
                txn.set_waiting(bound, TaskStatus.WAITING_FOR_SERVICES, reason)
            else:
                yield bound


def _allocate_gateways(txn: PlanningTransaction, scope: _Scope, assigned: Iterable[Task]) -> None:
    """Give each node a gateway in the networks of its tasks, and if it is ready in those that are on every node."""
    needed: dict[str, set[str]] = {}
    for task in assigned:
        for attachment in task.networks:
            needed.setdefault(attachment.network_id, set()).add(task.node_id)
    removed = {node_id for node_id in scope.nodes if node_id not in txn.nodes}
    stale = {n.id for n in txn.networks.values() if any(i in n.gateways for i in removed)} if removed else set()
    for network_id in filter(scope.covers, scope.networks | stale):
        users = txn.tasks_in_network(network_id).values()
        needed.setdefault(network_id, set()).update(t.node_id for t in users if is_live(t) and is_assigned(t))
    for network in networks_on_every_node(txn):
        is_new = network.id not in txn.base.networks
        if not is_new and not scope.covers(network.id):
            continue
        candidates = txn.nodes if is_new or network.id in scope.networks else scope.nodes
        needed.setdefault(network.id, set()).update(
            node_id
            for node_id in candidates
            if (node := txn.nodes.get(node_id)) is not None and node.status.state == NodeState.NODE_STATE_READY
        )
    for network_id in sorted(needed):
        allocate_gateways(txn, network_id, needed[network_id])


__all__ = [
    "ALL",
    "FREED",
    "Covers",
    "Dirty",
    "Plan",
    "Timers",
    "plan",
    "services_to_postpone",
    "split_dirty",
    "turn_of",
]
