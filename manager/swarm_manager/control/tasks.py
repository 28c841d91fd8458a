"""Tasks, as users see them."""

from collections.abc import Iterable
from typing import Any

from swarm_api.control_pb2 import GetRequest, GetTaskResponse, ListTasksRequest, ListTasksResponse
from swarm_api.kinds import NODE, SERVICE, TASK, Kind
from swarm_api.objects_pb2 import Task

from swarm_manager.control.permitted import select
from swarm_manager.control.resource import ResourceServicer
from swarm_manager.core.orchestrate.readiness.task_notes import with_note
from swarm_manager.core.orchestrate.slots.disconnects import DisconnectWaits
from swarm_manager.core.state.snapshot import View


class TaskRpcs(ResourceServicer):
    """ListTasks, GetTask."""

    async def ListTasks(self, request: ListTasksRequest) -> ListTasksResponse:
        """Tasks by service, node, desired state and filter."""
        view = await self._view(stale=request.stale)
        return ListTasksResponse(tasks=select(view, _candidates(view, request), request.filter), version=view.index)

    async def GetTask(self, request: GetRequest) -> GetTaskResponse:
        """One task by its id, a unique prefix of it, or its name, such as `web.2`."""
        return GetTaskResponse(task=await self._get(TASK, request))


def _candidates(view: View, request: ListTasksRequest) -> Iterable[Task]:
    services = _ids(view, SERVICE, request.service_ids)
    nodes = _ids(view, NODE, request.node_ids)
    if services is not None:
        tasks: Iterable[Task] = (t for service_id in services for t in view.tasks_of_service(service_id).values())
    elif nodes is not None:
        tasks = (t for node_id in nodes for t in view.tasks_on_node(node_id).values())
    else:
        tasks = view.tasks.values()
    waits = DisconnectWaits(view)
    for task in tasks:
        if nodes is not None and task.node_id not in nodes:
            continue
        if not request.desired_states or task.desired_state in request.desired_states:
            yield waits.explained(with_note(view, task))


def _ids(view: View, kind: Kind[Any], names: Iterable[str]) -> set[str] | None:
    asked = list(names)
    # An id that no longer exists still selects its tasks: those of a removed service are being stopped.
    return {found for name in asked for found in (view.ids_matching(kind.number, name) or [name])} if asked else None
