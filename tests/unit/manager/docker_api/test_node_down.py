"""Docker's verbs for a container whose node is down, or cannot do what it is asked."""

import asyncio

import pytest
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.kinds import NETWORK, SERVICE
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
from swarm_manager.control import container_reads
from swarm_manager.core.invariants import violations
from swarm_manager.core.orchestrate.standalone import task_of
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live
from swarm_manager.core.state.status import merge_reports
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


@pytest.fixture
async def nodes(api, monkeypatch):
    monkeypatch.setattr(container_reads, "PATIENCE_S", 0.0)
    nodes = Nodes(api)
    work = asyncio.create_task(nodes.run())
    yield nodes
    work.cancel()
    assert violations(api.store.snapshot) == []


@pytest.mark.parametrize("verbs", [["start"], ["restart"], ["stop", "start"], ["kill", "start"]])
async def test_a_start_runs_it_on_another_node_and_only_there(api, nodes, verbs):
    first = await nodes.lost()
    for verb in verbs:
        assert await nodes.status() == ("dead" if verb == verbs[0] else "exited")
        assert (await api.send("POST", f"/containers/a/{verb}"))[0] == 204
    assert await nodes.status() == "running"
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert nodes.running() == [nodes.task().id] != [first.id]


@pytest.mark.parametrize(("verb", "status"), [("stop", "exited"), ("restart", "running")])
async def test_a_call_outlasts_the_node_that_it_waits_for(api, nodes, verb, status):
    first = await nodes.started()
    nodes.silent.add(first.node_id)
    call = asyncio.create_task(api.ok("POST", f"/containers/a/{verb}"))
    while nodes.task().run == first.run:  # noqa: ASYNC110 - the store has no event
        await asyncio.sleep(0.01)
    nodes.set_state(first.node_id, NODE_STATE_DOWN)
    await call
    assert await nodes.status() == status


async def test_a_creation_leaves_a_node_that_died_before_it(api, nodes):
    nodes.silent = set(api.store.snapshot.nodes)
    call = asyncio.create_task(nodes.create())
    while not (api.store.snapshot.named(SERVICE, "a") and nodes.task()):  # noqa: ASYNC110 - the store has no event
        await asyncio.sleep(0.01)
    nodes.set_state(nodes.task().node_id, NODE_STATE_DOWN)
    await call
    assert nodes.task().node_id not in nodes.silent


@with_any_policy
async def test_a_start_that_needs_the_nodes_data_fails_and_happens_later(api, nodes, policy):
    first = await nodes.lost(policy, "data")
    status, answer = await api.send("POST", "/containers/a/start")
    assert (status, "data" in answer["message"]) == (409, True)
    assert await nodes.status() != "running"
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.running()) == ("running", [first.id])


@with_any_policy
async def test_it_is_not_made_again_without_the_files_that_it_was_given(api, nodes, policy):
    first = copy_of(await nodes.started(policy))
    first.status.container.run.acts.add(number=1, action="extract-to-dir")
    api.store.put(first)
    nodes.set_state(first.node_id, NODE_STATE_DOWN)
    status, answer = await api.send("POST", "/containers/a/start")
    assert status == 409
    assert "copied into it" in answer["message"]
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.running()) == ("running", [first.id])


@with_any_policy
async def test_a_stop_ends_the_wait_and_holds_when_the_node_returns(api, nodes, policy):
    first = await nodes.lost(policy, "data")
    await api.send("POST", "/containers/a/start")
    await api.ok("POST", "/containers/a/stop")
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.task().id, nodes.running()) == ("exited", first.id, [])


async def test_any_report_of_the_node_ends_the_guess_that_it_has_stopped(api, nodes):
    await nodes.lost()
    await api.ok("POST", "/containers/a/stop")
    task = nodes.task()
    echo = TaskReport(task_id=task.id, status=task.status)
    (change,) = merge_reports(api.store.snapshot, task.node_id, [echo], timestamp(nodes.now_ns))
    assert not change.object.task.status.container.run.stop_deferred


