"""Which task people mean: by its id, by its service, or by its service and slot."""

from collections.abc import Iterable, Sequence

from swarm_api.kinds import NODE, SERVICE, TASK
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_failure, is_over, is_wanted, message_of, problem_of
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Remedy, TaskState

from swarm_manager.control.permitted import find, sees
from swarm_manager.core.orchestrate.specs.task_template import outdated_test
from swarm_manager.core.orchestrate.verdicts.earlier_writes import is_undone
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.store.lookup import search, tasks_at


def find_task(view: View, names: Sequence[str], *, only_deployed: bool = False) -> tuple[Task, bool]:
    """The task that the first name that exists stands for, and whether others would do as well.

    A service's task is one that runs, on a node that is not down if possible.  Raises NotFoundError, RefusedError when
    none runs, and BadRequestError for an ambiguous id.  With `only_deployed`, it is none that `is_outdated`.
    """
    visible = sees(view)
    for name in names:
        if tasks := list(filter(visible, _of_service(view, name))):
            return _running(view, name, _of_last_deploy(view, name, tasks) if only_deployed else tasks)
        if (task := search(view, TASK, name, visible)) is not None:
            return task, False
    name = names[-1] if names else ""
    if not name:
        raise BadRequestError("which task? give its id, or the name of its service")
    services = [service for service in view.services.values() if visible(service)]
    if any(name == service.spec.annotations.name for service in services):
        raise RefusedError(f"service {name} has no tasks")
    known = (service.spec.annotations.name for service in services)
    raise NotFoundError(f"there is no task or service {name!r}{did_you_mean(name, known)}")


def find_service(view: View, names: Sequence[str]) -> Service:
    """The first of these services that exists and that the caller may see; else NotFoundError."""
    services = filter(None, (view.referred_to(SERVICE, name) for name in names))
    return next(filter(sees(view), services), None) or find(view, SERVICE, names[-1] if names else "")


def _of_service(view: View, name: str) -> Iterable[Task]:
    """The tasks of the service of this name or id; of one slot or node, when the name ends with it (`web.2`)."""
    if (service := view.referred_to(SERVICE, name)) is not None:
        return view.tasks_of_service(service.id).values()
    return tasks_at(view, name)


def is_outdated(view: View, task: Task) -> bool:
    """Return whether the last deploy of the task's service was to replace its release."""
    service = view.services.get(task.service_id)
    if service is None:
        return False
    deployed = copy_of(service)
    deployed.ClearField("restart_asked_at")  # a restart brings no other release
    return is_undone(view, service) or outdated_test(view, deployed)(task)


def _of_last_deploy(view: View, name: str, tasks: Sequence[Task]) -> Sequence[Task]:
    """Return those whose release was deployed last; RefusedError if only others run."""
    # Any that `_running` may choose, also one whose start has not been reported yet.
    enterable = (TaskState.TASK_STATE_STARTING, TaskState.TASK_STATE_RUNNING)
    started = [task for task in tasks if task.status.state in enterable]
    if not started:
        return tasks
    if current := [task for task in started if not is_outdated(view, task)]:
        return current
    service = view.services[started[0].service_id]
    why = service.update_status.message if is_undone(view, service) else progress(view, service.id).reason
    why = why.rstrip(".") or service.update_status.message or "it has just begun"
    raise RefusedError(
        f"Service {name} runs only a release that the last deploy was to replace ({why})",
        Remedy(
            action="Run the command in a task of its own, or enter the earlier release on purpose.",
            cli=f"'run' uses the new release, and 'swarm-cli exec {started[0].id} COMMAND' enters the earlier one",
        ),
    )


def _running(view: View, name: str, tasks: Sequence[Task]) -> tuple[Task, bool]:
    running = [task for task in tasks if task.status.state == TaskState.TASK_STATE_RUNNING]
    # A task is starting until its health check passes, and that is when people want to look into it.
    running = running or [task for task in tasks if task.status.state == TaskState.TASK_STATE_STARTING]
    if not running:
        latest = max(tasks, key=lambda task: task.meta.version.index)
        why = latest.status.err or message_of(latest.status) or "it was just created"
        ended = max(filter(is_over, tasks), key=lambda task: task.meta.version.index, default=None)
        if ended is not None and not is_over(latest) and is_failure(ended.status):
            why += f"; last failure: {problem_of(ended.status)}"
        raise RefusedError(f"no task of {name} runs; {task_name(latest, view.name_of_node(latest.node_id))}: {why}")
    running.sort(
        key=lambda task: (
            view.node_is_gone(task.node_id),
            not is_wanted(task),
            task.status.unready or task.status.unhealthy,
            task.slot,
            task.node_id,
        )
    )
    return running[0], len(running) > 1


def tasks_of(view: View, name: str) -> list[Task]:
    """All tasks of a service, of one of its slots or of a node, or the task with this id; none if there is none."""
    if tasks := list(_of_service(view, name)):
        return tasks
    if node_ids := view.ids_matching(NODE.number, name):
        return [task for node_id in node_ids for task in view.tasks_on_node(node_id).values()]
    return [view.tasks[task_id] for task_id in view.ids_matching(TASK.number, name)]
