"""One call of WatchUsage: asks the nodes of the selected tasks, and passes on what they measure.

Each node is asked through a tunnel of its own, for all its containers; what the caller did not select, or may not see,
is left out here.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing

from google.protobuf.duration_pb2 import Duration
from swarm_api.containers_pb2 import NodeUsage, WatchUsageRequest
from swarm_api.kinds import NODE, SERVICE
from swarm_api.naming import task_name
from swarm_api.objects_pb2 import Task
from swarm_api.states import is_wanted
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import TaskState

from swarm_manager.control.permitted import sees
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, duration_ns
from swarm_manager.dispatcher.tunnels import NodeCalls, parsed, serialized
from swarm_manager.errors import BadRequestError, ManagerError, NotFoundError, UnavailableError, sentence
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.relay.targets import tasks_of
from swarm_manager.rpc.auth import method
from swarm_manager.store.interface import Store
from swarm_manager.store.lookup import shown_name

MIN_PERIOD_S, MAX_PERIOD_S = 0.5, 3600.0
ANSWER_S = 10.0  # a node that is busy takes that much longer than the period at most
POLL_INTERVAL_S = 2.0  # for tasks on other nodes
RETRY_S = 5.0
_KINDS = (SERVICE.number, NODE.number)


class Selection:
    """The tasks that a caller wants to see, as they are now."""

    def __init__(self, view: View, names: Iterable[str]) -> None:
        """Raises NotFoundError for a name that the caller cannot see anything by."""
        self._names = list(names)
        self._index = -1
        self._ids: frozenset[str] = frozenset()
        for name in self._names:
            if not any(map(sees(view), tasks_of(view, name))) and not _is_known(view, name):
                known = (shown_name(thing) for kind in _KINDS for thing in view.all_of(kind) if sees(view)(thing))
                raise NotFoundError(f"there is no service, node or task {name!r}{did_you_mean(name, known)}")

    def nodes(self, view: View) -> set[str]:
        """The nodes with containers of these tasks; without those that are down and whose tasks were replaced."""
        tasks = (task for name in self._names for task in tasks_of(view, name)) if self._names else view.tasks.values()
        may_see = sees(view)
        return {task.node_id for task in tasks if _has_container(view, task) and may_see(task)}

    def has(self, view: View, node_id: str, task_id: str) -> bool:
        """Whether this task of the node is one of these, and the caller may see it."""
        if self._names and self._index != view.index:
            self._index = view.index
            self._ids = frozenset(task.id for name in self._names for task in tasks_of(view, name))
        task = view.tasks.get(task_id)
        if task is None or task.node_id != node_id:  # a node speaks for its own tasks only
            return False
        return (not self._names or task_id in self._ids) and sees(view)(task)


class UsageCall:
    """What the caller of the current task gets."""

    def __init__(self, store: Store, nodes: NodeCalls, request: WatchUsageRequest) -> None:
        """Raises BadRequestError and NotFoundError."""
        self._store = store
        self._period_s = _period_s(request)
        self._selection = Selection(store.snapshot, request.names)
        self._parts: FanOut[NodeUsage] = FanOut(store, nodes)
        self._asked: set[str] = set()

    def answers(self) -> AsyncGenerator[NodeUsage, None]:
        """The answers of all nodes as they come; without a period, one of each."""
        self._parts.start(self._ask_nodes)
        return self._parts.answers()

    async def _ask_nodes(self) -> None:
        """Ask the nodes that have such tasks; with a period, also later ones, and those again whose answers ended."""
        while True:
            for node_id in self._selection.nodes(self._store.snapshot) - self._asked:
                self._asked.add(node_id)
                self._parts.start(self._ask, node_id)
            if not self._period_s:
                return
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _ask(self, node_id: str) -> None:
        try:
            await self._pass_on(node_id)
        except (ManagerError, TimeoutError) as error:
            name = self._store.snapshot.name_of_node(node_id)
            why = str(error) or f"It has not answered for {self._period_s + ANSWER_S:.0f} s."
            await self._parts.send(NodeUsage(node_id=node_id, node=name, problem=sentence(why)))
        if self._period_s:
            await asyncio.sleep(RETRY_S)
            self._asked.remove(node_id)

    async def _pass_on(self, node_id: str) -> None:
        period = Duration()
        period.FromNanoseconds(int(self._period_s * SECOND_NS))
        request = WatchUsageRequest(period=period if self._period_s else None)
        call = self._parts.call(node_id, method(), serialized(request))
        async with aclosing(parsed(call, NodeUsage, self._period_s + ANSWER_S)) as answers:
            async for answer in answers:
                view = self._store.snapshot
                found = [one for one in answer.containers if self._selection.has(view, node_id, one.task_id)]
                shown = NodeUsage(node_id=node_id, node=view.name_of_node(node_id), containers=found)
                for one in shown.containers:
                    one.name = task_name(view.tasks[one.task_id], shown.node)
                await self._parts.send(shown)
                if not self._period_s:
                    return
        raise UnavailableError("It sends no more.")


def _is_known(view: View, name: str) -> bool:
    """Whether it is a service or a node, perhaps without tasks."""
    may_see = sees(view)
    return any(may_see(view.get(kind, found)) for kind in _KINDS for found in view.ids_matching(kind, name))


def _period_s(request: WatchUsageRequest) -> float:
    """The seconds between two answers; 0: there is only one."""
    period_s = duration_ns(request.period) / SECOND_NS
    if request.HasField("period") and not MIN_PERIOD_S <= period_s <= MAX_PERIOD_S:
        raise BadRequestError(f"the period must be from {MIN_PERIOD_S} to {MAX_PERIOD_S:.0f} s, not {period_s:g} s")
    return period_s


def _has_container(view: View, task: Task) -> bool:
    has_one = TaskState.TASK_STATE_STARTING <= task.status.state <= TaskState.TASK_STATE_RUNNING
    is_missed = is_wanted(task) and bool(task.slot)  # a global service does without a node that is gone
    return has_one and bool(task.node_id) and (is_missed or not view.node_is_gone(task.node_id))
