"""Warns when a deploy or a drain stops a one-shot, such as a migration, in the middle of its work."""

from collections.abc import Iterable, Iterator

from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_wanted

from swarm_manager.core.orchestrate.dependencies.graph import runs_once
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing
from swarm_manager.core.state.objects import has_started
from swarm_manager.core.state.snapshot import View


def cut_short(view: View, tasks: Iterable[Task]) -> Iterator[str]:
    """Yield a sentence for each one-shot that runs in one of these tasks, which are about to be stopped."""
    running = {task.service_id for task in tasks if is_wanted(task) and has_started(task)}
    for service in filter(None, map(view.services.get, sorted(running))):
        if runs_once(view, service):
            yield f"{name_of(service)} has not finished, and is stopped in the middle of its work."


def ends_its_tasks(old: Service, new: Service) -> bool:
    """Return whether a change of a service replaces the tasks that it has. A schedule lets them finish."""
    if is_job(new.spec):
        return new.job_iteration != old.job_iteration and not new.spec.HasField("schedule")
    return is_replacing(old.spec, new.spec) or new.restart_asked_at != old.restart_asked_at
