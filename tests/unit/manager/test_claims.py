"""What a worker says of its machine brings it no tasks, until an operator accepts it."""

import asyncio

import grpc
import pytest
from swarm_api.ca_pb2 import IssueNodeCertificateRequest
from swarm_api.control_pb2 import ListRequest, UpdateNodeRequest
from swarm_api.dispatcher_pb2 import TaskReport, UpdateTaskStatusRequest
from swarm_api.naming import node_name
from swarm_api.node_claims import hostname_of, usable_resources
from swarm_api.objects_pb2 import Node, NodeDescription, TaskStatus
from swarm_api.spec.constraints import parse_constraint
from swarm_api.spec.validation import problems
from swarm_api.types_pb2 import PortConfig, TaskState
from swarm_manager.control.all_rpcs import CaRpcs, ControlRpcs
from swarm_manager.core.state import status
from swarm_manager.core.state.objects import copy_of
from swarm_manager.dispatcher.bounds import MAX_STATUS_BYTES, refuse_description, shorten_texts
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.rpc.auth import WORKER, Caller, set_caller
from swarm_manager.store.change_sets import change_set, now_timestamp

from tests.unit.manager.in_process_manager import WORKER_NODE, InProcessManager
from tests.unit.manager.stores import MemoryStore, cluster, joiner
from tests.unit.manager.test_ca import CA, csr

CPU = 1_000_000_000


@pytest.fixture
def store() -> MemoryStore:
    found = MemoryStore()
    made = cluster()
    made.root_ca.certificate_pem, made.root_ca.key_pem = CA.certificate_pem, CA.key_pem
    found.put(made)
    return found


async def join(store: MemoryStore, hostname: str) -> str:
    set_caller(joiner(store))
    answer = await CaRpcs(store).IssueNodeCertificate(IssueNodeCertificateRequest(csr_pem=csr(), hostname=hostname))
    return answer.node_id


async def report(store: MemoryStore, node_id: str, hostname: str, cpus: int = 4, address: str = "10.0.0.1") -> Node:
    description = NodeDescription(hostname=hostname)
    description.resources.nano_cpus, description.resources.memory_bytes = cpus * CPU, cpus * 2**30
    changes = status.node_seen(store.snapshot, node_id, description, address, now_timestamp())
    await store.propose(change_set(changes))
    return store.snapshot.nodes[node_id]


async def warning(store: MemoryStore, node_id: str) -> str:
    return (await ControlRpcs(store).ListNodes(ListRequest())).warnings[node_id]


async def update(store: MemoryStore, node: Node, *, accept: bool = False, hostname: str = "") -> Node:
    request = UpdateNodeRequest(id=node.id, spec=node.spec, accept=accept)
    request.spec.hostname = hostname
    return (await ControlRpcs(store).UpdateNode(request)).node


async def test_a_worker_that_takes_another_s_name_and_a_thousand_processors_gets_neither(store: MemoryStore) -> None:
    first, second = await join(store, "n1"), await join(store, "n2")
    await report(store, first, "n1")
    await report(store, second, "n2", address="10.0.0.2")
    liar = await report(store, second, "n1", cpus=1000, address="10.0.0.1")
    assert not parse_constraint("node.hostname == n1").matches(liar)
    assert not parse_constraint("node.ip == 10.0.0.1").matches(liar)
    assert store.snapshot.facts[second].nano_cpus == 4 * CPU
    assert (await warning(store, second)).startswith(
        "Its machine reports host name n1 (was n2), address 10.0.0.1 (was 10.0.0.2), 1000 CPUs (were 4), 1000.0 GiB"
    )
    with pytest.raises(RefusedError, match="has the host name n1 already"):
        await update(store, liar, accept=True)


async def test_a_machine_that_joins_under_a_taken_name_gets_one_of_its_own(store: MemoryStore) -> None:
    first, second = await join(store, "web"), await join(store, "web")
    own = f"web-{second[:5]}"
    await report(store, first, "web")
    late = await report(store, second, "web")
    assert (hostname_of(store.snapshot.nodes[first]), hostname_of(late), node_name(late)) == ("web", own, own)
    assert not parse_constraint("node.hostname == web").matches(late)
    assert "Another node has the host name web, too" in await warning(store, second)
    assert hostname_of(await update(store, late, hostname="web2")) == "web2"
    assert second not in (await ControlRpcs(store).ListNodes(ListRequest())).warnings


async def test_a_changed_machine_is_accepted_with_one_command(store: MemoryStore) -> None:
    node_id = await join(store, "old")
    await report(store, node_id, "old")
    changed = await report(store, node_id, "new", cpus=8, address="10.0.0.9")
    accepted = await update(store, changed, accept=True)
    assert (hostname_of(accepted), usable_resources(accepted).nano_cpus) == ("new", 8 * CPU)
    assert parse_constraint("node.ip == 10.0.0.9").matches(accepted)
    assert node_id not in (await ControlRpcs(store).ListNodes(ListRequest())).warnings


