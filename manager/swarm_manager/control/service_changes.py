"""Scaling, stopping, starting and restarting several services in one commit."""

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    ChangeServicesResponse,
    PreviewServiceChangeRequest,
    PreviewServiceChangeResponse,
)
from swarm_api.kinds import SERVICE, STACK, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import ActionError, Step, UnknownServiceError

from swarm_manager.control.checks import (
    autoscale_checks,
    guard_checks,
    protection_checks,
    rollback_checks,
    sharing_checks,
)
from swarm_manager.control.checks.service_checks import resolve_spec
from swarm_manager.control.hand_changes import keeping_hand_changes
from swarm_manager.control.permitted import find, visible
from swarm_manager.control.preparation import FolderSurveyor, PreparingServicer
from swarm_manager.control.service_updates import (
    accepting_rollback,
    recreated,
    refuse_busy_job,
    restarted,
    rolled_back,
    run_again_if_due,
    with_grace,
    with_spec,
)
from swarm_manager.control.writes import write
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.folder_places import folders_to_place
from swarm_manager.core.mounts.new_replicas import new_replica_warnings
from swarm_manager.core.mounts.shared_copies import must_survey
from swarm_manager.core.orchestrate.specs.roles import has_served
from swarm_manager.core.orchestrate.updates.skipped_one_shots import must_skip
from swarm_manager.core.orchestrate.workloads.one_shots import exit_code_of
from swarm_manager.core.project_actions import plan_in_project
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, ManagerError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import caller_name
from swarm_manager.store.change_sets import ChangeSetBuilder


class ServiceChangeRpcs(PreparingServicer):
    """ChangeServices, PreviewServiceChange."""

    async def ChangeServices(self, request: ChangeServicesRequest) -> ChangeServicesResponse:
        """Do the action to all of the services, or to none."""
        survey = await self._survey_for(request) if request.action == request.ACTION_SCALE else None

        def decide(snapshot: Snapshot, changes: ChangeSetBuilder) -> ChangeServicesResponse:
            changes.mounts.survey = survey
            steps, response = planned(snapshot, request)
            for step in steps:
                record_step(snapshot, changes, step, request)
            if request.action == request.ACTION_STOP:
                stacks = (
                    service.spec.annotations.labels.get(STACK_LABEL, "") for service in _candidates(snapshot, request)
                )
                changes.stopped_stacks.update(stacks)
            return response

        return await write(self._store, request, ChangeServicesResponse, decide)

    async def _survey_for(self, request: ChangeServicesRequest) -> Survey | None:
        """Ask the nodes for the folders that further replicas are to write. They may lie on a file server."""
        view = self._store.snapshot
        try:
            steps, _ = planned(view, request)
        except ManagerError:  # the decision refuses, on a state that is surely current
            return None
        specs = (step.spec for step in steps if step.spec is not None and must_survey(view, step.spec))
        paths = {path for spec in specs for path in folders_to_place(spec)}
        for step in self._steps:
            if paths and isinstance(step, FolderSurveyor):
                return await step.survey_folders(view, paths)
        return None

    async def PreviewServiceChange(self, request: PreviewServiceChangeRequest) -> PreviewServiceChangeResponse:
        """Return the warnings about data and guards that a scale, a rollback or a removal would give."""
        view = await self._view()
        service = find(view, SERVICE, request.id)
        changed = copy_of(service)
        about_hand_changes: list[str] = []
        if request.HasField("rollback_to"):
            changed = rolled_back(service, request.rollback_to, self._store.clock.read().now)
            _, about_hand_changes = keeping_hand_changes(view, service, changed.spec)
        elif request.remove:
            changed.pending_delete = True
        elif service.spec.HasField("replicated"):
            changed.spec.replicated.replicas = request.replicas
        before = service.spec.replicated
        warnings = new_replica_warnings(view, changed, before.replicas or before.stopped_replicas)
        reply = PreviewServiceChangeResponse(warnings=dict.fromkeys([*warnings, *about_hand_changes]))
        changes = ChangeSetBuilder()
        changes.update(changed)
        changes.is_rollback = request.HasField("rollback_to")
        try:
            sharing_checks.review(view, changes, reply)
            autoscale_checks.review(view, changes, reply)
        except RefusedError as refusal:
            reply.warnings.append(str(refusal))
        if request.HasField("rollback_to") and must_skip(view, view, changed):
            reply.warnings.extend(rollback_checks.about_skipped(view, [changed]))
        guard_checks.review(view, changes.change_set, reply)
        protection_checks.review(view, changes.change_set, reply)
        return reply


def planned(view: View, request: ChangeServicesRequest) -> tuple[list[Step], ChangeServicesResponse]:
    """Return what happens to each service, and the answer. Raises ManagerError."""
    try:
        return plan_in_project(view, request, _candidates(view, request))
    except UnknownServiceError as error:
        raise NotFoundError(str(error)) from None
    except ActionError as error:
        raise BadRequestError(error.cause, error.remedy) from None


def _candidates(view: View, request: ChangeServicesRequest) -> list[Service]:
    stack = request.stack
    if not stack:
        return [find(view, SERVICE, target.service) for target in request.targets]
    members = [found for found in visible(view, SERVICE) if found.spec.annotations.labels.get(STACK_LABEL) == stack]
    if not members and not request.as_compose:
        find(view, STACK, stack)  # its error suggests a similar name
    return members


def _note_exit_code(view: View, service: Service, stopped: Service) -> None:
    code = exit_code_of(view, service)
    stopped.ClearField("exit_code_before_stop")
    if code is not None:
        stopped.exit_code_before_stop = code
    stopped.ClearField("served_before_stop")
    if code == 0 and has_served(view, service):
        stopped.served_before_stop = True


def record_step(view: View, changes: ChangeSetBuilder, step: Step, request: ChangeServicesRequest) -> None:
    """Add one step of the request to the changes. Raises ManagerError."""
    changed = after_step(view, step, request, changes.now)
    if changed != step.service:
        changes.update(changed)


def after_step(view: View, step: Step, request: ChangeServicesRequest, now: Timestamp) -> Service:
    """Return the service as the step leaves it. Raises ManagerError."""
    service = step.service
    if service.pending_delete:
        raise RefusedError(f"Service {name_of(service)} was removed; its last tasks are being stopped.")
    if step.spec is None and request.action == request.ACTION_RESTART:
        refuse_busy_job(view, service)
    if step.spec is None:
        is_start = request.action == request.ACTION_START
        changed = run_again_if_due(view, service, service, now) if is_start else service
        if changed is service:
            restart = restarted if request.stack else recreated
            changed = restart(service, caller_name(), now)
    else:
        changed = with_spec(service, resolve_spec(view, step.spec, service), now)
    if is_stopped(changed.spec) and not is_stopped(service.spec):
        _note_exit_code(view, service, changed)
        if not request.targets:
            changed.ClearField("suspended_alone")
    if request.HasField("stop_grace_period"):
        changed = with_grace(changed, request.stop_grace_period)
    return accepting_rollback(view, changed)
