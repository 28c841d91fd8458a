"""Keeps a client attached to the output of a container whose node is away, until it runs there or elsewhere."""

import asyncio
import time
from contextlib import aclosing, suppress

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.log_merge import LogOptions
from swarm_api.containers_pb2 import LogSelection
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.states import is_at_rest
from swarm_api.types_pb2 import RestartPolicy

from swarm_manager.errors import ManagerError
from swarm_manager.http.docker.answers import STDERR, STDOUT
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import find_container
from swarm_manager.http.docker.errors import DockerError
from swarm_manager.http.docker.hijack import RawStream
from swarm_manager.http.docker.logs import NodeSilentError, read_logs
from swarm_manager.http.docker.processes import OutputForm
from swarm_manager.rpc.status import StatusError

_POLL_S = 1.0


async def resume_output(call: Call, stream: RawStream, form: OutputForm, attached: ClusterContainer) -> None:
    """Send what the container logs from now on, once it runs again. End if it is not going to.

    `attached` is the container as it was when the client came.
    """
    with suppress(DockerError, StatusError):  # it was removed, or the cluster has no leader
        while True:
            since = Timestamp()
            since.FromNanoseconds(time.time_ns())
            if not (task_id := await _next_task(call, attached)):
                return
            try:
                await send_log(call, stream, form, task_id, follow_since=since)
            except (ManagerError, StatusError) as error:
                await stream.write(form.notice(str(error)))
                now = await find_container(call, attached.id)
                if not isinstance(error, NodeSilentError) or is_at_rest(now.service):
                    return
            else:
                return


async def send_log(
    call: Call, stream: RawStream, form: OutputForm, task_id: str, follow_since: Timestamp | None = None
) -> None:
    """Send a task's log as its output: all that there is, or what it writes from a moment on."""
    options = LogOptions(
        follow=follow_since is not None, since=follow_since, stdout=form.stdout, stderr=form.stderr, verbatim=True
    )
    async with aclosing(read_logs(call, LogSelection(tasks=[task_id]), options)) as batches:
        async for lines in batches:
            parts = (form.marked(STDERR if line.is_stderr else STDOUT, line.text) for line in lines)
            await stream.write(b"".join(parts))


async def _next_task(call: Call, attached: ClusterContainer) -> str:
    """Wait for the run that the client came for, and return the id of its task; empty if there will be none."""
    awaited = attached.service.run.number
    if is_at_rest(attached.service) or attached.state == ClusterContainer.STATE_DEAD:
        awaited += 1  # clients attach before they start
    while True:
        await asyncio.sleep(_POLL_S)
        now = await find_container(call, attached.id)
        if now.service.run.number < awaited and now.service.run == attached.service.run:
            continue
        has_begun = now.task.status.container.run.number >= awaited
        if has_begun and now.state != ClusterContainer.STATE_DEAD:
            return now.task.id
        restarts = now.service.spec.task.restart.condition != RestartPolicy.CONDITION_NONE
        if is_at_rest(now.service) or (has_begun and not restarts):
            return ""
