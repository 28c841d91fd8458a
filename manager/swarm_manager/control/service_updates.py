"""How a service changes at a user's request: another spec, a canary, and pausing, resuming or reverting an update."""

from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.control_pb2 import UpdateServiceRequest
from swarm_api.defaults import MAX_STOP_TIMEOUT_S
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.service_actions import is_suspended_alone
from swarm_api.spec.validation_common import share_problems
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_standalone, is_wanted
from swarm_api.types_pb2 import Remedy, Share, TaskState

from swarm_manager.core.orchestrate.slots.budget import has_budget
from swarm_manager.core.orchestrate.specs.canary import has_unpromoted_canary, promote, size_of, start_or_continue
from swarm_manager.core.orchestrate.specs.kept_count import with_kept_count
from swarm_manager.core.orchestrate.specs.manual_jobs import staying_manual
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped, is_skipped_as_failed
from swarm_manager.core.orchestrate.specs.spec_changes import (
    is_other_job,
    is_replacing,
    last_usable_spec,
    spec_before_update,
    start_over,
)
from swarm_manager.core.orchestrate.updates.resuming import can_retry, resume
from swarm_manager.core.orchestrate.verdicts.earlier_writes import is_undone
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.workloads.run_now import is_busy_job
from swarm_manager.core.releases import release_of
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import seconds_ns
from swarm_manager.core.state.update_states import only_restarts
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.auth import caller_name

_PAUSED = {
    UpdateStatus.STATE_UPDATING: UpdateStatus.STATE_PAUSED,
    UpdateStatus.STATE_ROLLBACK_STARTED: UpdateStatus.STATE_ROLLBACK_PAUSED,
}
_RESUMED = {paused: running for running, paused in _PAUSED.items()}
_IN_PROGRESS = frozenset({UpdateStatus.STATE_UPDATING, UpdateStatus.STATE_PAUSED, UpdateStatus.STATE_CANARY})
_WORDS = {UpdateStatus.STATE_UPDATING: "update", UpdateStatus.STATE_ROLLBACK_STARTED: "rollback"}
_MODES_WITH_CANARY = frozenset({None, "replicated", "global"})


def with_spec(service: Service, spec: ServiceSpec, at: Timestamp, canary: Share | None = None) -> Service:
    """A copy of the service with another spec, changed by the caller; the service itself when nothing changes.

    `canary`: the share of the tasks that a user wants to change first. Without it, the spec's own setting applies.
    """
    if spec == service.spec and canary is None:
        return service
    changed = copy_of(service)
    changed.spec.CopyFrom(spec)
    changed.spec_changed_by = caller_name()
    changed.ClearField("spares_dependents")
    if is_replacing(service.spec, spec):
        changed.ClearField("exit_code_before_stop")  # this release has not run
    changed.ClearField("suspended_alone")
    if spec.schedule.suspended and (is_suspended_alone(service) or not service.spec.schedule.suspended):
        changed.suspended_alone = True
    start_or_continue(service, changed, canary, at)
    return changed


def accepting_rollback(view: View, service: Service) -> Service:
    """Return the service as a user has asked for it, so that an earlier automatic rollback fails no more waits."""
    if not is_undone(view, service):
        return service
    changed = copy_of(service)
    changed.update_status.accepted = True
    return changed


def retried_if_corrected(view: View, service: Service, changed: Service, at: Timestamp) -> Service:
    """Return `changed` with its failed update resumed, if the change is about where or how soon tasks must listen."""
    if _listening(service.spec) == _listening(changed.spec) or not can_retry(view, changed):
        return changed
    return resumed(changed, caller_name(), at)


def _listening(spec: ServiceSpec) -> tuple[object, ...]:
    return spec.routes, spec.endpoint, spec.update.HasField("listen_timeout"), spec.update.listen_timeout


def run_again_if_due(view: View, service: Service, deployed: Service, at: Timestamp) -> Service:
    """Return `deployed`, which is the service after a deploy, with another run if it is a changed job or has failed."""
    if is_other_job(service.spec, deployed.spec) or _last_run_had_other_image(view, deployed):
        again = copy_of(deployed)
        again.job_iteration.index = service.job_iteration.index + 1
        return again
    if is_skipped_as_failed(deployed):
        return restarted(deployed, caller_name(), at)
    if is_skipped(deployed):
        return deployed
    if can_retry(view, deployed):
        return resumed(accepting_rollback(view, deployed), caller_name(), at)
    is_active = any(is_wanted(task) and is_live(task) for task in view.tasks_of_service(service.id).values())
    if is_active or deployed.spec.HasField("schedule") or is_replacing(service.spec, deployed.spec):
        return deployed
    last_run = progress(view, service.id)
    if last_run.failed:
        again = copy_of(deployed)
        again.ClearField("update_status")  # the failure may have paused it
        return restarted(again, caller_name(), at)
    if last_run.completed and deployed.update_status.state in _RESUMED:  # a retry succeeded after the pause
        return resumed(deployed, caller_name(), at)
    return deployed


