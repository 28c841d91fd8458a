"""Which objects to plan again after a change of the state.

Almost all events in a large cluster are tasks that start as planned: 30,000 tasks send 60,000 reports, and a plan reads
all tasks of a service.  So a starting task only makes its service dirty if something waits for it: a task that it
replaces, an update, or a service that depends on its own.
"""

from collections.abc import Container, Iterable

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import BACKUP_SERIES, BACKUP_TARGET, CLUSTER, NETWORK, NODE, SECRET, SERVICE, TASK, VOLUME, name_of
from swarm_api.objects_pb2 import (
    OBJECT_KIND_BACKUP_SERIES,
    OBJECT_KIND_BACKUP_TARGET,
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_NETWORK,
    OBJECT_KIND_NODE,
    OBJECT_KIND_SERVICE,
    Cluster,
    Network,
    Node,
    Secret,
    Service,
    Task,
    UpdateStatus,
    Volume,
)
from swarm_api.releases import cluster_version
from swarm_api.routing.labels._forward_auth import auth_hosts
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import shared_service
from swarm_api.spec.project_folders import folder_of_volume
from swarm_api.states import is_folder, is_standalone
from swarm_api.types_pb2 import (
    NODE_STATE_READY,
    NODE_STATE_UNKNOWN,
    TASK_STATE_ASSIGNED,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

from swarm_manager.core.data.claims import claims_on
from swarm_manager.core.data.copies import BLOCKED
from swarm_manager.core.data.folders import holds_slots
from swarm_manager.core.data.keeping import has_unjudged_writes, pin_policies
from swarm_manager.core.data.project_folders import services_with
from swarm_manager.core.data.volumes import closed_nodes
from swarm_manager.core.orchestrate.slot_data.anonymous_volumes import newly_written
from swarm_manager.core.orchestrate.slot_data.hostnames import has_unrecorded_hostname
from swarm_manager.core.orchestrate.slot_data.proven_copies import has_unrecorded_proof
from swarm_manager.core.orchestrate.slots.failed_downloads import services_awaiting_login
from swarm_manager.core.orchestrate.slots.rebalance import wants_moves
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.orchestrate.volumes.found_data import awaits_judgement
from swarm_manager.core.routes.own_router import routing_ports
from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.objects import copy_of, is_live, is_serving, node_ports
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View

#: In a dirty set: a task ended or was deleted, which freed resources, an address, a port or a dependency.
FREED = "freed"

#: No change of another kind makes anything dirty.
DIRTYING_KINDS = (BACKUP_SERIES, BACKUP_TARGET, CLUSTER, NETWORK, NODE, SECRET, SERVICE, TASK, VOLUME)

_PLANNED = frozenset({OBJECT_KIND_NODE, OBJECT_KIND_SERVICE, OBJECT_KIND_NETWORK, OBJECT_KIND_CLUSTER})
_OF_BACKUPS = frozenset({OBJECT_KIND_BACKUP_SERIES, OBJECT_KIND_BACKUP_TARGET})
_NO_UPDATE = frozenset({UpdateStatus.STATE_NONE, UpdateStatus.STATE_COMPLETED, UpdateStatus.STATE_ROLLBACK_COMPLETED})


def dirty_ids(events: Iterable[Event], view: View) -> set[str]:
    """The ids of the services, nodes and networks to plan again, and `FREED`; `view` is the state after the events.

    A task makes its service dirty, not its node.
    """
    dirty: set[str] = set()
    for event in events:
        if _only_starts(event, view):
            continue
        if event.kind in _PLANNED:
            dirty.add(FREED if _only_gains_gateways(event) else event.id)
        if isinstance(event.old, Service) and event.old.spec.task.placement.affinities:
            dirty.add(FREED)  # it may not keep others from its nodes any more
        if _changes_rules(event) or _may_add_auth_service(event, view):
            dirty.update(view.services)
        if view.route_services and _may_make_labels_count(event, view):
            dirty.update(view.route_services)
        if _changes_stop_order(event):
            dirty.add(FREED)
        if event.kind in _OF_BACKUPS and view.unassigned:
            dirty.add(FREED)  # a task that waits for its data names their backup
        if isinstance(event.old, BackupSeries) and event.old.run.holds_tasks:
            dirty.add(event.old.spec.node_id)  # its tasks may count as available again
        if isinstance(event.new, Volume) and is_folder(event.new):
            dirty |= _newly_placed(view, event.old if isinstance(event.old, Volume) else Volume(), event.new)
        if isinstance(event.new, Volume) and (folder := folder_of_volume(name_of(event.new))):
            dirty.update(service.id for service in services_with(view, folder))
        if isinstance(event.old, Volume):
            dirty |= _opened_or_closed(event.old, event.new if isinstance(event.new, Volume) else Volume())
        if isinstance(secret := event.new or event.old, Secret):
            dirty |= services_awaiting_login(view, secret)
        if isinstance(event.old, Task):
            dirty.add(event.old.service_id)
            if is_live(event.old) and not (isinstance(event.new, Task) and is_live(event.new)):
                dirty.add(FREED)
        if isinstance(event.new, Task):
            dirty.add(event.new.service_id)
    return dirty


def is_arrival(event: Event, arriving: Container[str]) -> bool:
    """Say whether a node joins or first reports, or one that is still `arriving` describes itself again."""
    old, new = event.old, event.new
    if not isinstance(new, Node) or new.status.state not in (NODE_STATE_UNKNOWN, NODE_STATE_READY):
        return False
    if not isinstance(old, Node):
        return new.status.state == NODE_STATE_UNKNOWN
    return old.spec == new.spec and (old.status.state == NODE_STATE_UNKNOWN or new.id in arriving)


def _only_gains_gateways(event: Event) -> bool:
    """Say whether a plan has taken more nodes into a network, which matters only to tasks that wait."""
    old, new = event.old, event.new
    if not (isinstance(old, Network) and isinstance(new, Network)) or len(new.gateways) <= len(old.gateways):
        return False
    grown = copy_of(old)
    grown.meta.CopyFrom(new.meta)
    grown.gateways.update(new.gateways)
    grown.attachable_ranges.update(new.attachable_ranges)
    return grown == new


def _changes_rules(event: Event) -> bool:
    """Say whether the cluster has a new version, which has further rules, or begins or ends its default backups."""
    old, new = event.old, event.new
    if not (isinstance(old, Cluster) and isinstance(new, Cluster)):
        return False
    return cluster_version(old) != cluster_version(new) or old.spec.HasField("backup") != new.spec.HasField("backup")


def _may_add_auth_service(event: Event, view: View) -> bool:
    """Say whether some service may have to join the ingress network, because routes begin to ask it."""
    if not view.services_by_auth_host:
        return False
    old, new = (auth_hosts(one.spec) if isinstance(one, Service) else set() for one in (event.old, event.new))
    return bool(new - old) or _may_make_labels_count(event, view)


def _may_make_labels_count(event: Event, view: View) -> bool:
    """Whether the settings for routes have changed, or a service has given up one of their ports."""
    old, new = event.old, event.new
    if isinstance(old, Cluster) and isinstance(new, Cluster):
        return old.spec.routing != new.spec.routing
    kept = node_ports(new) if isinstance(new, Service) else set()
    return isinstance(old, Service) and not (node_ports(old) - kept).isdisjoint(routing_ports(view))


def _changes_stop_order(event: Event) -> bool:
    """Whether a service that needs others changed, so that one of those may no longer have to outlive it."""
    versions = [service for service in (event.old, event.new) if isinstance(service, Service)]
    return any(service.spec.depends_on or shared_service(service.spec.task) for service in versions)


def _newly_placed(view: View, old: Volume, new: Volume) -> set[str]:
    """Return the ids of the services that were placed at a copy of the folder. Their tasks may be elsewhere."""
    before, after = (
        {(copy.node_id, claim.service) for copy in folder.data for claim in claims_on(copy) if claim.slot is None}
        for folder in (old, new)
    )
    return {service.id for _, name in after - before if (service := view.named(SERVICE, name))}


def _opened_or_closed(old: Volume, new: Volume) -> frozenset[str]:
    """The nodes whose tasks must release the volume, or that waiting tasks may get or do without now."""
    before, after = (
        {(copy.node_id, copy.state in BLOCKED, holds_slots(copy)) for copy in volume.data} for volume in (old, new)
    )
    placed = {node_id for node_id, *_ in before ^ after}
    return (closed_nodes(old) ^ closed_nodes(new)) | placed


def _only_starts(event: Event, view: View) -> bool:
    """Whether an assigned task got closer to running, and nothing waits for that."""
    old, new = event.old, event.new
    if not isinstance(old, Task) or not isinstance(new, Task) or old.desired_state != new.desired_state:
        return False
    if old.status.roll_call_ns != new.status.roll_call_ns or old.status.unready != new.status.unready:
        return False
    if old.status.unhealthy != new.status.unhealthy:
        return False
    if not TASK_STATE_ASSIGNED <= old.status.state <= new.status.state <= TASK_STATE_RUNNING or awaits_judgement(new):
        return False
    if newly_written(new) or has_unjudged_writes(new) or is_standalone(new) or has_unrecorded_hostname(view, new):
        return False
    if new.status.state < TASK_STATE_STARTING:
        may_await_data = new.desired_state == TASK_STATE_READY and bool(new.spec.container.mounts)
        return new.status.state < TASK_STATE_READY or not (new.turn or new.predecessors or may_await_data)
    return not (_concerns_proofs(old, new, view) or _is_waited_for(new, view) or has_unrecorded_proof(view, new))


def _concerns_proofs(old: Task, new: Task, view: View) -> bool:
    """Say whether the report may prove the task, or change whether its unproven fellows get traffic."""
    if new.HasField("proof"):
        return True
    if not new.status.container.HasField("sockets") or is_serving(old) == is_serving(new):
        return False
    return any(task.HasField("proof") for task in view.tasks_of_service(new.service_id).values())


def _is_waited_for(task: Task, view: View) -> bool:
    """Whether a plan may change something because this task starts or runs."""
    service = view.services.get(task.service_id)
    if service is None or task.replaces or task.desired_state != TASK_STATE_RUNNING:
        return True
    return bool(
        is_job(service.spec)  # a job counts its tasks
        or service.spec.max_unavailable
        or service.update_status.state not in _NO_UPDATE
        or (service.spec.depends_on and view.unassigned)  # it ends the wait of its fellows
        or (service.spec.recreations and view.unassigned)  # a lost replica waits until the others are ready
        or service.HasField("retiring")
        or retiring_after(view, service.id)
        or service.id in view.dependents
        or service.spec.annotations.name in view.dependents
        or sidecars_of(view, service)
        or wants_moves(view, service)
        or any(keeping.has_backups for keeping in pin_policies(view, service).values())  # its start ties its slot
    )


def scheduled(view: View) -> set[str]:
    """The services with a schedule, which a wall clock concerns."""
    return {service.id for service in view.services.values() if service.spec.HasField("schedule")}
