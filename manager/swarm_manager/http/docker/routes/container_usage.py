"""What runs in containers, and what it uses: `docker top` and `stats`."""

import json
from collections.abc import AsyncGenerator

from swarm_api.containers_pb2 import ListProcessesRequest, ReadEngineStatsRequest

from swarm_manager.http.docker.answers import Response, json_answer, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import named_container
from swarm_manager.http.docker.processes import require_running
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS

routes = Routes()


@routes.get("/containers/{id}/top")
async def list_processes(call: Call) -> Response:
    """List a container's processes."""
    container = await named_container(call)
    require_running(container)
    request = ListProcessesRequest(task_id=container.task.id, ps_options=call.text("ps_args"))
    found = await call.ask(CONTAINERS.ListProcesses, request)
    return json_answer({"Titles": list(found.titles), "Processes": [list(row.values) for row in found.processes]})


@routes.get("/containers/{id}/stats")
async def read_stats(call: Call) -> Response:
    """Send the counters of the node's engine, under the container's id and name in the cluster."""
    container = await named_container(call)
    request = ReadEngineStatsRequest(
        task_id=container.task.id, follow=call.flag("stream", default=True), one_shot=call.flag("one-shot")
    )

    async def lines() -> AsyncGenerator[bytes]:
        async with call.stream(CONTAINERS.ReadEngineStats, request) as readings:
            async for reading in readings:
                yield json_line(json.loads(reading.json) | {"id": container.id, "name": f"/{container.name}"})

    return await stream_answer(call, lines())
