"""Asks nodes which files a stop or restart discards with the containers (`core/data/own_files.py`)."""

import asyncio
from collections.abc import Sequence
from contextlib import aclosing, suppress

from swarm_api.containers_pb2 import FileChanges, ListFileChangesRequest, PathStat, StatPathRequest
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.modes import is_job
from swarm_api.states import is_standalone, is_wanted

from swarm_manager.core.data.own_files import possible_data
from swarm_manager.core.state.objects import has_started
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, parsed, serialized
from swarm_manager.relay.entry import require_entry
from swarm_manager.relay.image_sources import NODE_ERRORS

_TIMEOUT_S = 3.0  # a warning must not hold up the command
_MAX_TASKS = 3  # of one service, whose replicas mostly write the same
_MAX_PATHS = 20  # of one task, among which a file is looked for
_MAX_CHANGES = 50_000
_MAX_PATH_LENGTH = 200


async def own_file_warnings(nodes: NodeCalls, view: View, services: Sequence[Service]) -> list[str]:
    """Return a sentence for each service of which a container has such a file."""
    lasting = (service for service in services if not is_job(service.spec) and not is_standalone(service))
    warnings = await asyncio.gather(*(_warning(nodes, view, service) for service in lasting))
    return list(filter(None, warnings))


async def _warning(nodes: NodeCalls, view: View, service: Service) -> str:
    tasks = sorted(view.tasks_of_service(service.id).values(), key=lambda task: (task.slot, task.node_id))
    running = [task for task in tasks if is_wanted(task) and has_started(task) and not view.node_is_gone(task.node_id)]
    paths = await asyncio.gather(*(_own_file(nodes, view, task) for task in running[:_MAX_TASKS]))
    if not (path := next(filter(None, paths), "")):
        return ""
    return (
        f"Service {name_of(service)} has written files outside its volumes, such as {path[:_MAX_PATH_LENGTH]!r}. "
        "They are lost with its container; to keep such files, mount a volume at their folder."
    )


async def _own_file(nodes: NodeCalls, view: View, task: Task) -> str:
    """Name a file with content; none if the node does not tell, or the caller may not look into the container."""
    with suppress(*NODE_ERRORS):
        require_entry(view, task)
        async with asyncio.timeout(_TIMEOUT_S):
            for path in possible_data(task.spec.container, await _changes(nodes, task))[:_MAX_PATHS]:
                request = StatPathRequest(task_id=task.id, path=path)
                found = await ask_node(nodes, task.node_id, "StatPath", request, PathStat)
                if found.is_file and found.size_bytes:
                    return path
    return ""


async def _changes(nodes: NodeCalls, task: Task) -> list[FileChanges.Change]:
    changes: list[FileChanges.Change] = []
    call = nodes.call(task.node_id, "ListFileChanges", serialized(ListFileChangesRequest(task_id=task.id)))
    async with aclosing(parsed(call, FileChanges)) as answers:
        async for answer in answers:
            changes.extend(answer.changes)
            if len(changes) >= _MAX_CHANGES:
                break
    return changes
