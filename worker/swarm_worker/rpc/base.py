"""What all RPCs of the Containers service need: the task's container, and the engine."""

import asyncio
import time
from collections.abc import Callable, Iterable, Sequence
from typing import Protocol

from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_paths import NodePaths
from swarm_api.runtime.background_tasks import BackgroundTasks

from swarm_worker.core.events import Container, Event, Phase, Step
from swarm_worker.core.record import TaskRecord
from swarm_worker.engine.calls import containers
from swarm_worker.engine.http import EngineHttp
from swarm_worker.images.service import ImageService
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.rpc.kept_commands import IsRevoked, KeptCommand, never_revoked
from swarm_worker.tasks.executor import TaskExecutor
from swarm_worker.tasks.runtime import NotFoundError, RefusedError
from swarm_worker.transfers.service import Transfers

_REMOVAL_TIMEOUT_S = 10.0
_POLL_INTERVAL_S = 0.05


class Tasks(Protocol):
    """The tasks of this node; implemented by `tasks.agent.Agent`."""

    def record(self, task_id: str) -> TaskRecord | None:
        """What is known of a task; None if it is not on this node, or not any more."""

    def post(self, event: Event) -> None:
        """Let the tasks' core know of something."""

    def before_start(self, task_id: str, prepare: Callable[[], None]) -> None:
        """Have a function called on a thread, when the task's folders have their files and its start is next."""

    def executor_with(self, needs: Iterable[Assignment], post: Callable[[Event], None]) -> TaskExecutor:
        """Return an executor for a container that is not assigned to the node. The caller closes it."""

    @property
    def records(self) -> Sequence[TaskRecord]:
        """What is known of each task of this node at this moment."""


class ContainerRpcs:
    """The base of the classes that answer RPCs, with a method for each, named as in containers.proto.

    A method takes the request, or an asynchronous iterator of requests, and returns or yields messages.  It fails with
    an EngineError, whose text is a sentence for the caller.
    """

    def __init__(
        self,
        engine: EngineHttp,
        tasks: Tasks,
        paths: NodePaths,
        transfers: Transfers,
        images: ImageService,
        log_keeper: LogKeeper | None = None,
        is_revoked: IsRevoked = never_revoked,
    ) -> None:
        self._is_revoked = is_revoked
        self._kept_commands: dict[str, KeptCommand] = {}  # by their ids
        self._log_keeper = log_keeper
        self._images = images
        self._transfers = transfers
        self._paths = paths
        self._engine = engine
        self._tasks = tasks
        self._background = BackgroundTasks()

    async def _wait_for_removals(self) -> None:
        """Wait until the containers that are being removed are gone, before an image or a volume is deleted.

        A task is reported as ended before its container is removed, and until then the container holds both.
        """
        if self._log_keeper:
            self._log_keeper.hurry(_REMOVAL_TIMEOUT_S / 2)
        deadline = time.monotonic() + _REMOVAL_TIMEOUT_S
        while any(one.current_step is Step.REMOVE for one in self._tasks.records) and time.monotonic() < deadline:  # noqa: ASYNC110 - the core has no event for it
            await asyncio.sleep(_POLL_INTERVAL_S)

    async def _remove_ended(self, container_id: str) -> None:
        """Remove a task's container, and keep its log. The engine refuses if it runs."""
        if self._log_keeper:
            await self._log_keeper.keep(container_id)
        await containers.remove(self._engine, container_id)

    async def _pid(self, task_id: str) -> int:
        """The first process of the task's container, which runs."""
        container = self._running(task_id)
        return (await containers.inspect(self._engine, container.id)).pid

    def _running(self, task_id: str) -> Container:
        """The task's container, which runs."""
        container = self._container(task_id)
        if container.phase is not Phase.RUNNING:
            record = self._tasks.record(task_id)
            why = "" if record is None else record.err or record.message
            raise RefusedError(f"The task does not run: {why or 'its container has not started'}.")
        return container

    def _record(self, task_id: str) -> TaskRecord:
        """What is known of the task."""
        record = self._tasks.record(task_id)
        if record is None:
            raise NotFoundError(f"Task {task_id} has ended, and its container was removed.")
        return record

    def _container(self, task_id: str) -> Container:
        """The task's container, whether it runs or has ended."""
        record = self._record(task_id)
        if record.container is None and record.ended:
            raise NotFoundError(f"The task has ended, and has no container: {record.err or record.message}")
        if record.container is None:
            raise RefusedError(
                f"The task has no container yet: {record.err or record.message or 'it was just assigned'}"
            )
        return record.container
