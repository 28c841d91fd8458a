"""Constraints, filters, strategies, addresses, and the delays of the restart policy."""

import ipaddress

import pytest
from hypothesis import given
from hypothesis import strategies as st
from swarm_api.objects_pb2 import Cluster, Network, Node, ObjectKind, Task
from swarm_api.releases import RELEASE
from swarm_api.spec.constraints import ConstraintError, parse_constraint
from swarm_api.specs_pb2 import Placement
from swarm_api.types_pb2 import EndpointSpec, NodeRole, NodeState, Platform, RestartPolicy, TaskState
from swarm_manager.core.allocate.addresses import address_number, address_range, address_text, free_address
from swarm_manager.core.allocate.subnets import FIRST_VNI, LAST_VNI, free_subnet, free_vni
from swarm_manager.core.orchestrate.slots.reconciler import Slot
from swarm_manager.core.orchestrate.slots.restart import earliest_start_ns, restart_decision
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, timestamp
from swarm_manager.core.state.transaction import ADDRESS_REST_NS, Transaction

from tests.unit.core.simulated import SimulatedCluster, service_spec


def node() -> Node:
    made = Node(id="abc")
    made.description.hostname = "box1"
    made.status.address = "192.168.0.1"
    made.description.platform.os = "linux"
    made.description.platform.architecture = "amd64"
    made.description.engine.labels["storage"] = "nvme"
    made.spec.annotations.labels["disk"] = "ssd"
    made.spec.role = NodeRole.NODE_ROLE_MANAGER
    return made


@pytest.mark.parametrize(
    ("text", "met"),
    [
        ("node.id == abc", True),
        ("node.id != abc", False),
        ("node.hostname==box1", True),
        ("node.ip == 192.168.0.1", True),
        ("node.role == manager", True),
        ("node.role != Manager", False),
        ("node.platform.os == Linux", True),
        ("node.platform.arch == x86_64", True),
        ("node.labels.disk == ssd", True),
        ("node.labels.disk == hdd", False),
        ("node.labels.none == x", False),
        ("node.labels.none != x", True),
        ("engine.labels.storage == nvme", True),
    ],
)
def test_constraints(text: str, met: bool) -> None:
    assert parse_constraint(text).matches(node()) is met


@pytest.mark.parametrize(
    "text",
    [
        "",
        "node.id",
        "node.id = a",
        "node.id ==",
        "== a",
        "node.colour == red",
        "node.labels. == a",
        "node.role == king",
    ],
)
def test_invalid_constraints(text: str) -> None:
    with pytest.raises(ConstraintError, match=r"\.$"):
        parse_constraint(text)


# Addresses


@given(st.integers(0, 2**32 - 1))
def test_address_text_matches_ipaddress(number: int) -> None:
    text = address_text(number)
    assert text == str(ipaddress.IPv4Address(number))
    assert address_number(text) == number


def test_the_engines_slice_and_the_broadcast_address_are_not_assigned() -> None:
    span = address_range("10.0.0.0/24")
    assert (address_text(span[0]), address_text(span[-1])) == ("10.0.0.4", "10.0.0.254")
    assert len(address_range("10.0.0.0/29")) == 3


def networked(*used: str, **ipam: str) -> tuple[Transaction, Network]:
    txn = Transaction(Snapshot())
    network = Network(id="net", subnet="10.0.0.0/29")
    network.spec.annotations.name = "net"
    if ipam:
        network.spec.ipam.add(**ipam)
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, network)
    for number, address in enumerate(used):
        put_task(txn, f"t{number}", address)
    return txn, network


def put_task(txn: Transaction, task_id: str, address: str, state: int = TaskState.TASK_STATE_PENDING) -> None:
    task = Task(id=task_id, service_id="s", slot=1)
    task.status.state = state
    task.networks.add(network_id="net", address=address)
    txn.put(ObjectKind.OBJECT_KIND_TASK, task)


def test_freed_addresses_are_remembered_while_they_rest_and_not_forever() -> None:
    txn, _ = networked()
    addresses = [f"10.0.0.{number}" for number in range(200)]
    for count, address in enumerate(addresses, 1):
        txn.clock_ns += ADDRESS_REST_NS // 10
        put_task(txn, address, address)
        put_task(txn, address, address, TaskState.TASK_STATE_FAILED)
        assert set(addresses[:count][-10:]) <= set(txn.freed_addresses["net"]) <= set(addresses[:count][-20:])


def test_a_freed_address_is_reused_last() -> None:
    txn, network = networked("10.0.0.4")
    put_task(txn, "t0", "10.0.0.4", TaskState.TASK_STATE_FAILED)
    assert free_address(txn, network) == "10.0.0.5"
    put_task(txn, "t1", "10.0.0.5")
    put_task(txn, "t2", "10.0.0.6")
    assert free_address(txn, network) == "10.0.0.4"
    put_task(txn, "t3", "10.0.0.4")
    assert free_address(txn, network) is None


