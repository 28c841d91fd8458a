"""Makes one incident of a release that fails: its tasks, its update, the rest of its deploy, and what it blocks."""

from collections.abc import Iterator, Sequence

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import UpdateStatus
from swarm_api.overview_pb2 import Problem

from swarm_manager.core.orchestrate.dependencies.missing_images import services_awaiting_image
from swarm_manager.core.orchestrate.dependencies.update_blockers import blocking_service
from swarm_manager.core.orchestrate.verdicts.stack_outcome import way_back
from swarm_manager.core.overview.problem_kinds import OF_CHECKS, OF_CRASHES, OF_TASKS, OF_UPDATES
from swarm_manager.core.overview.problems import blame
from swarm_manager.core.overview.visitors import MAX_SERVICES, write_down_names
from swarm_manager.core.state.objects import has_started
from swarm_manager.core.state.snapshot import View

_OF_BAD_TASKS = OF_CRASHES | OF_CHECKS
_OF_BLOCKED_WORK = ("replicas_missing", "route_down", "update_paused")


def blame_releases(view: View, problems: Sequence[Problem]) -> None:
    """Give causes to the problems that have none yet."""
    existing = (problem for problem in problems if problem.service_id in view.services)
    of_services = [problem for problem in existing if not is_pause_by_user(view, problem)]
    _blame_updates(of_services)
    _blame_blockers(view, of_services)
    _blame_deploys(view, of_services)


def is_pause_by_user(view: View, problem: Problem) -> bool:
    """Say whether the problem is an update that was paused although nothing had failed."""
    service = view.services.get(problem.service_id)
    if service is None or problem.kind != "update_paused" or problem.log_task_id:
        return False
    return service.update_status.state == UpdateStatus.STATE_PAUSED and not service.update_status.failed


def _blame_updates(problems: Sequence[Problem]) -> None:
    """Let a failed update speak for its tasks. It lasts while they come and go, and it knows the ways on."""
    paused = {problem.service_id: problem for problem in problems if problem.kind == "update_paused"}
    for problem in problems:
        update = paused.get(problem.service_id)
        if update is None or problem.kind not in _OF_BAD_TASKS | {"route_down"}:
            continue
        if problem.cause_id and problem.kind in _OF_BAD_TASKS:
            update.cause_id = update.cause_id or problem.cause_id  # such as a database that is down
        blame(update, problem)


def _blame_blockers(view: View, problems: Sequence[Problem]) -> None:
    """Name the services that a failed one blocks, and put what they lack under its problem."""
    failures = {problem.service_id: problem for problem in reversed(problems) if problem.kind in OF_TASKS | OF_UPDATES}
    blockers: dict[str, Problem] = {}
    for service_id, failure in failures.items():
        blocked = sorted(_blocked_by(view, service_id))
        failure.blocked_services[:] = sorted(name_of(view.services[key]) for key in blocked)[:MAX_SERVICES]
        unstarted = {key for key in blocked if _has_not_started(view, key)}
        if unstarted and not failure.down_services:
            write_down_names(view, failure, unstarted, set())
        blockers.update(dict.fromkeys(blocked, failure))
    for problem in problems:
        if problem.kind not in _OF_BLOCKED_WORK or problem.service_id not in blockers:
            continue
        if problem.kind == "update_paused" or _has_not_started(view, problem.service_id):
            blame(blockers[problem.service_id], problem)  # an earlier release does not wait, so it has other reasons


def _has_not_started(view: View, service_id: str) -> bool:
    has_earlier_release = bool(view.services[service_id].rollout.held)
    return not (has_earlier_release or any(map(has_started, view.tasks_of_service(service_id).values())))


def _blocked_by(view: View, failed_id: str) -> Iterator[str]:
    """Yield the ids of the services that wait for this one, also by way of others."""
    seen = {failed_id}
    unvisited = [failed_id]
    while unvisited:
        awaited = view.services[unvisited.pop()]
        waiting = {*view.dependents.get(name_of(awaited), ()), *services_awaiting_image(view, awaited.id)} - seen
        seen |= waiting
        for service_id in waiting:
            blocker = blocking_service(view, view.services[service_id])
            if blocker is not None and blocker.id == failed_id:
                unvisited.append(service_id)
                yield service_id


def _blame_deploys(view: View, problems: Sequence[Problem]) -> None:
    """Join the failures that one rollback ends, and those of one image that no node gets."""
    firsts: dict[tuple[str, ...], Problem] = {}
    failures = (problem for problem in problems if problem.kind in _OF_BAD_TASKS | OF_UPDATES and not problem.cause_id)
    # The first one stays the same while the tasks of the others come and go.
    for problem in sorted(failures, key=lambda problem: (problem.kind not in OF_UPDATES, problem.title)):
        service = view.services[problem.service_id]
        key: tuple[str, ...] = (problem.id,)
        if back := way_back(view, service):
            key = (back.rpc, back.target)
        elif problem.kind in OF_CRASHES and not problem.log_task_id:
            key = ("rejected", service.spec.task.container.image, problem.reason)
        blame(firsts.setdefault(key, problem), problem)
