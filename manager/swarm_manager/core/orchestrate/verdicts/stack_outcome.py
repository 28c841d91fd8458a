"""How the revisions of a stack ended, and which one a rollback returns to.

A revision has succeeded once its services have converged as it deployed them.  What happens later, such as the loss of
a node, is not its fault.  A failed one can still succeed while it is the latest, as when its migration is run again.
"""

import zlib
from collections.abc import Iterator, Sequence

from swarm_api.control_pb2 import DeployStackRequest, ServiceProgress
from swarm_api.kinds import SERVICE, STACK, STACK_FOLLOW, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Stack, StackRevision
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.data.damage import convertible_data
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary
from swarm_manager.core.orchestrate.specs.roles import runs_once
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing, is_switched_off, was_rolled_back
from swarm_manager.core.orchestrate.updates.failed_answers import is_failed_by_answers
from swarm_manager.core.orchestrate.updates.late_images import awaits_image
from swarm_manager.core.orchestrate.verdicts.judge import judge
from swarm_manager.core.orchestrate.verdicts.verdict import Cause, Verdict
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import only_restarts

UNFINISHED = StackRevision.OUTCOME_UNFINISHED
SUCCEEDED = StackRevision.OUTCOME_SUCCEEDED
FAILED = StackRevision.OUTCOME_FAILED
_undoings: Memo[bool] = Memo()


def request_of(revision: StackRevision) -> DeployStackRequest:
    """What was recorded, without secrets and configs."""
    return DeployStackRequest.FromString(zlib.decompress(revision.request))


def is_open(stack: Stack) -> bool:
    """Say whether the stack's latest revision has yet to succeed."""
    return bool(stack.history) and stack.history[0].outcome != SUCCEEDED


def judged(view: View, stack: Stack, revision: StackRevision, now_ns: int) -> StackRevision:
    """Return the stack's latest revision with its outcome as of now."""
    latest = copy_of(revision)
    latest.version = revision.version or stack.meta.version.index
    worked = last_that_worked(stack.history[1:]) or StackRevision()
    outcomes = dict(_outcomes(view, latest, worked.version, now_ns))
    if failed := [name for name, outcome in outcomes.items() if outcome == FAILED]:
        latest.outcome = FAILED
        latest.failed_service = latest.failed_service or failed[0]
    elif UNFINISHED not in outcomes.values():
        latest.outcome = SUCCEEDED
        latest.failed_service = ""
    elif latest.outcome == SUCCEEDED or (latest.outcome == FAILED and _pass_a_wait(view, latest, now_ns)):
        latest.outcome = UNFINISHED
        latest.failed_service = ""
    return latest


def _pass_a_wait(view: View, revision: StackRevision, now_ns: int) -> bool:
    """Say whether all services have converged with the containers of this revision."""
    services = (view.named(SERVICE, deployed.annotations.name) for deployed in request_of(revision).services)
    return all(
        service is not None
        and release_version(service) <= revision.version
        and judge(view, service, now_ns).cause is Cause.CONVERGED
        for service in services
    )


def last_that_worked(revisions: Sequence[StackRevision]) -> StackRevision | None:
    """Return the newest revision that succeeded. One from before outcomes were recorded counts too."""
    return next((revision for revision in revisions if revision.outcome not in (FAILED, UNFINISHED)), None)


def one_step_back(view: View, history: Sequence[StackRevision]) -> StackRevision | None:
    """Return the revision that worked before what runs now, and never one that a rollback has left."""
    latest = history[0]
    if latest.outcome == SUCCEEDED and is_changed_by_hand(view, latest):
        return latest
    kept = {revision.number: revision for revision in history}
    if latest.restores and latest.outcome != SUCCEEDED:
        return kept.get(latest.restores)  # the last step is not done yet
    origin = latest.number
    while origin in kept and kept[origin].restores:
        origin = kept[origin].restores
    return last_that_worked([revision for revision in history if revision.number < origin])


def is_changed_by_hand(view: View, revision: StackRevision) -> bool:
    """Say whether a service has got other containers since the latest revision, as by `service update`."""
    for deployed in request_of(revision).services:
        service = view.named(SERVICE, deployed.annotations.name)
        if service is None or release_version(service) <= revision.version:
            continue
        if _essentials(service.spec)[:-1] != _essentials(deployed)[:-1]:  # a stop does not count
            return True
    return False


def way_back(view: View, service: Service) -> Remedy | None:
    """Return how to undo the deploy that gave the service its containers, if that deploy has not succeeded."""
    stack = view.named(STACK, service.spec.annotations.labels.get(STACK_LABEL, ""))
    if stack is None or (worked := last_that_worked(stack.history[1:])) is None:
        return None
    if not (is_open(stack) or _crashes_since_deploy(view, stack, service)):
        return None
    if stack.history[0].restores == worked.number or release_version(service) <= worked.version:
        return None
    if only_restarts(service):
        return None
    inputs = stack, view.services, view.tasks, view.nodes  # the answer is the same for all services of the stack
    if _undoings.get(inputs, lambda: would_undo_working_release(view, stack, worked)):
        return None
    name = name_of(stack)
    action = f"Roll the stack {name} back to revision {worked.number}"
    cli = f"go back to revision {worked.number} with 'swarm-cli stack rollback {name}'"
    follow = view.named(STACK_FOLLOW, name)
    if follow is None or follow.suspended:
        action, cli = f"{action}, or deploy a corrected version.", f"{cli}, or deploy a corrected version"
    else:
        target = f"revision {worked.number}" + (f" ({worked.commit.partition(' ')[0]})" if worked.commit else "")
        cost = "which stops further commits from being deployed"
        push = "the image or a correction" if awaits_image(view, service) else "a correction"
        action = f"Push {push}. Or roll the stack {name} back to {target}, {cost}."
        cli = f"push {push}, or go back to {target} with 'swarm-cli stack rollback {name}', {cost}"
    return Remedy(action=action, cli=cli, rpc="RollbackStack", target=name)