def test_an_address_rests_after_a_task() -> None:
    cluster = SimulatedCluster("n1")
    network_id = cluster.add_network("net", "10.0.0.0/29")  # three addresses, one of them for the gateway
    spec = service_spec("web", replicas=2, networks=(network_id,))
    spec.endpoint.mode = EndpointSpec.RESOLUTION_MODE_DNSRR
    cluster.create(spec)
    cluster.run()
    web, _ = cluster.running("web")
    cluster.end_task(web)
    cluster.run(9)
    (waiting,) = [task for task in cluster.wanted("web") if not task.node_id]
    assert "is full" in waiting.status.err
    cluster.run(2)
    assert web.networks[0].address in [task.networks[0].address for task in cluster.running("web")]


def test_an_address_in_use_is_skipped() -> None:
    txn, network = networked("10.0.0.4", "10.0.0.6", "10.0.0.5")
    put_task(txn, "t0", "10.0.0.4", TaskState.TASK_STATE_FAILED)
    assert free_address(txn, network) == "10.0.0.4"


def test_reserved_addresses_and_ranges_are_respected() -> None:
    txn, network = networked(subnet="10.0.0.0/29", gateway="10.0.0.4", ip_range="10.0.0.4/31")
    assert free_address(txn, network) == "10.0.0.5"


def test_some_addresses_are_reserved_for_gateways() -> None:
    txn, network = networked("10.0.0.4")
    assert free_address(txn, network, keep_free=1) == "10.0.0.5"
    assert free_address(txn, network, keep_free=2) is None


def with_pools(*pools: str, prefix: int = 24) -> Transaction:
    txn = Transaction(Snapshot())
    cluster = Cluster(id="c", version=str(RELEASE))
    cluster.spec.address_pools.extend(pools)
    cluster.spec.subnet_prefix_length = prefix
    txn.put(ObjectKind.OBJECT_KIND_CLUSTER, cluster)
    return txn


def add_network(txn: Transaction, name: str, *, asked: str = "", ingress: bool = False) -> str | None:
    network = Network(id=name)
    network.spec.annotations.name = name
    network.spec.ingress = ingress
    if asked:
        network.spec.ipam.add(subnet=asked)
    subnet = free_subnet(txn, network)
    network.subnet = subnet or ""
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, network)
    return subnet


def test_subnets_fill_the_pools_without_overlap() -> None:
    txn = with_pools("10.0.0.0/23", "10.8.0.0/24")
    assert add_network(txn, "own", asked="10.0.0.128/25") == "10.0.0.128/25"
    assert [add_network(txn, f"n{i}") for i in range(3)] == ["10.0.1.0/24", "10.8.0.0/24", None]
    assert add_network(txn, "clash", asked="10.0.1.0/28") is None
    txn.delete(ObjectKind.OBJECT_KIND_NETWORK, "n0")
    assert add_network(txn, "again") == "10.0.1.0/24"


def test_no_two_subnets_have_the_same_addresses_in_the_encrypted_tunnels() -> None:
    txn = with_pools("26.0.0.0/23")
    assert add_network(txn, "one", asked="10.0.0.0/24") == "10.0.0.0/24"
    assert add_network(txn, "two", asked="42.0.0.0/16") is None
    assert add_network(txn, "three") == "26.0.1.0/24"


def test_subnets_that_nodes_reach_by_themselves_are_used_last() -> None:
    txn = with_pools("10.0.0.0/22")
    for number, routes in enumerate((["10.0.1.0/24"], ["10.0.0.0/24", "10.0.2.0/24"])):
        machine = Node(id=f"n{number}")
        machine.status.state = NodeState.NODE_STATE_READY
        machine.description.routes.extend(routes)
        txn.put(ObjectKind.OBJECT_KIND_NODE, machine)
    assert [add_network(txn, f"n{i}") for i in range(2)] == ["10.0.3.0/24", "10.0.0.0/24"]


def test_a_subnet_never_contains_the_address_of_a_node() -> None:
    txn = with_pools("10.0.0.0/23")
    machine = node()
    machine.status.address = "10.0.0.77"
    txn.put(ObjectKind.OBJECT_KIND_NODE, machine)
    assert add_network(txn, "a") == "10.0.1.0/24"


@pytest.mark.parametrize(
    ("pool", "subnet"), [("10.0.0.0/8", "10.0.0.0/16"), ("10.0.0.0/16", "10.0.0.0/20"), ("10.0.0.0/24", "10.0.0.0/24")]
)
def test_the_ingress_network_is_large_but_leaves_most_of_the_pool(pool: str, subnet: str) -> None:
    assert add_network(with_pools(pool), "ingress", ingress=True) == subnet


