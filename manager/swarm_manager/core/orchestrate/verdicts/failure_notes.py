"""What a user has to know after a failed deploy besides its cause: what serves now, and what limits the ways on."""

from collections.abc import Callable, Iterable, Iterator

from swarm_api.kinds import SERVICE, STACK, STACK_FOLLOW, name_of
from swarm_api.objects_pb2 import Service, Task, UpdateStatus
from swarm_api.spec.modes import is_job
from swarm_api.spec.service_tasks import lingering_ports
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_FAILED

from swarm_manager.core.orchestrate.readiness.awaited_ports import open_ports
from swarm_manager.core.orchestrate.slots.reconciler import created_ns, slot_key
from swarm_manager.core.orchestrate.slots.slot_release import has_run_on_data
from swarm_manager.core.orchestrate.specs.roles import acts_as_one_shot
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.updates.failed_answers import is_failed_by_answers
from swarm_manager.core.orchestrate.updates.late_images import awaits_image
from swarm_manager.core.orchestrate.updates.skipped_one_shots import not_run_again
from swarm_manager.core.orchestrate.updates.update_failures import data_at_stake
from swarm_manager.core.orchestrate.verdicts.stack_outcome import is_open, last_that_worked, way_back
from swarm_manager.core.orchestrate.verdicts.task_history import tasks_since_update
from swarm_manager.core.releases import release_of, releases_of_tasks, specs_until
from swarm_manager.core.routes.declared import is_routed
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import awaits_proof, has_started, port_text, stack_of
from swarm_manager.core.state.retiring import retiring_after
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.update_states import ROLLING_BACK, only_restarts


def failure_notes(view: View, service: Service) -> Iterator[str]:
    """Yield sentences about a service whose update has failed."""
    if is_skipped(service):
        yield f"{not_run_again(name_of(service))}."
        return
    wanted = list(filter(is_wanted, view.tasks_of_service(service.id).values()))
    is_finished = bool(wanted) and all(task.status.state == TASK_STATE_COMPLETE for task in wanted)
    if is_job(service.spec) or (is_finished and all(map(outdated_test(view, service), wanted))):
        return
    if not acts_as_one_shot(view, service):
        yield _what_serves(view, service)
    if awaits_image(view, service):
        yield "The update goes on by itself when the image arrives."
    elif service.update_status.stays_paused:
        yield "A user has paused the update, so it goes on only when it is resumed."
    if commit := _last_good_commit(view, service):
        yield f"The last commit that worked is {commit}."
    if has_failed_on_data(view, service):
        yield (
            "The earlier version is not started again on those data: correct the new one, or roll back if the earlier "
            "one can still read them, or else after restoring a backup."
        )
    yield from overdue_notes(tasks_since_update(view, service))
    if is_failed_by_answers(service):
        yield "If it is meant to answer so, set deploy.update_config.monitor (--update-monitor) to 0s."


def _last_good_commit(view: View, service: Service) -> str:
    """Return the hash of the last commit that worked, if the service's stack follows a repository."""
    stack = view.named(STACK, stack_of(service))
    if stack is None or view.named(STACK_FOLLOW, name_of(stack)) is None:
        return ""
    worked = last_that_worked(stack.history)
    return worked.commit.partition(" ")[0] if worked else ""


def has_failed_on_data(view: View, service: Service) -> bool:
    """Say whether a slot of the failed update keeps the new release, because that may have converted local data."""
    return _failed_on_data(view, service) is not None


def outage_of(view: View, service: Service) -> str:
    """Return the first words of an error if nothing serves and the earlier release does not return; else nothing."""
    task = _failed_on_data(view, service)
    is_down = not any(map(view.is_ready, view.tasks_of_service(service.id).values()))
    if task is None or not is_down or service.update_status.state != UpdateStatus.STATE_PAUSED:
        return ""
    name = name_of(service)
    is_site = is_routed(view, service)
    back = way_back(view, service)
    command = f"stack rollback {back.target}" if back and back.rpc == "RollbackStack" else f"service rollback {name}"
    return (
        f"{'The site' if is_site else f'The service {name}'} is down. Run 'swarm-cli {command}' if the earlier version "
        f"can still read {data_at_stake(view, task)}."
    )


def _failed_on_data(view: View, service: Service) -> Task | None:
    if not service.update_status.failed or only_restarts(service):
        return None
    is_outdated = outdated_test(view, service)
    wanted = filter(is_wanted, view.tasks_of_service(service.id).values())
    may_work = not is_failed_by_answers(service)
    settled = {slot_key(task) for task in wanted if is_outdated(task) or (may_work and view.is_ready(task))}
    on_data = filter(has_run_on_data, tasks_since_update(view, service))
    return min((task for task in on_data if slot_key(task) not in settled), key=created_ns, default=None)