async def test_a_new_container_waits_for_the_node_with_its_data(api, nodes):
    first = await nodes.lost(volume="data")
    await api.ok("DELETE", "/containers/a", force="1")
    await nodes.create(volume="data")
    assert (await api.send("POST", "/containers/a/start"))[0] == 409
    nodes.set_state(first.node_id, NODE_STATE_READY)
    assert (await nodes.status(), nodes.task().node_id) == ("running", first.node_id)


async def test_a_container_that_never_had_a_node_is_stopped_and_removed(api, nodes):
    await nodes.lost(volume="data")
    await api.ok("DELETE", "/containers/a", force="1")
    await nodes.create(volume="data")
    await api.send("POST", "/containers/a/start")
    await api.ok("POST", "/containers/a/stop")
    await api.ok("DELETE", "/containers/a")
    assert "a" not in {service.spec.annotations.name for service in api.store.snapshot.services.values()}


@with_any_policy
async def test_a_fixed_address_goes_with_it(api, nodes, policy):
    await api.ok("POST", "/networks/create", {"Name": "own", "IPAM": {"Config": [{"Subnet": "10.77.0.0/24"}]}})
    await nodes.lost(policy, networks=[{"target": "own", "addresses": ["10.77.0.9"]}])
    await api.ok("POST", "/containers/a/restart")
    assert (await nodes.status(), nodes.task().networks[0].address) == ("running", "10.77.0.9")


async def test_a_forced_removal_leaves_the_volume_of_a_dead_container(api, nodes):
    await nodes.lost(volume="data")
    await api.ok("POST", "/containers/a/stop")
    assert (await api.send("DELETE", "/volumes/data", force="1"))[0] == 409


@with_any_policy
@pytest.mark.parametrize("follow", ["0", "1"])
async def test_the_log_says_that_it_cannot_be_read(api, nodes, policy, follow):
    await nodes.lost(policy, "data")
    log = await api.ok("GET", "/containers/a/logs", stdout="1", stderr="1", follow=follow)
    assert (log[0], b"cannot be read" in log) == (2, True)


async def test_a_client_can_attach_before_it_starts_it_elsewhere(api, nodes):
    await nodes.lost()
    async with api.client.post("/containers/a/attach?stream=1&stdin=1&stdout=1&stderr=1") as output:
        assert b"no output until" in await output.content.readline()


async def test_clients_that_wait_for_its_end_learn_of_a_stop(api, nodes):
    await nodes.lost()
    async with api.client.get("/events", params={"filters": '{"event": ["die"]}'}) as events, asyncio.timeout(20):
        await api.ok("POST", "/containers/a/stop")
        assert b'"255"' in await events.content.readline()


async def test_the_subnet_is_free_for_the_next_up(api, nodes):
    network = {"Name": "own", "IPAM": {"Config": [{"Subnet": "10.77.0.0/24"}]}}
    await api.ok("POST", "/networks/create", network)
    await nodes.lost(networks=[{"target": "own"}])
    await api.ok("POST", "/containers/a/stop")
    await api.ok("DELETE", "/containers/a")
    await api.ok("DELETE", "/networks/own")
    await api.ok("POST", "/networks/create", network)
    for _ in range(10):
        nodes.step()
    assert api.store.snapshot.named(NETWORK, "own").subnet == "10.77.0.0/24"


@pytest.mark.parametrize(("method", "path"), [("POST", "/restart"), ("POST", "/stop"), ("DELETE", "?force=1")])
async def test_a_call_ends_with_what_the_node_keeps_failing_at(api, nodes, method, path):
    task = await nodes.started()
    nodes.silent.add(task.node_id)
    node = copy_of(api.store.snapshot.nodes[task.node_id])
    node.description.stuck_tasks[task.id] = "cannot stop the container: permission denied"
    api.store.put(node)
    async with asyncio.timeout(5):
        status, answer = await api.send(method, f"/containers/a{path}")
    assert (status, "permission denied" in answer["message"]) == (409, True)