def _crashes_since_deploy(view: View, stack: Stack, service: Service) -> bool:
    """Say whether the latest deploy's release ran for long enough to be recorded as a success, and crashes since."""
    if not stack.history[1].version < release_version(service) <= stack.history[0].version:
        return False
    verdict = judge(view, service, view.clock_ns)
    is_looping = verdict.is_crashing and not verdict.has_worked  # the latter is only true of a young release
    return is_looping or verdict.has_died_soon


def way_forward(service: Service, progress: ServiceProgress) -> Remedy | None:
    """Return how to complete a failed update whose release has come to work in all slots, so that none goes back."""
    works = progress.up_to_date == progress.wanted > 0 and not progress.settling and not is_failed_by_answers(service)
    if not (works and service.update_status.failed) or has_unpromoted_canary(service):
        return None
    return completion_of(name_of(service))


def completion_of(name: str) -> Remedy:
    """Return the advice to resume the update of this service, whose new version works."""
    return Remedy(
        action="The new version works now. Resume the update to complete it.",
        cli=f"complete the update with 'swarm-cli service resume {name}'",
        rpc="UpdateService",
        target=name,
    )


def way_past_restart(name: str) -> Remedy:
    """Return the advice for a restart of this service that has failed."""
    return Remedy(
        action="Read its log and remove the cause, or restart the service with new containers.",
        cli=f"remove the cause, or get new containers with 'swarm-cli service restart {name}'",
    )


def would_undo_working_release(view: View, stack: Stack, target: StackRevision) -> bool:
    """Say whether a rollback to this revision takes back more than the failed deploy, or an upgrade of data.

    Example: a deploy has upgraded PostgreSQL, and its web server crashes. The old PostgreSQL cannot read the files.
    """
    latest = stack.history[0]
    latest_version = latest.version or stack.meta.version.index
    deployed = {spec.annotations.name: _program(spec.task) for spec in request_of(latest).services}
    for restored in request_of(target).services:
        service = view.named(SERVICE, restored.annotations.name)
        serving = list(filter(view.is_ready, view.tasks_of_service(service.id).values())) if service else []
        programs = {_program(task.spec) for task in serving}
        if service is None or not serving or _program(restored.task) in programs or runs_once(view, service):
            continue
        is_of_latest = deployed.get(name_of(service)) in programs and release_version(service) >= latest_version
        has_new_image = restored.task.container.image != service.spec.task.container.image
        has_upgraded_data = has_new_image and convertible_data(service.spec.task) and not service.update_status.failed
        if not is_of_latest or has_upgraded_data:
            return True
    return False


def _program(task: TaskSpec) -> tuple[str, ...]:
    """Return what a task and a revision both say about a release. Their secrets and mounts differ in form."""
    container = task.container
    return container.image, container.image_pin, *container.command, *container.args, *container.env


def _outcomes(
    view: View, revision: StackRevision, worked_version: int, now_ns: int
) -> Iterator[tuple[str, StackRevision.Outcome.ValueType]]:
    """Yield the outcome of each service that has changed since the last revision that worked."""
    has_succeeded = revision.outcome == SUCCEEDED
    for deployed in request_of(revision).services:
        name = deployed.annotations.name
        service = view.named(SERVICE, name)
        if service is None:
            yield name, SUCCEEDED if has_succeeded else UNFINISHED
            continue
        has_own_release = worked_version < release_version(service) <= revision.version
        is_awaited = not has_succeeded and service.spec_version.index > worked_version
        if not (has_own_release or is_awaited):
            continue
        verdict = judge(view, service, now_ns)
        if has_own_release and verdict.is_crashing:  # also after it ran for long enough to converge
            yield name, UNFINISHED if verdict.is_done else FAILED
        elif is_awaited:
            yield name, _outcome_if_changed(service, deployed, revision) or _as_outcome(verdict)


def _outcome_if_changed(
    service: Service, deployed: ServiceSpec, revision: StackRevision
) -> StackRevision.Outcome.ValueType | None:
    """Return the outcome of a service that is not as the revision has it, so that its verdict is about another spec."""
    if was_rolled_back(service, revision.version) and release_version(service) > revision.version:
        return FAILED
    if _essentials(service.spec) == _essentials(deployed):
        return None
    was_stopped_before = is_switched_off(service.spec) and service.spec_version.index < revision.version
    return SUCCEEDED if was_stopped_before else UNFINISHED


def _as_outcome(verdict: Verdict) -> StackRevision.Outcome.ValueType:
    if verdict.has_failed:
        return FAILED
    return SUCCEEDED if verdict.is_done and not has_unpromoted_canary(verdict.census.service) else UNFINISHED


def _essentials(spec: ServiceSpec) -> tuple[object, ...]:
    """Return what a user may have corrected by hand. A revision lacks the ids that a stored spec has."""
    container = copy_of(spec.task.container)
    container.ClearField("secrets")
    container.ClearField("configs")
    return container, spec.task.placement, spec.task.resources, is_switched_off(spec)


def release_version(service: Service) -> int:
    """Return the version of the state in which the service got its present containers."""
    version = service.spec_version.index
    for revision in service.history:
        if is_replacing(revision.spec, service.spec):
            break
        version = revision.version.index
    return version
