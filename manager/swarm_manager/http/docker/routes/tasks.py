"""Swarm mode's tasks."""

from swarm_api.control_pb2 import (
    GetRequest,
    ListRequest,
    ListTasksRequest,
)
from swarm_api.naming import stable_task_name
from swarm_api.objects_pb2 import Service, Task
from swarm_api.text.enums import label, labels
from swarm_api.types_pb2 import TaskState

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import Response, json_answer, list_answer
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.logged_tasks import LoggedTasks
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import (
    find_service,
    visible_networks,
)
from swarm_manager.http.docker.translate.filters import Filters
from swarm_manager.http.docker.translate.services import is_up_to_date, task_json

routes = Routes()


@routes.get("/tasks", differs="The slots of a job count from 0 as in Docker, and from 1 in `swarm-cli`.")
async def list_tasks(call: Call) -> Response:
    """List the tasks that pass the filters."""
    filters = call.filters("id", "name", "label", "service", "node", "desired-state", "runtime", "_up-to-date")
    if unknown := set(filters.values("desired-state")).difference(labels(TaskState)):
        raise BadRequestError(f"invalid filter: the desired-state {min(unknown)!r}; use running, ready or shutdown")
    named = [await find_service(call, name) for name in set(filters.values("service"))]
    request = ListTasksRequest(service_ids=[service.id for service in named], node_ids=filters.values("node"))
    listed = (await call.ask(CONTROL.ListTasks, request)).tasks
    tasks = [task async for task in call.in_turns(listed) if _passes(task, filters)]
    if filters.flag("_up-to-date"):
        found = named or (await call.ask(CONTROL.ListServices, ListRequest())).services
        services = {service.id: service for service in found}
        tasks = [
            task async for task in call.in_turns(tasks) if is_up_to_date(task, services.get(task.service_id, Service()))
        ]
    networks = await visible_networks(call)
    return await list_answer(call, (task_json(task, networks) for task in tasks))


@routes.get("/tasks/{id}", differs="`ContainerID` is the container's id at this endpoint, not in its node's engine.")
async def inspect_task(call: Call) -> Response:
    """Describe a task."""
    try:
        with not_found_as(f"task {call.path('id')} not found"):
            task = (await call.ask(CONTROL.GetTask, GetRequest(id=call.path("id")))).task
    except DockerError:
        if (gone := call.shared(LoggedTasks).find(call.caller, call.path("id"))) is None:
            raise
        task = gone
    return json_answer(task_json(task, await visible_networks(call)))


def _passes(task: Task, filters: Filters) -> bool:
    return (
        not task.spec.HasField("standalone")
        and filters.begins("id", task.id)
        and filters.begins("name", f"{stable_task_name(task)}.{task.id}")
        and filters.labels(task.service_annotations.labels)
        and filters.equals("desired-state", label(TaskState, task.desired_state))
        and filters.equals("runtime", "container")
    )