def _last_run_had_other_image(view: View, job: Service) -> bool:
    """Say whether `service update` gave a job an image that has not run, because an update starts no run."""
    if not is_job(job.spec) or job.spec.HasField("schedule"):
        return False
    if is_skipped(job):
        return job.skipped_run.release != release_of(job.spec)
    tasks = view.tasks_of_service(job.id).values()
    images = {task.spec.container.image for task in tasks if task.job_iteration == job.job_iteration}
    return bool(images) and job.spec.task.container.image not in images


def _refuse_standalone(service: Service) -> None:
    if is_standalone(service):
        raise RefusedError(f"Service {service.spec.annotations.name} is a standalone container; use 'docker restart'.")


def with_grace(service: Service, period: Duration) -> Service:
    """A copy of the service whose present containers have this time to stop; BadRequestError when it is absurd."""
    if not 0 <= period.ToNanoseconds() <= seconds_ns(MAX_STOP_TIMEOUT_S):
        raise BadRequestError(f"The time that containers have to stop must be from 0 to {MAX_STOP_TIMEOUT_S} seconds.")
    changed = copy_of(service)
    changed.stop_grace_period.FromNanoseconds(period.ToNanoseconds())
    return changed


# Canaries


def requested_canary(view: View, service: Service, spec: ServiceSpec, request: UpdateServiceRequest) -> Share | None:
    """The share that a request names, None for none; raises ManagerError when a canary is not possible."""
    if not request.HasField("canary"):
        return None
    problems = list(share_problems("canary", request.canary))
    if problems:
        raise BadRequestError(" ".join(problems))
    name = service.spec.annotations.name
    if spec.WhichOneof("mode") not in _MODES_WITH_CANARY:
        raise RefusedError(f"Service {name} is a job, whose tasks are not replaced; update it without a canary.")
    if not has_unpromoted_canary(service):
        _refuse_starting_canary(service, spec)
    _refuse_canary_of_all(view, service, spec, request.canary)
    return request.canary


def _refuse_starting_canary(service: Service, spec: ServiceSpec) -> None:
    name = service.spec.annotations.name
    if not is_replacing(service.spec, spec):
        raise RefusedError(
            f"This update of {name} replaces no task, so there is nothing to try on a few; update it without a canary."
        )
    if service.update_status.state in _RESUMED:
        raise RefusedError(
            f"The update of {name} is paused, so its tasks are not of one version; resume it or roll it back before a "
            "canary."
        )


def _refuse_canary_of_all(view: View, service: Service, spec: ServiceSpec, share: Share) -> None:
    total = spec.replicated.replicas if spec.HasField("replicated") else progress(view, service.id).wanted
    if (share.HasField("tasks") and share.tasks >= total) or size_of(share, total) >= total:
        asked = f"{share.tasks}" if share.HasField("tasks") else f"{share.percent} %"
        raise RefusedError(
            f"A canary of {asked} is all of {service.spec.annotations.name}, which has {total} "
            f"task{'' if total == 1 else 's'}; take fewer, or update it without a canary."
        )


# Commands: repeating one has no further effect


def paused(service: Service, who: str, at: Timestamp) -> Service:
    """The service with its update paused: replacements that have started are finished, no more are started."""
    state = service.update_status.state
    if state in _RESUMED and service.update_status.failed:
        changed = copy_of(service)
        changed.update_status.stays_paused = True
        return changed
    if state in _RESUMED:
        return service
    if state not in _PAUSED:
        why = " (its canary waits to be promoted)" if state == UpdateStatus.STATE_CANARY else ""
        raise RefusedError(
            f"Service {service.spec.annotations.name} has no update under way that could be paused{why}."
        )
    changed = copy_of(service)
    changed.update_status.state = _PAUSED[state]
    changed.update_status.message = f"{_WORDS[state]} paused by {who or 'a user'} at {at.ToJsonString()}"
    return changed


def resumed(service: Service, who: str, at: Timestamp) -> Service:
    """The service with its paused update resumed; earlier failures do not pause it again."""
    state = service.update_status.state
    if state in _PAUSED:
        return service
    if state not in _RESUMED:
        raise RefusedError(f"Service {service.spec.annotations.name} has no paused update to resume.")
    changed = copy_of(service)
    resume(changed.update_status, f"{_WORDS[_RESUMED[state]]} resumed by {who or 'a user'}", at)
    return changed


def past_budget(view: View, service: Service, at: Timestamp) -> Service:
    """Return the service with its present update free to stop tasks while others are unavailable."""
    if not has_budget(view, service):
        raise RefusedError(f"Service {service.spec.annotations.name} has no disruption budget to ignore.")
    changed = copy_of(service)
    changed.update_status.ignores_budget = True
    changed.update_status.blocked_by = ""
    changed.update_status.resumed_at.CopyFrom(at)
    changed.update_status.failed = False
    return changed


def promoted(service: Service, who: str, at: Timestamp) -> Service:
    """The service with its canary's spec rolled out to all tasks."""
    if not service.HasField("canary"):
        raise RefusedError(f"Service {service.spec.annotations.name} has no canary that could be promoted.")
    if not has_unpromoted_canary(service):
        return service
    changed = copy_of(service)
    promote(changed, who, at)
    return changed


