"""The containers that have logs, and reads of them that end."""

import asyncio
import json
from collections.abc import AsyncGenerator, Sequence
from typing import NamedTuple

from swarm_api.containers_pb2 import LogRead

from swarm_worker.core.events import Phase
from swarm_worker.core.runs import EndedRun
from swarm_worker.engine import log_settings, parse
from swarm_worker.engine.calls import containers
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.log_frames import UNREADABLE, framed
from swarm_worker.tasks.runtime import NotFoundError, RefusedError

#: Once a program such as logrotate has truncated a log's file, Docker sends too short a tail, or never answers.
TAIL_PATIENCE_S = 5.0
_BEING_REMOVED = "marked for removal"
_STOPPED = ("exited", "removing", "dead")


class Started(NamedTuple):
    """A container that runs or has run."""

    id: str
    task_id: str
    labels: dict[str, str]
    is_running: bool


async def started_containers(engine: EngineHttp, label: str) -> list[Started]:
    """List those with a label, given as KEY=VALUE."""
    listed = await engine.get("/containers/json", all="1", filters=json.dumps({"label": [label]}))
    return [
        Started(found["Id"], parse.listed_task(found), found["Labels"], is_running=found["State"] not in _STOPPED)
        for found in listed
        if found["State"] != "created"
    ]


async def has_exited(engine: EngineHttp, container: Started, runs: Sequence[EndedRun]) -> bool:
    """Say whether a container that was taken over has run for its task, and has stopped again."""
    found = parse.container(await engine.get(f"/containers/{container.id}/json"), runs)
    return found.task_id == container.task_id and found.phase is Phase.EXITED


async def frames(
    engine: EngineHttp, container_id: str, read: LogRead, *, has_terminal: bool
) -> AsyncGenerator[bytes, None]:
    """Yield a log in frames; nothing if its driver keeps no lines."""
    try:
        async with containers.log(engine, container_id, read) as log:
            chunks = framed(log) if has_terminal else log
            async for chunk in chunks:
                yield chunk
    except RefusedError as error:
        if _BEING_REMOVED in str(error):
            raise NotFoundError(str(error)) from error
        if UNREADABLE not in str(error):
            raise


async def uses_all_files(engine: EngineHttp, container_id: str) -> bool:
    """See `log_settings.uses_all_files`."""
    return await asyncio.to_thread(log_settings.uses_all_files, await engine.get(f"/containers/{container_id}/json"))
