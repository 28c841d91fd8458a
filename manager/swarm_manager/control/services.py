"""Services: what users want to run.

An update names the version it was decided on.  It conflicts only when the *spec* changed since then: the planner
writes to a service too (its ports, its update's progress), and that does not invalidate anyone's decision.
"""

from swarm_api.control_pb2 import (
    CreateServiceRequest,
    CreateServiceResponse,
    GetRequest,
    GetServiceResponse,
    ListRequest,
    ListServicePortsRequest,
    ListServicePortsResponse,
    ListServicesResponse,
    RemoveRequest,
    RemoveResponse,
    UpdateServiceRequest,
    UpdateServiceResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import NODE, SERVICE, TASK
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.field_diff import changed_fields
from swarm_api.spec.service_tasks import port_addresses, reachable_tasks
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted

from swarm_manager.control.checks.autoscale_checks import counted_update
from swarm_manager.control.checks.backup_checks import backup_warnings
from swarm_manager.control.checks.budget_checks import refuse_over_budget
from swarm_manager.control.checks.service_checks import refuse_cycle, refuse_unfit_partners, resolve_spec
from swarm_manager.control.client_addresses import keep_client_addresses, only_scales
from swarm_manager.control.hand_changes import keeping_hand_changes
from swarm_manager.control.image_notes import record_images
from swarm_manager.control.job_zones import with_job_zone, with_updated_zone
from swarm_manager.control.mounts import needs_consent
from swarm_manager.control.permitted import find, require, select, visible
from swarm_manager.control.preparation import PreparingServicer
from swarm_manager.control.resource import leaving
from swarm_manager.control.service_logins import with_login
from swarm_manager.control.service_updates import (
    accepting_rollback,
    past_budget,
    paused,
    promoted,
    recreated,
    refuse_busy_job,
    requested_canary,
    restarted_task,
    resumed,
    retried_if_corrected,
    rolled_back,
    with_grace,
    with_spec,
)
from swarm_manager.control.value_access import require_values
from swarm_manager.control.writes import write
from swarm_manager.core.orchestrate.readiness.silent_ports import silent_ports_note
from swarm_manager.core.orchestrate.removals.deferred_removals import without_kept_ports
from swarm_manager.core.orchestrate.slots.budget import charged
from swarm_manager.core.orchestrate.specs.kept_count import within_range
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.schedule.pipeline import waiting_successor
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.core.state.times import ns
from swarm_manager.errors import BadRequestError, RefusedError, VersionConflictError
from swarm_manager.rpc.auth import caller_name
from swarm_manager.store.change_sets import ChangeSetBuilder

_COMMANDS = {
    UpdateServiceRequest.COMMAND_PAUSE: paused,
    UpdateServiceRequest.COMMAND_RESUME: resumed,
    UpdateServiceRequest.COMMAND_PROMOTE: promoted,
    UpdateServiceRequest.COMMAND_RESTART: recreated,
}


class ServiceRpcs(PreparingServicer):
    """ListServices, GetService, ListServicePorts, CreateService, UpdateService, RemoveService."""

    async def ListServices(self, request: ListRequest) -> ListServicesResponse:
        """All services that pass the filter, and the progress of each."""
        view = await self._view(stale=request.stale)
        chosen = select(view, view.services.values(), request.filter)
        now_ns = ns(self._store.clock.read().now)
        found = {service.id: progress(view, service.id, now_ns) for service in chosen}
        return ListServicesResponse(services=chosen, progress=found, version=view.index)

    async def GetService(self, request: GetRequest) -> GetServiceResponse:
        """One service, and its progress."""
        view = await self._view(stale=request.stale)
        service = find(view, SERVICE, request.id)
        return GetServiceResponse(
            service=service, progress=progress(view, service.id, ns(self._store.clock.read().now))
        )

    async def ListServicePorts(self, request: ListServicePortsRequest) -> ListServicePortsResponse:
        """Where the service's published ports answer."""
        view = await self._view()
        service, nodes = find(view, SERVICE, request.id), {node.id: node for node in visible(view, NODE)}
        tasks = view.tasks_of_service(service.id).values()
        running = [task for task in reachable_tasks(tasks, nodes) if is_wanted(task)]
        neighbours = ((task, other) for task in running for other in view.tasks_on_node(task.node_id).values())
        sidecars = [other for task, other in neighbours if other.shares_network_of == task.id and is_wanted(other)]
        note = silent_ports_note(service.spec.annotations.name, service.spec.endpoint.ports, running + sidecars)
        return ListServicePortsResponse(ports=port_addresses(service, tasks, nodes, request.slot), note=note or None)

    async def CreateService(self, request: CreateServiceRequest) -> CreateServiceResponse:
        """Create a service; the planner creates its tasks."""
        prepared = await self._prepare(request)
        if prepared.are_images_pending:
            return CreateServiceResponse(images_pending=True)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> CreateServiceResponse:
            require(snapshot, ["create"], SERVICE.noun, request.spec.annotations.name)
            service = _new_acyclic_service(snapshot, with_job_zone(snapshot, prepared.request.spec))
            changes.create(service)
            changes.mounts = prepared.mount_terms()
            record_images(snapshot, changes, prepared.seen_images, prepared.image_platforms)
            warnings = [*prepared.warnings, *backup_warnings(snapshot, service.spec)]
            return CreateServiceResponse(service=service, warnings=warnings)

        return await write(self._store, request, CreateServiceResponse, with_login(request, decide))

    async def UpdateService(self, request: UpdateServiceRequest) -> UpdateServiceResponse:
        """Give a service another spec or an earlier one, or pause, resume or promote its update."""
        if request.ignore_budget and request.command not in (request.COMMAND_RESUME, request.COMMAND_RESTART):
            raise BadRequestError("ignore_budget is for a resume or a restart only.")
        if request.close_ports and request.command != request.COMMAND_CLOSE_PORTS:
            raise BadRequestError("close_ports is for COMMAND_CLOSE_PORTS only.")
        prepared = await self._prepare(request)
        if prepared.are_images_pending:
            return UpdateServiceResponse(images_pending=True)

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> UpdateServiceResponse:
            service = find(snapshot, SERVICE, request.id)
            require_values(snapshot, service)
            if service.pending_delete:
                name = service.spec.annotations.name
                raise RefusedError(f"Service {name} was removed; its last tasks are being stopped.")
            _refuse_stale(service, request.version.index)
            at = changes.now
            about_spec: list[str] = []
            if request.task_ids:
                _restart_tasks(snapshot, changes, service, request)
                return UpdateServiceResponse(service=service)
            if request.command == request.COMMAND_RESTART:
                refuse_busy_job(snapshot, service)
            if (command := _COMMANDS.get(request.command)) is not None:
                changed = command(service, caller_name(), at)
                if request.ignore_budget:
                    changed = past_budget(snapshot, changed, at)
            elif request.command == request.COMMAND_CLOSE_PORTS:
                changed = without_kept_ports(service, request.close_ports)
            elif request.rollback:
                changed = rolled_back(service, request.rollback_to, at)
                spec, about_spec = keeping_hand_changes(snapshot, service, changed.spec)
                changed.spec.CopyFrom(resolve_spec(snapshot, spec, service, is_rollback=True))
                changes.is_rollback = True
                if changed.spec == service.spec:
                    changed = service
            else:
                spec = with_updated_zone(snapshot, service.spec, prepared.request.spec)
                spec = resolve_spec(snapshot, spec, service)
                spec, about_spec = counted_update(service.spec, spec)
                changed = with_spec(service, spec, at, requested_canary(snapshot, service, spec, request))
                changed = retried_if_corrected(snapshot, service, changed, at)
            changed = accepting_rollback(snapshot, changed)
            changes.mounts = prepared.mount_terms()
            if request.command == request.COMMAND_CHANGE:
                changes.mounts.needs_consent = needs_consent(snapshot, request, is_rollback=request.rollback)
                changes.mounts.is_consent_unset = not request.HasField("allow_mount_changes")
            warnings = [*prepared.warnings, *about_spec, *backup_warnings(snapshot, changed.spec)]
            if changed.spec.depends_on != service.spec.depends_on:  # an old cycle does not keep it from being scaled
                refuse_cycle(snapshot, [changed])
            if changed.spec.task.networks != service.spec.task.networks:
                refuse_unfit_partners(snapshot, [changed])
            if request.HasField("stop_grace_period"):
                changed = with_grace(changed, request.stop_grace_period)
            if changed != service:
                changes.update(changed)
            is_deploy = request.command == request.COMMAND_CHANGE and not request.rollback
            if is_deploy and not only_scales(service.spec, changed.spec):
                warnings += keep_client_addresses(snapshot, changes, [service.spec.annotations.name])
            record_images(snapshot, changes, prepared.seen_images, prepared.image_platforms)
            return UpdateServiceResponse(service=changed, warnings=warnings)

        return await write(self._store, request, UpdateServiceResponse, with_login(request, decide))

    async def RemoveService(self, request: RemoveRequest) -> RemoveResponse:
        """Remove a service; it is deleted when its tasks have stopped."""

        def remove(_: Snapshot, changes: ChangeSetBuilder, service: Service) -> None:
            if not service.pending_delete:
                changes.update(leaving(service))

        return await self._remove(SERVICE, request, remove)


def _restart_tasks(
    snapshot: Snapshot, changes: ChangeSetBuilder, service: Service, request: UpdateServiceRequest
) -> None:
    """Stop some of the service's tasks, which the planner replaces. It takes the permission for the service."""
    if request.command != UpdateServiceRequest.COMMAND_RESTART:
        raise BadRequestError("task_ids are for a restart only")
    if request.HasField("stop_grace_period"):
        raise BadRequestError("stop_grace_period is for all tasks of a service; leave out task_ids.")
    require(snapshot, ["update"], SERVICE.noun, service.spec.annotations.name)
    stopping = {}
    for task_id in request.task_ids:
        task = find(snapshot, TASK, task_id)
        stopping[task.id] = restarted_task(service, task)
        if (successor := waiting_successor(snapshot, task)) is not None:  # it may be unable to start
            stopping[successor.id] = restarted_task(service, successor)
            stopping[successor.id].turn = Task.TURN_MISSED
        if task.stands_in and (old := snapshot.tasks.get(task.replaces)) is not None and is_wanted(old):
            stopping[old.id] = restarted_task(service, old)  # or it would run on when its node returns
    running = [snapshot.tasks[task_id] for task_id in stopping]
    if not request.ignore_budget:
        refuse_over_budget(snapshot, running, "UpdateService", service.spec.annotations.name)
    for disrupted in charged(snapshot, running):
        changes.follow(disrupted)
    for task in stopping.values():
        changes.follow(task)


def _new_acyclic_service(view: View, spec: ServiceSpec) -> Service:
    service = new_service(view, spec)
    refuse_cycle(view, [service])
    refuse_unfit_partners(view, [service])
    return service


def new_service(view: View, spec: ServiceSpec, *, is_rollback: bool = False) -> Service:
    """The service of this spec, if it can be created in the present state; the caller refuses cycles."""
    resolved = within_range(resolve_spec(view, spec, is_rollback=is_rollback))
    return Service(id=new_id(), spec=resolved, spec_changed_by=caller_name())


def _refuse_stale(service: Service, decided_on: int) -> None:
    """Raise VersionConflictError when the spec changed after version `decided_on`."""
    if not decided_on or service.spec_version.index <= decided_on:
        return
    before = next((revision.spec for revision in service.history if revision.version.index <= decided_on), None)
    what = f" ({changed_fields(before, service.spec)})" if before is not None else ""
    who = service.spec_changed_by or "somebody else"
    raise VersionConflictError(
        f"Service {service.spec.annotations.name} was changed by {who}{what} after version {decided_on}, which "
        f"this update was decided on; look at version {service.meta.version.index} and update again."
    )
