"""Where the first copy of a volume is made that several services mount (`data/sharing.py`)."""

from collections.abc import Callable

from swarm_api.objects_pb2 import Task
from swarm_api.spec.constraints import parse_constraints

from swarm_manager.core.data.sharing import new_volumes, users_of
from swarm_manager.core.schedule.filters import meets
from swarm_manager.core.schedule.nodes import NodeInfo
from swarm_manager.core.state.snapshot import View


def suits_other_users(view: View, task: Task) -> list[Callable[[NodeInfo], bool]]:
    """Return a soft rule for each constraint of the other services that will have to follow the task's new volumes."""
    users = (service for volume in new_volumes(view, task.spec) for service in users_of(view, volume))
    others = (service.spec.task.placement for service in users if service.id != task.service_id)
    texts = sorted({text for placement in others for text in placement.constraints})
    hard = (constraint for constraint in parse_constraints(texts, skip_unreadable=True) if not constraint.soft)
    return list(map(meets, hard))
