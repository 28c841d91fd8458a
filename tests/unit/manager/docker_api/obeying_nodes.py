"""Nodes for the tests of containers, which do what the leader asks."""

import asyncio

import pytest
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import RunStatus
from swarm_api.standalone_pb2 import CreateContainerRequest, WaitContainerRequest
from swarm_api.states import is_at_rest, is_wanted
from swarm_api.types_pb2 import (
    NODE_STATE_DOWN,
    NODE_STATE_READY,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
)
from swarm_manager.core.orchestrate.workloads.standalone import task_of
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.times import timestamp
from swarm_manager.rpc.auth import LOCAL_ADMIN

RPC = "/swarm.v1.StandaloneContainers/"
with_any_policy = pytest.mark.parametrize("policy", ["CONDITION_NONE", "CONDITION_ANY"])


class Nodes:
    """A leader that plans, and nodes that do at once what they are asked, unless they are silent."""

    def __init__(self, api):
        self.api, self.silent, self.now_ns = api, set(), 1_800_000_000 * 10**9
        for node_id in api.store.snapshot.nodes:
            self.set_state(node_id, NODE_STATE_READY)

    async def run(self):
        while True:
            self.step()
            await asyncio.sleep(0.01)

    def step(self):
        self.now_ns += 10**9
        self.api.manager._plan(timestamp(self.now_ns))
        view = self.api.store.snapshot
        for task in view.tasks.values():
            if is_assigned(task) and is_live(task) and task.node_id not in self.silent:
                self._obey(task)

    def _obey(self, task):
        done = copy_of(task)
        state, phase = TASK_STATE_RUNNING, RunStatus.PHASE_EXITED if is_at_rest(task) else RunStatus.PHASE_RUNNING
        if not task.run.number:
            state, phase = TASK_STATE_READY, RunStatus.PHASE_CREATED
        done.status.state = state if is_wanted(task) else TASK_STATE_SHUTDOWN
        done.status.container.container_id = task.id
        run = RunStatus(number=task.run.number, phase=phase, spec_version=task.spec_version.index)
        run.acts.extend(task.status.container.run.acts)
        done.status.container.run.CopyFrom(run)
        if done != task:
            self.api.store.put(done)

    def set_state(self, node_id, state):
        node = copy_of(self.api.store.snapshot.nodes[node_id])
        node.status.state = state
        node.status.since.FromNanoseconds(self.now_ns)
        self.silent = {node_id} if state == NODE_STATE_DOWN else set()
        self.api.store.put(node)
        for _ in range(3):
            self.step()

    def task(self):
        view = self.api.store.snapshot
        return task_of(view, view.named(SERVICE, "a"))

    def running(self):
        """Return the container's tasks that are meant to run, on any node."""
        tasks = self.api.store.snapshot.tasks_of_service(self.task().service_id).values()
        return [task.id for task in tasks if is_wanted(task) and not is_at_rest(task)]

    async def create(self, policy="CONDITION_NONE", volume="", **task):
        mounts = [{"type": "TYPE_VOLUME", "source": volume, "target": "/data"}] if volume else []
        task |= {"container": {"image": "busybox:1", "mounts": mounts}, "restart": {"condition": policy}}
        request = CreateContainerRequest(spec={"annotations": {"name": "a"}, "task": task})
        await self.api.door.handle(LOCAL_ADMIN, RPC + "CreateContainer", request.SerializeToString())
        wait = WaitContainerRequest(container="a", until="UNTIL_SETTLED")
        async for _ in self.api.door.stream(LOCAL_ADMIN, RPC + "WaitContainer", wait.SerializeToString()):
            pass

    async def started(self, *settings, **task):
        await self.create(*settings, **task)
        await self.api.ok("POST", "/containers/a/start")
        self.step()
        return self.task()

    async def lost(self, *settings, **task):
        first = await self.started(*settings, **task)
        self.set_state(first.node_id, NODE_STATE_DOWN)
        return first

    async def status(self):
        return (await self.api.ok("GET", "/containers/a/json"))["State"]["Status"]