def restarted(service: Service, who: str, at: Timestamp) -> Service:
    """The service with all its tasks to be replaced as by an update, without another spec; a job runs again."""
    _refuse_standalone(service)
    changed = copy_of(service)
    changed.ClearField("skipped_run")
    if is_job(service.spec):
        changed.job_iteration.index += 1
        return changed
    state = service.update_status.state
    if state in _RESUMED and not only_restarts(service):
        raise RefusedError(
            f"The update of {service.spec.annotations.name} is paused, so its tasks are not of one version",
            Remedy(
                action="Resume it or roll it back before a restart.",
                cli=f"resume it or roll it back before a restart, with 'swarm-cli service resume {name_of(service)}' "
                f"or 'swarm-cli service rollback {name_of(service)}'",
            ),
        )
    changed.restart_asked_at.CopyFrom(at)
    changed.ClearField("spares_dependents")
    changed.update_status.ignores_budget = False
    if state not in (*_PAUSED, UpdateStatus.STATE_CANARY) or only_restarts(service):
        message = f"restart asked for by {who or 'a user'}"
        changed.update_status.CopyFrom(UpdateStatus(state=UpdateStatus.STATE_UPDATING, started_at=at, message=message))
    return changed


def recreated(service: Service, who: str, at: Timestamp) -> Service:
    """The service restarted so that its next tasks get new containers."""
    changed = restarted(service, who, at)
    changed.container_generation += 1
    return changed


def refuse_busy_job(view: View, service: Service) -> None:
    """Raise RefusedError if a run that a user asks for now would overlap one that has to reach its end."""
    if is_busy_job(view, service):
        name = name_of(service)
        raise RefusedError(
            f"The job {name} is still running, so no other run was started",
            Remedy(
                action="Wait for its end, or kill its tasks.",
                cli=f"wait for its end, or end the tasks in 'swarm-cli service ps {name}' with 'swarm-cli task kill'",
            ),
        )


def restarted_task(service: Service, task: Task) -> Task:
    """The task on its way out; the planner gives its slot another one."""
    _refuse_standalone(service)
    name = service.spec.annotations.name
    if task.service_id != service.id:
        raise RefusedError(f"Task {task.id} is not of the service {name}.")
    if is_job(service.spec):
        raise RefusedError(
            f"Service {name} is a job, whose tasks run once",
            Remedy(
                action="Restart the job to run it again.",
                cli=f"'swarm-cli service restart {name}' runs it again",
                rpc="ChangeServices",
                target=name,
            ),
        )
    if not is_wanted(task):
        raise RefusedError(
            f"Task {task.id} was replaced already",
            Remedy(
                action="Choose one of the service's present tasks.",
                cli=f"'swarm-cli service ps {name}' shows the present ones",
                rpc="ListTasks",
            ),
        )
    stopping = copy_of(task)
    stopping.desired_state = TaskState.TASK_STATE_SHUTDOWN
    return stopping


def rolled_back(service: Service, to_version: int, at: Timestamp) -> Service:
    """The service with its previous spec, or that of a kept version, and a rollback to it started; ends a canary."""
    earlier = _kept_spec(service, to_version) if to_version else previous_spec(service)
    return returned_to(service, with_kept_count(service.spec, staying_manual(service.spec, earlier)), at)


def returned_to(service: Service, spec: ServiceSpec, at: Timestamp) -> Service:
    """The service with a rollback to this spec started by the caller; ends a canary."""
    changed = copy_of(service)
    changed.spec.CopyFrom(spec)
    changed.spec_changed_by = caller_name()
    start_over(service, changed)
    changed.ClearField("canary")
    if is_job(spec):  # its tasks are not replaced, so nothing would ever complete the rollback
        return changed
    changed.update_status.CopyFrom(
        UpdateStatus(state=UpdateStatus.STATE_ROLLBACK_STARTED, started_at=at, message="Manually requested rollback.")
    )
    return changed


def _kept_spec(service: Service, version: int) -> ServiceSpec:
    kept = {revision.version.index: revision.spec for revision in service.history}
    if version not in kept:
        known = ", ".join(str(index) for index in kept) or "none"
        name = service.spec.annotations.name
        raise NotFoundError(f"Service {name} has no kept version {version}; kept are: {known}.")
    return kept[version]


def previous_spec(service: Service) -> ServiceSpec:
    """The spec from before the update in progress; without one, the previous spec."""
    before = spec_before_update(service) if service.update_status.state in _IN_PROGRESS else None
    if before is not None:
        return before
    if (previous := last_usable_spec(service)) is not None:
        return previous
    name = service.spec.annotations.name
    if not service.history:
        raise RefusedError(f"Service {name} has no earlier version to go back to.")
    raise RefusedError(
        f"Service {name} has no earlier version that worked",
        Remedy(action="Correct the service, or choose a version.", cli="correct it, or choose a version with --to"),
    )
