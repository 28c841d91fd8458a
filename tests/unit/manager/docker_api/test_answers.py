"""An answer means that it is done, and a refusal that nothing was."""

import asyncio
import base64
import json

import pytest
from swarm_api.kinds import NETWORK, SERVICE
from swarm_api.objects_pb2 import RunStatus
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest
from swarm_api.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY, TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN
from swarm_manager.audit.refusals import Refusals, changes_of
from swarm_manager.control.standalone import StandaloneRpcs
from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.orchestrate.workloads.container_states import describe
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.sessions import Sessions

RPCS = "/swarm.v1.StandaloneContainers/"


def set_state(api, node_id, state):
    node = copy_of(api.store.snapshot.nodes[node_id])
    node.status.state = state
    api.store.put(node)


async def started(api, phase, **standalone):
    """Return a container with a published port, whose node has reported this phase."""
    for node_id in api.store.snapshot.nodes:
        set_state(api, node_id, NODE_STATE_READY)
    task = {"container": {"image": "a:1"}, "standalone": standalone}
    spec = {"annotations": {"name": "solo"}, "task": task, "endpoint": {"ports": [{"target_port": 80}]}}
    for request in (CreateContainerRequest(spec=spec), SetContainerRunRequest(container="solo")):
        path = RPCS + request.DESCRIPTOR.name.removesuffix("Request")
        await api.manager.call(path, api.caller, request.SerializeToString())
        api.manager.lead()
    container = describe(api.store.snapshot, api.store.snapshot.named(SERVICE, "solo"))
    status = container.task.status
    status.state = TASK_STATE_RUNNING
    status.container.exit_code = 3
    status.container.run.CopyFrom(RunStatus(number=1, phase=phase, spec_version=container.service.spec_version.index))
    api.store.put(container.task)
    api.manager.lead()
    return container


@pytest.mark.parametrize("last_node", ["confirms", "goes down", "hangs"])
async def test_a_start_waits_for_the_nodes_that_publish_its_port(api, last_node):
    now = [0.0]
    sessions = Sessions(lambda: now[0])
    sessions.begin(1)
    api.handlers[RPCS + "WaitNetworks"] = StandaloneRpcs(api.store, sessions=sessions).WaitNetworks
    await started(api, RunStatus.PHASE_RUNNING)
    last, *others = (sessions.open(node_id, 1) for node_id in api.store.snapshot.nodes)
    start = asyncio.create_task(api.send("POST", "/containers/solo/start"))
    await asyncio.wait_for(last.urgent.wait(), 30)
    for session in (last, *others):
        sessions.compared(session, has_changes=session is last)
    await api.ok("GET", "/containers/solo/json")
    assert not start.done()
    if last_node == "confirms":
        last.applied(1)
    elif last_node == "goes down":
        set_state(api, last.node_id, NODE_STATE_DOWN)
    else:
        now[0] += 6
    assert (await start)[0] == 304


async def test_the_exit_code_outlives_the_removal_at_the_exit(api):
    container = await started(api, RunStatus.PHASE_EXITED, auto_remove=True)
    task = copy_of(api.store.snapshot.tasks[container.task.id])
    task.status.state = TASK_STATE_SHUTDOWN
    api.store.put(task)
    api.manager.lead()
    assert (await api.send("GET", f"/containers/{container.id}/json"))[0] == 404
    for name, condition in ((container.id, "not-running"), (container.id[:12], "removed"), ("solo", "next-exit")):
        assert json.loads(await api.ok("POST", f"/containers/{name}/wait", condition=condition))["StatusCode"] == 3
    assert (await api.send("POST", "/containers/other/wait"))[0] == 404


async def test_a_network_is_created_when_a_removed_one_has_released_its_subnet(api):
    body = {"Name": "lan", "IPAM": {"Config": [{"Subnet": "172.29.22.0/24"}]}}
    await api.ok("POST", "/networks/create", body)
    api.manager.lead()
    await api.ok("DELETE", "/networks/lan")
    again = asyncio.create_task(api.ok("POST", "/networks/create", body))
    assert not (await asyncio.wait([again], timeout=0.2))[0]
    api.manager.lead()
    await again
    api.manager.lead()
    assert api.store.snapshot.named(NETWORK, "lan").subnet == "172.29.22.0/24"


async def test_a_network_without_a_subnet_is_refused(api):
    cluster = copy_of(api.store.snapshot.cluster)
    cluster.spec.address_pools[:] = ["10.9.0.0/24"]
    api.store.put(cluster)
    await api.send("POST", "/networks/create", {"Name": "first"})
    api.manager.lead()
    status, answer = await api.send("POST", "/networks/create", {"Name": "second"})
    assert status == 409
    assert "used up" in answer["message"]
    assert api.store.snapshot.named(NETWORK, "second") is None


async def test_a_login_changes_only_with_its_service(api):
    async def password_after(path, password, **task):
        auth = base64.urlsafe_b64encode(json.dumps({"username": "u", "password": password}).encode()).decode()
        body = {"Name": "blog", "TaskTemplate": {"ContainerSpec": {"Image": "a:1"}, **task}}
        query = {"version": api.store.snapshot.index}
        async with api.client.post(path, json=body, params=query, headers={"X-Registry-Auth": auth}) as response:
            return response.ok, sources_of(api.store.snapshot, "blog", "a:1").sources[0].password

    assert await password_after("/services/create", "one") == (True, "one")
    assert await password_after("/services/create", "two") == (False, "one")
    assert await password_after("/services/blog/update", "two", Networks=[{"Target": "nope"}]) == (False, "one")
    assert await password_after("/services/blog/update", "two") == (True, "two")


@pytest.mark.parametrize(
    ("path", "headers", "methods"),
    [
        ("/containers/hidden/exec", {}, ["CreateExec"]),
        ("/containers/solo/exec", {}, ["CreateExec"]),
        ("/exec/of-another-user/start", {}, ["StartExec"]),
        ("/containers/hidden/kill", {}, ["KillContainer"]),
        ("/containers/solo/stop", {"Origin": "https://site.test"}, ["StopContainer"]),
        ("/containers/hidden/stop", {}, ["SetContainerRun"]),
        ("/containers/hidden/wait", {}, []),
    ],
)
async def test_a_refusal_is_audited_once(api, path, headers, methods):
    await started(api, RunStatus.PHASE_EXITED)
    refusals = Refusals(api.store, changes_of(api.door.rules))
    api.manager.observers.append(refusals)
    async with api.client.post(path, json={"Cmd": ["true"]}, headers=headers) as response:
        assert not response.ok
    assert [json.loads(b"{%s}" % record)["method"] for record in refusals.take()] == methods