def attachable(cluster: SimulatedCluster, subnet: str = "") -> str:
    network = Network(id="net")
    network.spec.annotations.name, network.spec.attachable = "net", True
    if subnet:
        network.spec.ipam.add(subnet=subnet)
    cluster.put(network)
    cluster.run()
    return network.id


@pytest.mark.long
def test_each_node_has_a_part_of_an_attachable_network_for_plain_containers() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network_id = attachable(cluster)
    cluster.add_node("n3")
    cluster.create(service_spec("web", replicas=100, networks=("net",)))
    cluster.run()
    network = cluster.snapshot.networks[network_id]
    assert network.subnet.endswith("/20")
    parts = [ipaddress.IPv4Network(text) for text in network.attachable_ranges.values()]
    assert len(parts) == len(set(parts)) == 3
    used = [ipaddress.IPv4Address(text) for text in cluster.snapshot.used_addresses(network_id)]
    assert len(used) > 100
    assert not any(address in part for address in used for part in parts)
    cluster.check_workers()
    cluster.remove_node("n1")
    cluster.run()
    assert sorted(cluster.snapshot.networks[network_id].attachable_ranges) == ["n2", "n3"]


def test_plain_containers_get_no_reserved_address() -> None:
    cluster = SimulatedCluster("n1")
    network = Network(id="net")
    network.spec.annotations.name, network.spec.attachable = "net", True
    network.spec.ipam.add(subnet="10.0.0.0/24", reserved={"printer": "10.0.0.130"})
    cluster.put(network)
    cluster.run()
    assert cluster.snapshot.networks["net"].attachable_ranges["n1"] == "10.0.0.144/28"


def test_a_network_that_becomes_attachable_keeps_the_addresses_of_its_tasks() -> None:
    cluster = SimulatedCluster("n1", "n2")
    network_id = cluster.add_network("net", "10.0.0.0/25")
    cluster.create(service_spec("web", replicas=70, networks=(network_id,)))
    cluster.run()
    changed = copy_of(cluster.snapshot.networks[network_id])
    changed.spec.attachable = True
    cluster.put(changed)
    cluster.run()
    ranges = cluster.snapshot.networks[network_id].attachable_ranges
    assert sorted(ranges.values()) == ["10.0.0.80/28", "10.0.0.96/28"]  # .64 to .79 are in use


def test_vxlan_ids_are_reused_last() -> None:
    txn = Transaction(Snapshot())
    assert free_vni(txn) == FIRST_VNI
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="a", vni=FIRST_VNI + 5))
    assert free_vni(txn) == FIRST_VNI + 6
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="b", vni=LAST_VNI))
    assert free_vni(txn) == FIRST_VNI


# Scheduling


def test_binpack_fills_one_node_first() -> None:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("web", replicas=4)
    spec.task.placement.strategy = Placement.STRATEGY_BINPACK
    spec.task.resources.reservations.memory_bytes = 2 * 2**30
    cluster.create(spec)
    cluster.run()
    assert cluster.nodes_of("web") == ["n1"] * 4


def test_spread_counts_tasks_of_the_service_before_all_tasks() -> None:
    cluster = SimulatedCluster("n1", "n2", "n3")
    busy = service_spec("busy", replicas=5)
    busy.task.placement.constraints.append("node.id == n1")
    cluster.create(busy)
    cluster.create(service_spec("web", replicas=4))
    cluster.run()
    assert cluster.nodes_of("web") == ["n1", "n2", "n2", "n3"] or cluster.nodes_of("web") == ["n1", "n2", "n3", "n3"]


def test_a_node_that_rejected_a_service_is_avoided() -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.workers["n1"].broken_images["app:1"] = TaskState.TASK_STATE_REJECTED
    cluster.create(service_spec("web", replicas=2))
    cluster.run(30)
    assert cluster.nodes_of("web") == ["n2", "n2"]


@pytest.mark.parametrize("was_lost", [False, True])
def test_failures_count_against_a_node_unless_it_was_lost(was_lost: bool) -> None:
    """A node that comes back from a power cut reports all its containers as failed."""
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=6))
    cluster.run()
    tasks = [task for task in cluster.running("web") if task.node_id == "n1"]
    if was_lost:
        cluster.lose("n1")
        cluster.run(30)
    for task in tasks:
        cluster.end_task(task)
    cluster.connect("n1")
    cluster.update("web", replicas=8)
    cluster.run(30)
    assert cluster.nodes_of("web").count("n1") == (2 if was_lost else 0)


