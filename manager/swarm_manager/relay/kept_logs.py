"""Finds the logs that nodes keep of tasks that the cluster has forgotten.

Nothing of them is in the replicated state, so the first reader has all nodes asked.  Each node also says of which
services and stacks it has logs.  Only a task on that node can add another, and this manager sees all tasks.  So later
readers wait only for the nodes that matter to them.
"""

import asyncio
import contextlib
import time
from dataclasses import dataclass, field

from google.protobuf.message import DecodeError
from swarm_api.kinds import TASK
from swarm_api.naming import STACK_LABEL
from swarm_api.node_kept_logs_pb2 import KeptLogsPart, ListKeptLogsRequest
from swarm_api.objects_pb2 import Node, Task
from swarm_api.types_pb2 import NodeState

from swarm_manager.core.cluster.log_history import NodeLog
from swarm_manager.dispatcher.tunnels import OPEN_TIMEOUT_S, NodeCalls, serialized
from swarm_manager.errors import ManagerError, TooOldError
from swarm_manager.store.interface import Store

_PATIENCE_S = 2.0  # with silent nodes, after the last answer of another, when there are logs to show
_AT_ONCE = 64  # nodes that are asked for one reader
_TRUSTED_S = 600.0  # a node that returns may yet find containers of forgotten tasks
_MAX_OWNERS = 5000  # that are remembered of one node: each standalone container has a name of its own
_MAX_ANSWER_BYTES = 4 * 2**20  # of one node; several times what its bounds allow


@dataclass(slots=True)
class Found:
    """The logs that nodes have listed, and the nodes that may have more."""

    logs: list[NodeLog] = field(default_factory=list)
    unasked: list[Node] = field(default_factory=list)


@dataclass(slots=True)
class _Owners:
    """The services and stacks of which one node may have logs."""

    names: set[str] = field(default_factory=set)
    listed_at: float | None = None  # None: the node has not answered yet


class KeptLogFinder:
    """Asks nodes for their logs. While `follow` runs, it remembers which nodes need not be asked."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._owners: dict[str, _Owners] = {}  # by node
        self._is_following = False

    async def follow(self) -> None:
        """Note the nodes on which services get tasks, until cancelled."""
        self._is_following = True
        while True:
            self._owners.clear()
            with contextlib.suppress(TooOldError):
                async for batches in self._store.follow(self._store.snapshot.index, about=[TASK]):
                    for batch in batches:
                        for event in batch.events:
                            self._notice(event.new or event.old)

    async def find(self, request: ListKeptLogsRequest, *, has_other_logs: bool) -> Found:
        """Return the wanted logs. A reader who has something to read does not wait long for silent nodes."""
        members = self._store.snapshot.nodes
        self._owners = {node_id: owners for node_id, owners in self._owners.items() if node_id in members}
        nodes = [node for node in members.values() if self._may_have(node, request)]
        answers: dict[str, list[NodeLog]] = {}
        turn = asyncio.Semaphore(_AT_ONCE)

        def deadline() -> float:
            has_logs = has_other_logs or any(answers.values())
            return asyncio.get_running_loop().time() + (_PATIENCE_S if has_logs else OPEN_TIMEOUT_S)

        async def ask(node_id: str) -> None:
            async with turn:
                with contextlib.suppress(ManagerError, DecodeError):
                    answers[node_id] = await self._list(node_id, request)
            if not patience.expired():
                patience.reschedule(deadline())

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout_at(deadline()) as patience, asyncio.TaskGroup() as group:
                for node in nodes:
                    if not _is_down(node):
                        group.create_task(ask(node.id))
        logs = [log for listed in answers.values() for log in listed]
        return Found(logs, unasked=[node for node in nodes if node.id not in answers])

    def _notice(self, changed: object) -> None:
        if not isinstance(changed, Task) or (owners := self._owners.get(changed.node_id)) is None:
            return
        service = changed.service_annotations
        owners.names.update((service.name, service.labels.get(STACK_LABEL, "")))
        if len(owners.names) > _MAX_OWNERS:
            del self._owners[changed.node_id]

    def _may_have(self, node: Node, request: ListKeptLogsRequest) -> bool:
        if node.status.left:
            return False
        owners = self._owners.get(node.id)
        if request.task_prefixes or owners is None or owners.listed_at is None:
            return True
        is_outdated = time.monotonic() > owners.listed_at + _TRUSTED_S and not _is_down(node)
        return is_outdated or not owners.names.isdisjoint(request.owners)

    async def _list(self, node_id: str, request: ListKeptLogsRequest) -> list[NodeLog]:
        # Before the call, so that tasks that come during it are noted.
        owners = self._owners.setdefault(node_id, _Owners())
        answer = KeptLogsPart()
        size_bytes = 0
        async with contextlib.aclosing(self._nodes.call(node_id, "ListKeptLogs", serialized(request))) as parts:
            async for part in parts:
                size_bytes += answer.MergeFromString(part)
                if size_bytes > _MAX_ANSWER_BYTES:
                    raise ManagerError("the node lists too many logs")
        if self._is_following and len(owners.names) + len(answer.owners) <= _MAX_OWNERS:
            owners.names.update(answer.owners)
            owners.listed_at = time.monotonic()
        return [NodeLog(node_id, log) for log in answer.logs]


def _is_down(node: Node) -> bool:
    return node.status.state == NodeState.NODE_STATE_DOWN