def migration_notes(view: View, service: Service) -> Iterator[str]:
    """Yield advice for a script that migrates after `up -d`, if the program of a new release has run and failed."""
    if not service.history or acts_as_one_shot(view, service):
        return
    new = (task for task in view.tasks_of_service(service.id).values() if not task.falls_back)
    if any(task.status.state == TASK_STATE_FAILED and not task.status.start_failed for task in new):
        short = name_of(service).removeprefix(f"{stack_of(service)}_")
        yield f"If it needs a migration, run that before 'up': 'swarm-cli run {short} COMMAND'."


def overdue_notes(tasks: Iterable[Task]) -> Iterator[str]:
    """Yield a sentence that names the setting, if one of the tasks has not listened in time."""
    if any(task.proof.HasField("overdue_at") for task in tasks):
        yield (
            "If it needs more time, raise deploy.update_config.x-listen-timeout (--update-listen-timeout); "
            "if it is not meant to listen there, set that to 0."
        )


def held_up_notes(view: View, failed: Service, is_visible: Callable[[Service], bool]) -> Iterator[str]:
    """Yield a sentence that names the services which keep their earlier release, as after a failed migration."""
    dependents = (view.services[key] for key in view.dependents.get(name_of(failed), ()))
    stalled = (service for service in dependents if service.rollout.stalled and is_visible(service))
    serving = (service for service in stalled if any(map(view.is_ready, view.tasks_of_service(service.id).values())))
    if names := sorted(map(name_of, serving)):
        yield f"Now serving: the earlier version of {', '.join(names)}."


def pruned_notes(view: View, failed: Service, is_visible: Callable[[Service], bool]) -> Iterator[str]:
    """Yield a sentence for each service or port that the failed deploy has removed, and that still works."""
    for service in filter(is_visible, retiring_after(view, failed.id)):
        if service.retiring.pruned and any(map(view.is_ready, view.tasks_of_service(service.id).values())):
            yield f"{name_of(service)} still runs, and is removed when a deploy succeeds."
        elif ports := ", ".join(str(port.published_port) for port in lingering_ports(service)):
            yield f"{name_of(service)} still publishes {ports}, until a deploy succeeds{_way_to_close(service)}."


def _way_to_close(service: Service) -> str:
    """Advise the flag, unless it would also close a port that is to stay: it goes by the container's port."""
    staying = {port_text(port, target=True) for port in service.spec.endpoint.ports}
    leaving = sorted({port_text(port, target=True) for port in lingering_ports(service)})
    flags = " ".join(f"--publish-rm {target}" for target in leaving)
    return f" or '{flags}' closes that" if staying.isdisjoint(leaving) else ""


def _what_serves(view: View, service: Service) -> str:
    """Say how many tasks of which version work."""
    ready = list(filter(view.is_ready, view.tasks_of_service(service.id).values()))
    if not ready:
        tasks = view.tasks_of_service(service.id).values()
        unproven = (task for task in tasks if is_wanted(task) and view.is_known_to_run(task) and awaits_proof(task))
        if count := sum(bool(open_ports(task.status.container.sockets)) for task in unproven):
            return f"Running without all of the earlier ports: {_tasks(count)}."
        return "No task serves now."
    if service.HasField("restart_asked_at"):
        return f"Now serving: {_tasks(len(ready))}."
    outdated = sum(map(outdated_test(view, service), ready))
    earlier = len(ready) - outdated if service.update_status.state in ROLLING_BACK else outdated
    counts = {"earlier": earlier, "new": len(ready) - earlier}
    parts = (f"{_tasks(count)} of the {age} version" for age, count in counts.items() if count)
    # The earlier version has never been tried with those, which may have another password or protocol.
    verb = "Still running" if earlier and _changed_with(view, service) else "Now serving"
    return f"{verb}: {' and '.join(parts)}."


def changed_notes(view: View, failed: Service, is_visible: Callable[[Service], bool]) -> Iterator[str]:
    """Yield a sentence that names the services that the failed deploy did change."""
    if names := sorted(map(name_of, filter(is_visible, _changed_with(view, failed)))):
        advice = "; roll the stack back if the others need the old one" if way_back(view, failed) else ""
        yield f"The deploy did change {', '.join(names)}{advice}."


def _changed_with(view: View, failed: Service) -> list[Service]:
    """Return the other services of the stack that run a release which came after the last revision that worked."""
    stack = view.named(STACK, stack_of(failed))
    if stack is None or not is_open(stack) or (worked := last_that_worked(stack.history[1:])) is None:
        return []
    others = (other for other in members_of(view, SERVICE, name_of(stack)) if other.id != failed.id)
    return [other for other in others if _runs_other_release(view, other, worked.version)]


def _runs_other_release(view: View, service: Service, version: int) -> bool:
    earlier = specs_until(service, version)
    tasks = view.tasks_of_service(service.id).values()
    started = (task for task in tasks if has_started(task) and not view.node_is_gone(task.node_id))
    return bool(earlier) and bool(releases_of_tasks(started) - {release_of(earlier[-1])})


def _tasks(count: int) -> str:
    return "1 task" if count == 1 else f"{count} tasks"
