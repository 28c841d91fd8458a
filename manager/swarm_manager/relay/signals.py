"""A signal, a pause or its end for all tasks of services."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from dataclasses import dataclass

from swarm_api.containers_pb2 import PauseTaskRequest, SignaledTask, SignalServicesRequest, SignalTaskRequest
from swarm_api.kinds import SERVICE
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Task
from swarm_api.spec.service_tasks import reachable_tasks

from swarm_manager.control.permitted import find, require
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.state.objects import is_live
from swarm_manager.dispatcher.tunnels import NodeCalls, answer_of
from swarm_manager.errors import BadRequestError, ManagerError
from swarm_manager.relay.use_audit import UseAudit
from swarm_manager.store.interface import Store

_AT_ONCE = 32
_ANSWER_TIMEOUT_S = 10.0
_REPORT_TIMEOUT_S = 3.0


@dataclass(frozen=True, slots=True)
class SignalCall:
    """One call of SignalServices."""

    store: Store
    nodes: NodeCalls
    audit: UseAudit
    request: SignalServicesRequest

    async def answers(self) -> AsyncIterator[SignaledTask]:
        """Yield the result for each task. No task is touched unless the caller may touch all."""
        request, view = self.request, await self.store.catch_up()
        if not request.services or request.WhichOneof("action") is None:
            raise BadRequestError("Name at least one service, and set either signal or paused.")
        tasks: dict[str, Task] = {}
        for name in set(request.services):
            service = find(view, SERVICE, name)
            require(view, ["exec"], "task", permission_name(service))
            tasks.update(view.tasks_of_service(service.id))
        chosen = reachable_tasks(tasks.values(), view.nodes, with_starting=request.HasField("signal"))
        for first in range(0, len(chosen), _AT_ONCE):
            for result in await asyncio.gather(*map(self._result, chosen[first : first + _AT_ONCE])):
                yield result

    async def _result(self, task: Task) -> SignaledTask:
        node = self.store.snapshot.name_of_node(task.node_id)
        result = SignaledTask(id=task.id, name=task_name(task, node))
        try:
            async with asyncio.timeout(_ANSWER_TIMEOUT_S), self.audit.recorded(task, verb="exec"):
                await self._ask_node(task)
        except TimeoutError:
            result.error = f"Node {node} does not answer, so the outcome is unknown."
        except ManagerError as error:
            result.error = str(error)
        return result

    async def _ask_node(self, task: Task) -> None:
        request = self.request
        if request.HasField("signal"):
            await answer_of(
                self.nodes, task.node_id, "SignalTask", SignalTaskRequest(task_id=task.id, signal=request.signal)
            )
            return
        await answer_of(self.nodes, task.node_id, "PauseTask", PauseTaskRequest(task_id=task.id, paused=request.paused))
        # The caller's next command must not be told that a paused task runs.
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_REPORT_TIMEOUT_S), self.store.subscribe(task.id) as changes:
                while not self._is_reported(task.id):
                    await changes.wait()

    def _is_reported(self, task_id: str) -> bool:
        task = self.store.snapshot.tasks.get(task_id)
        return task is None or not is_live(task) or task.status.container.paused == self.request.paused