def test_platforms_and_generic_resources() -> None:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("arm")
    spec.task.placement.platforms.append(Platform(os="linux", architecture="aarch64"))
    gpu = service_spec("gpu")
    gpu.task.resources.reservations.generic["gpu"] = 1
    cluster.create(spec)
    cluster.create(gpu)
    cluster.run()
    assert cluster.tasks("arm")[0].status.err == "No suitable node: 2 nodes are not of linux/aarch64."
    assert cluster.tasks("gpu")[0].status.err == "No suitable node: 2 nodes lack gpu for a reservation of 1."


def test_an_empty_cluster_says_so() -> None:
    cluster = SimulatedCluster()
    cluster.create(service_spec("web"))
    cluster.run()
    assert cluster.tasks("web")[0].status.err == "No suitable node: the cluster has none."


def test_a_node_without_an_engine_takes_no_tasks() -> None:
    cluster = SimulatedCluster("n1")
    broken = Node()
    broken.CopyFrom(cluster.snapshot.nodes["n1"])
    broken.description.engine_error = "Docker is not running."
    cluster.put(broken)
    cluster.create(service_spec("web"))
    cluster.run()
    assert cluster.tasks("web")[0].status.err == "No suitable node: 1 node is without a usable engine."


# Restarts


def slot_with_failures(*ends_s: float) -> Slot:
    slot = Slot((1, ""))
    for number, end_s in enumerate(ends_s):
        task = Task(id=f"t{number}", slot=1)
        task.status.state = TaskState.TASK_STATE_FAILED
        task.status.timestamp.CopyFrom(timestamp(int(end_s * SECOND_NS)))
        slot.tasks[task.id] = task
    return slot


def last(slot: Slot) -> Task:
    return list(slot.tasks.values())[-1]


def current(_: Task) -> bool:
    return False


@pytest.mark.parametrize(
    ("ends_s", "delay_s"), [((0,), 5), ((0, 10), 5), ((0, 10, 20), 5), ((0, 10, 20, 30), 10), ((0, 10, 20, 30, 40), 20)]
)
def test_repeated_failures_are_retried_with_backoff(ends_s: tuple[float, ...], delay_s: float) -> None:
    slot = slot_with_failures(*ends_s)
    assert restart_decision(slot, last(slot), RestartPolicy(), current) == (
        True,
        int((ends_s[-1] + delay_s) * SECOND_NS),
    )


def test_the_backoff_is_limited_and_ends_after_a_healthy_time() -> None:
    slot = slot_with_failures(*range(0, 200, 10))
    assert restart_decision(slot, last(slot), RestartPolicy(), current).not_before_ns == (190 + 60) * SECOND_NS
    slot = slot_with_failures(0, 10, 20, 30, 5000)
    assert restart_decision(slot, last(slot), RestartPolicy(), current).not_before_ns == 5005 * SECOND_NS


def test_attempts_are_counted_within_the_window() -> None:
    policy = RestartPolicy(max_attempts=2)
    assert restart_decision(slot_with_failures(0, 10), last(slot_with_failures(0, 10)), policy, current).replace
    slot = slot_with_failures(0, 10, 20)
    assert not restart_decision(slot, last(slot), policy, current).replace
    policy.window.seconds = 15
    assert restart_decision(slot, last(slot), policy, current).replace
    assert earliest_start_ns(slot, policy, current) is not None
    assert earliest_start_ns(slot, RestartPolicy(max_attempts=2), current) is None


def test_attempts_of_another_spec_do_not_count() -> None:
    slot = slot_with_failures(0, 10, 20)
    assert restart_decision(slot, last(slot), RestartPolicy(max_attempts=1), lambda _: True).replace


def test_conditions() -> None:
    slot = slot_with_failures(0)
    complete = last(slot)
    complete.status.state = TaskState.TASK_STATE_COMPLETE
    always, on_failure, never = (
        RestartPolicy(condition=condition)
        for condition in (
            RestartPolicy.CONDITION_ANY,
            RestartPolicy.CONDITION_ON_FAILURE,
            RestartPolicy.CONDITION_NONE,
        )
    )
    assert restart_decision(slot, complete, always, current).replace
    assert not restart_decision(slot, complete, on_failure, current).replace
    assert not restart_decision(slot_with_failures(0), last(slot_with_failures(0)), never, current).replace


def test_without_restarts_a_task_ends_with_its_node() -> None:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("once")
    spec.task.restart.condition = RestartPolicy.CONDITION_NONE
    cluster.create(spec)
    cluster.run()
    node_id = cluster.nodes_of("once")[0]
    cluster.lose(node_id)
    cluster.run()
    assert [task.status.state for task in cluster.wanted("once")] == [TaskState.TASK_STATE_RUNNING]
    cluster.remove_node(node_id)
    cluster.run()
    assert [task.status.state for task in cluster.wanted("once")] == [TaskState.TASK_STATE_ORPHANED]