async def test_less_than_before_counts_at_once_and_a_little_more_is_no_news(store: MemoryStore) -> None:
    node_id = await join(store, "n1")
    await report(store, node_id, "n1", cpus=100)
    assert usable_resources(await report(store, node_id, "n1", cpus=50)).nano_cpus == 50 * CPU
    assert usable_resources(await report(store, node_id, "n1", cpus=105)).nano_cpus == 100 * CPU
    assert node_id not in (await ControlRpcs(store).ListNodes(ListRequest())).warnings


async def test_the_operator_may_allow_less(store: MemoryStore) -> None:
    node = copy_of(await report(store, await join(store, "n1"), "n1", cpus=8))
    node.spec.resources.nano_cpus = 2 * CPU
    limited = await update(store, node)
    assert store.snapshot.facts[limited.id][2:4] == (2 * CPU, 8 * 2**30)


async def test_a_machine_that_left_may_return_under_its_name(store: MemoryStore) -> None:
    before = await join(store, "n1")
    await store.propose(change_set(status.node_left(store.snapshot, before, now_timestamp())))
    after = await join(store, "n1")
    assert hostname_of(store.snapshot.nodes[after]) == "n1"
    assert hostname_of(store.snapshot.nodes[before]) == f"n1-{before[:5]}"
    assert before not in (await ControlRpcs(store).ListNodes(ListRequest())).warnings


@pytest.mark.parametrize("hostname", ["a\x1b[2J", "x" * 100_000, "-a", "a b", "a\n", "a/b"])
async def test_a_machine_with_a_name_that_is_none_does_not_join(store: MemoryStore, hostname: str) -> None:
    with pytest.raises(BadRequestError, match="cannot be the host name of a node") as refused:
        await join(store, hostname)
    assert len(str(refused.value)) < 300
    assert not store.snapshot.nodes


@pytest.mark.parametrize(("containers", "names"), [(65, 1), (1, 20_000)])
def test_the_names_that_a_node_sends_to_all_others_are_bounded(containers: int, names: int) -> None:
    description = NodeDescription(plain_containers=[{"names": ["a"] * names}] * containers)
    assert "plain containers" in "".join(problems(description))


def test_a_description_is_bounded() -> None:
    description = NodeDescription(hostname="n1")
    assert problems(description) == []
    description.engine.version = "x" * 1000
    assert "more than 256 characters" in problems(description)[0]
    description.engine.version = "28"
    description.engine.labels["a"] = "x" * 100_000
    assert "at most 65536 are allowed" in problems(description)[0]


def test_an_address_is_bounded() -> None:
    for address in ("", "10.0.0.1", "fd00::1", "node-1.example.org"):
        refuse_description(NodeDescription(), address)
    with pytest.raises(BadRequestError, match="is not an address of a node"):
        refuse_description(NodeDescription(), "\x1b[2J")


@pytest.mark.parametrize("what", ["ports", "unknown fields"])
async def test_a_report_cannot_fill_the_state(what: str) -> None:
    """All managers keep the status of each task, and a worker may send many large reports a second."""
    manager = InProcessManager()
    manager.lead()
    task = next(task for task in manager.store.snapshot.tasks.values() if task.node_id == WORKER_NODE)
    said = TaskStatus(state=TaskState.TASK_STATE_RUNNING, err="\U0001f433" * 5000)
    if what == "ports":
        said.host_ports.extend(PortConfig(published_port=port, name="x" * 50) for port in range(20_000))
    else:
        said.MergeFromString(b"\xa2\x1f\x80\x80\x40" + bytes(1 << 20))  # field 500, a megabyte
    session = manager.sessions.open(WORKER_NODE, 1)
    request = UpdateTaskStatusRequest(session_id=session.id, reports=[TaskReport(task_id=task.id, status=said)])
    committing = asyncio.ensure_future(manager.reports.run(1))
    path = "/swarm.v1.Dispatcher/UpdateTaskStatus"
    code, text = await manager.call(path, Caller(WORKER, WORKER_NODE), request.SerializeToString())
    committing.cancel()
    assert code is grpc.StatusCode.OK, text
    kept = manager.store.snapshot.tasks[task.id].status
    assert kept.state == TaskState.TASK_STATE_RUNNING
    assert kept.ByteSize() < MAX_STATUS_BYTES


def test_long_texts_of_a_report_are_cut() -> None:
    request = UpdateTaskStatusRequest(session_id="s")
    request.reports.add(task_id="t").status.err = "x" * 100_000
    request.description.engine.labels["a"] = "b"
    shorten_texts(request)
    assert len(request.reports[0].status.err) == 4099
