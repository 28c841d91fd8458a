"""Which containers are never made again, because only they have the files that were copied into them.

Such a file may be a password, and a new container from the image would run without it.  So the container keeps its
task for life.  Where another one would be replaced, it stops, and starts again when its node can have it
(`standalone`).  If that can never be, it stays dead until its user creates it again.
"""

from swarm_api.objects_pb2 import Task
from swarm_api.states import has_ended, is_at_rest, is_standalone, is_wanted, was_given_files

from swarm_manager.core.data.volumes import must_release_volume
from swarm_manager.core.orchestrate.specs.sidecars import sidecars_of
from swarm_manager.core.state.objects import is_live
from swarm_manager.core.state.snapshot import View

RECREATE = "create it again, as 'docker compose up --force-recreate' does"


def is_irreplaceable(view: View, task: Task) -> bool:
    """Say whether the task's container was given files, or has the network of one that was."""
    if not is_standalone(task):
        return False
    if was_given_files(task.status.container.run):
        return True
    service = view.services.get(task.service_id)
    if service is None or not (is_live(task) and is_wanted(task)):
        return False
    others = (other for key in sidecars_of(view, service) for other in view.tasks_of_service(key).values())
    sidecars = (other for other in others if other.shares_network_of == task.id and is_live(other))
    return any(was_given_files(sidecar.status.container.run) for sidecar in sidecars)


def has_released_data(view: View, task: Task) -> bool:
    """Say whether such a container has stopped for work on its data, which other tasks show by their end."""
    if not (is_at_rest(task) and has_ended(task.status.container.run, task.run.number)):
        return False
    return (
        is_wanted(task) and is_irreplaceable(view, task) and must_release_volume(view, task, view.nodes[task.node_id])
    )


def is_lost_for_good(task: Task) -> bool:
    """Say whether the container that had the given files is gone, so that nothing can be started."""
    return was_given_files(task.status.container.run) and not (is_live(task) and is_wanted(task))
