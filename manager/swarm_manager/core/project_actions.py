"""Which services of a stack a stop, a start or a restart means, given the user's compose file.

With `as_compose`, it means the file's active services. Otherwise it means the whole stack.
"""

from collections.abc import Container, Sequence
from functools import partial

from swarm_api.control_pb2 import ChangeServicesRequest, ChangeServicesResponse
from swarm_api.kinds import SERVICE, name_of
from swarm_api.naming import name_in_stack
from swarm_api.objects_pb2 import Service
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.service_actions import Step, can_stop, is_suspended_alone, plan_action

from swarm_manager.core.orchestrate.dependencies.graph import all_dependencies
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped, is_skipped_as_done
from swarm_manager.core.orchestrate.workloads.one_shots import (
    exit_code_of,
    has_done_its_work,
    is_finished_one_shot,
    is_under_way,
)
from swarm_manager.core.orchestrate.workloads.run_now import is_busy_job
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View

_Plan = tuple[list[Step], ChangeServicesResponse]
_OF_PROJECT = (
    ChangeServicesRequest.ACTION_STOP,
    ChangeServicesRequest.ACTION_START,
    ChangeServicesRequest.ACTION_RESTART,
)


def plan_in_project(view: View, request: ChangeServicesRequest, members: Sequence[Service]) -> _Plan:
    """Return what `plan_action` does, for the services that the request means."""
    steps, response = _plan(view, request, members)
    if request.action in (request.ACTION_START, request.ACTION_RESTART):
        steps, response = _sparing_skipped(request, steps, response)
        if not request.targets and cluster_version(view.cluster) >= Release(0, 8):
            steps, response = _sparing_suspended(steps, response)
    if request.action != request.ACTION_RESTART or request.targets:
        return steps, response
    busy = [name_of(step.service) for step in steps if step.spec is None and is_busy_job(view, step.service)]
    response.skipped_jobs.extend(busy)
    return _without(busy, steps, response)


def _sparing_suspended(steps: Sequence[Step], response: ChangeServicesResponse) -> _Plan:
    """Resume only the schedules that a stop of the whole stack has suspended."""
    spared = [name_of(step.service) for step in steps if is_suspended_alone(step.service)]
    if spared:
        response.warnings.append(f"These schedules stay suspended until you resume them by name: {', '.join(spared)}.")
    return _without(spared, steps, response)


def _sparing_skipped(request: ChangeServicesRequest, steps: Sequence[Step], response: ChangeServicesResponse) -> _Plan:
    """Run a one-shot that a rollback has skipped only if the request names it."""
    named = {name_in_stack(request.stack, target.service) for target in request.targets}
    kept, spared = [], set()
    for step in steps:
        is_named = not request.stack or name_of(step.service) in named
        if is_skipped(step.service) and is_named and is_stopped(step.service.spec):
            due = copy_of(step.service)
            due.ClearField("skipped_run")
            kept.append(Step(due, step.spec))
            continue
        if is_skipped_as_done(step.service) and not is_named and step.spec is None:
            spared.add(name_of(step.service))
        kept.append(step)
    if spared:
        response.warnings.append(
            f"Skipped by a rollback, so not run: {', '.join(sorted(spared))}; name a service to run it."
        )
    return _without(spared, kept, response)


def _plan(view: View, request: ChangeServicesRequest, members: Sequence[Service]) -> _Plan:
    is_of_project = bool(request.stack) and request.action in _OF_PROJECT
    if is_of_project and request.as_compose:
        return _as_compose(view, request, members)
    if is_of_project and request.HasField("file") and not request.targets:
        return _of_whole_stack(view, request, members)
    return plan_action(request, members)


def _as_compose(view: View, request: ChangeServicesRequest, members: Sequence[Service]) -> _Plan:
    deployed = [service for service in members if not service.pending_delete and not service.spec.task.one_off]
    if request.HasField("file") and not request.targets:
        active = {entry.name for entry in request.file.services if not entry.inactive}
        deployed = [service for service in deployed if name_of(service) in active]
    if request.action == request.ACTION_RESTART and not request.targets:  # a schedule would run out of its turn
        deployed = [one for one in deployed if is_stopped(one.spec) or not one.spec.HasField("schedule")]
    present = copy_of(request)
    if request.action != request.ACTION_START:  # there is nothing to stop, but a start that was asked for must happen
        absent = {entry.name for entry in request.file.services}.difference(map(name_of, deployed))
        del present.targets[:]
        present.targets.extend(
            one for one in request.targets if name_in_stack(request.stack, one.service) not in absent
        )
    if not present.targets and (request.targets or not deployed):
        return [], ChangeServicesResponse()
    steps, response = plan_action(present, deployed)
    if request.action == request.ACTION_START:
        steps = [Step(step.service, None) if _has_exited(view, step.service) else step for step in steps]
        for service in _exited_dependencies(view, steps) if _starts_dependencies(view, request) else ():
            steps.append(Step(service, None))
            response.services.add(id=service.id, name=name_of(service))
    if not request.keep_finished or request.action == request.ACTION_STOP:
        return steps, response
    named = {name_in_stack(request.stack, target.service) for target in request.targets}
    unnamed = (step.service for step in steps if name_of(step.service) not in named)
    finished = [service for service in unnamed if is_finished_one_shot(view, service)]
    if guessed := [name_of(service) for service in finished if not runs_once(view, service)]:
        response.warnings.append(f"Finished, so not run again: {', '.join(guessed)}; name a service to run it.")
    return _without(set(map(name_of, finished)), steps, response)


def _has_exited(view: View, service: Service) -> bool:
    is_idle = not (is_under_way(view, service) or is_stopped(service.spec) or service.spec.HasField("schedule"))
    return is_idle and exit_code_of(view, service) is not None


def _starts_dependencies(view: View, request: ChangeServicesRequest) -> bool:
    """Before `finalize`, a client cannot send `keep_finished`, and a seed would run over live data."""
    is_finalized = cluster_version(view.cluster) >= Release(0, 8)
    return is_finalized and bool(request.targets) and not request.keep_finished


def _exited_dependencies(view: View, steps: Sequence[Step]) -> list[Service]:
    """Return those that docker compose would start again with these services, such as a migration."""
    planned = {step.service.id for step in steps}
    find = partial(view.named, SERVICE)
    needed = {other.id: other for step in steps for other in all_dependencies(step.service, find)}
    others = (other for other in needed.values() if other.id not in planned and can_stop(other.spec))
    return sorted((other for other in others if _has_exited(view, other) and not other.pending_delete), key=name_of)


def _of_whole_stack(view: View, request: ChangeServicesRequest, members: Sequence[Service]) -> _Plan:
    steps, response = plan_action(request, members)
    if request.action == request.ACTION_STOP:
        return steps, response
    inactive = {entry.name for entry in request.file.services if entry.inactive}
    finished = (name_of(step.service) for step in steps if has_done_its_work(view, step.service))
    left = [name for name in finished if name in inactive]
    if left:
        response.warnings.append(
            f"Finished, and in a profile that is not active, so not run again: {', '.join(left)}; name a service, or "
            "its profile, to run it."
        )
    return _without(left, steps, response)


def _without(names: Container[str], steps: Sequence[Step], response: ChangeServicesResponse) -> _Plan:
    for changed in [changed for changed in response.services if changed.name in names]:
        response.services.remove(changed)
    return [step for step in steps if name_of(step.service) not in names], response
