"""What a manager serves to Prometheus."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import grpc
import pytest
from aiohttp import ClientConnectorError, ClientSession
from google.protobuf.message import Message
from prometheus_client.core import Metric
from prometheus_client.parser import text_string_to_metric_families
from swarm_api.epochs import first_term
from swarm_api.metrics.endpoint import endpoint_at
from swarm_api.objects_pb2 import Network, Service, Task, UpdateStatus
from swarm_api.types_pb2 import NodeAvailability, NodeState, TaskState
from swarm_manager.core.events.replacements import cause_of_replacement
from swarm_manager.http.discovery import node_targets, task_targets
from swarm_manager.http.metrics import Measured, serve
from swarm_manager.http.task_history import TaskHistory
from swarm_manager.rpc.auth import Caller
from swarm_manager.rpc.observers import HandledCall

from tests.integration.manager.processes import api_ports
from tests.unit.manager.stores import MemoryStore, cluster, furnished, node
from tests.unit.worker.waiting import until


def task(task_id: str, state: "TaskState.ValueType" = TaskState.TASK_STATE_RUNNING, **more: object) -> Task:
    found = Task(id=task_id, service_id="s1", slot=1, node_id="n1", desired_state=TaskState.TASK_STATE_RUNNING, **more)  # type: ignore[arg-type]  # fields of Task
    found.service_annotations.name = "web"
    found.status.state = state
    return found


def service(replicas: int = 2, **labels: str) -> Service:
    found = Service(id="s1")
    found.spec.annotations.name = "web"
    found.spec.annotations.labels.update({key.replace("_", "."): value for key, value in labels.items()})
    found.spec.replicated.replicas = replicas
    return found


@asynccontextmanager
async def scraped(store: MemoryStore, measured: Measured) -> AsyncIterator[tuple[ClientSession, str]]:
    address = f"127.0.0.1:{api_ports(1)[0]}"
    serving = asyncio.create_task(serve(endpoint_at(address, None), Path("/nowhere"), store, measured))
    try:
        async with ClientSession() as client, asyncio.timeout(20):
            while True:
                try:
                    await client.get(f"http://{address}/metrics")
                    break
                except ClientConnectorError:
                    await asyncio.sleep(0.01)
            yield client, f"http://{address}"
    finally:
        serving.cancel()
        await asyncio.gather(serving, return_exceptions=True)


async def test_the_state_and_the_requests_are_shown() -> None:
    store = MemoryStore()
    store.term = first_term(60_000_000) + 7
    store.snapshot_error = "no room"
    web = service()
    web.update_status.state = UpdateStatus.STATE_PAUSED
    store.put(cluster(), node("n1"), web, task("t1"))
    measured = Measured(sessions=lambda: 4)
    alice = Caller("user", "alice")
    for duration_s in (0.002, 0.2, 20.0):
        measured.requests.record(HandledCall(alice, "GetNode", False, grpc.StatusCode.OK, duration_s))
    measured.requests.record(HandledCall(alice, "Watch", True, grpc.StatusCode.CANCELLED, 3600.0))
    async with scraped(store, measured) as (client, url):
        text = await (await client.get(f"{url}/metrics")).text()
        wrong = await client.get(f"{url}/sd/nodes?port=x")
        assert (wrong.status, await wrong.text()) == (
            400,
            "port must be a number from 1 to 65535: /sd/nodes?port=9377\n",
        )
    families = list(text_string_to_metric_families(text))
    assert len(families) == len({family.name for family in families}), "each family comes once"
    for line in (
        'raftswarm_nodes{state="ready"} 1.0',
        'raftswarm_tasks{state="running"} 1.0',
        'raftswarm_service_tasks_desired{service="web"} 2.0',
        'raftswarm_service_tasks_running{service="web"} 1.0',
        'raftswarm_service_update_state{service="web",state="paused"} 1.0',
        "raftswarm_raft_leads 1.0",
        "raftswarm_raft_snapshot_failing 1.0",
        "raftswarm_raft_term 7.0",
        "raftswarm_raft_epoch 6e+07",
        "raftswarm_raft_elections_total 7.0",
        "raftswarm_sessions 4.0",
        'raftswarm_api_requests_total{code="OK",method="GetNode",role="user"} 3.0',
        'raftswarm_api_requests_total{code="CANCELLED",method="Watch",role="user"} 1.0',
        'raftswarm_api_request_duration_seconds_bucket{le="0.001",method="GetNode"} 0.0',
        'raftswarm_api_request_duration_seconds_bucket{le="0.25",method="GetNode"} 2.0',
        'raftswarm_api_request_duration_seconds_count{method="GetNode"} 3.0',
    ):
        assert line in text.splitlines()
    assert 'seconds_count{method="Watch"}' not in text, "a stream takes as long as its client wants"


def ended(state: "TaskState.ValueType", *, oom: bool = False, unhealthy: bool = False) -> Task:
    found = task("old", state)
    found.status.unhealthy = unhealthy
    found.status.container.oom_killed = oom
    return found


DRAINED, DOWN = node("n1"), node("n1")
DRAINED.spec.availability = NodeAvailability.NODE_AVAILABILITY_DRAIN
DOWN.status.state = NodeState.NODE_STATE_DOWN
SELECTIVE = service()
SELECTIVE.spec.task.placement.constraints.append("node.labels.disk==ssd")


@pytest.mark.parametrize(
    ("cause", "world"),
    [
        ("failed", [node("n1"), ended(TaskState.TASK_STATE_FAILED)]),
        ("out_of_memory", [node("n1"), ended(TaskState.TASK_STATE_FAILED, oom=True)]),
        ("unhealthy", [node("n1"), ended(TaskState.TASK_STATE_FAILED, unhealthy=True)]),
        ("rejected", [node("n1"), ended(TaskState.TASK_STATE_REJECTED)]),
        ("completed", [node("n1"), ended(TaskState.TASK_STATE_COMPLETE)]),
        ("node_lost", [DOWN, task("old")]),
        ("drain", [DRAINED, task("old")]),
        ("update", [node("n1"), task("old")]),
        ("placement", [node("n1"), SELECTIVE, task("old")]),
        ("unknown", [node("n1")]),
    ],
)
def test_why_a_task_was_replaced(cause: str, world: list[Message]) -> None:
    assert cause_of_replacement(furnished(*world).snapshot, task("new", replaces="old")) == cause


async def test_replacements_are_counted_while_their_service_exists() -> None:
    store = furnished(cluster(), node("n1"), service(), ended(TaskState.TASK_STATE_FAILED))
    history = TaskHistory(store)
    counting = asyncio.create_task(history.run())
    await asyncio.sleep(0)

    def counted() -> dict[str, float]:
        families = [family for family in history.collect() if isinstance(family, Metric)]
        return {sample.labels["cause"]: sample.value for sample in families[0].samples if "cause" in sample.labels}

    store.put(task("new", replaces="old"))
    await until(lambda: counted() == {"failed": 1})
    store.put(task("new", TaskState.TASK_STATE_FAILED, replaces="old"))
    store.put(task("newer", replaces="new"))
    await until(lambda: counted() == {"failed": 2})
    counting.cancel()


def test_prometheus_finds_the_nodes() -> None:
    machine = node("n1")
    machine.status.address = "10.0.0.1"
    machine.spec.annotations.labels["disk-type"] = "ssd"
    (found,) = node_targets(furnished(machine, node("n2")).snapshot, 9377)
    assert found["targets"] == ["10.0.0.1:9377"], "the address of n2 is not known yet"
    labels = found["labels"]
    assert labels["__meta_dockerswarm_node_hostname"] == "host-n1"
    assert labels["__meta_dockerswarm_node_label_disk_type"] == "ssd"
    assert list(node_targets(furnished(machine).snapshot, 9377, "manager")) == []


def test_prometheus_finds_the_tasks_of_services_that_say_where_their_metrics_are() -> None:
    net = Network(id="net1")
    net.spec.annotations.name = "backend"
    running, stopped = task("t1"), task("t2", TaskState.TASK_STATE_FAILED)
    for one in (running, stopped):
        one.networks.add(network_id="net1", address="10.128.0.9")
    labelled = service(prometheus_port="9100", prometheus_path="/stats", team="shop")
    view = furnished(node("n1"), net, labelled, running, stopped).snapshot
    (found,) = task_targets(view, {"team": "shop"})
    assert found["targets"] == ["10.128.0.9:9100"]
    assert found["labels"]["__metrics_path__"] == "/stats"
    assert found["labels"]["__meta_dockerswarm_service_name"] == "web"
    assert found["labels"]["__meta_dockerswarm_node_hostname"] == "host-n1"
    assert len(list(task_targets(view, {"team": None}, "backend"))) == 1
    for wanted, network in (({"team": "pay"}, ""), ({"tier": None}, ""), ({}, "frontend")):
        assert list(task_targets(view, wanted, network)) == []
    assert list(task_targets(furnished(node("n1"), net, service(), running).snapshot, {})) == [], "it has no port"
