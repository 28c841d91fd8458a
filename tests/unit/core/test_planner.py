"""The planner's interface: one commit, dirty sets, versions, batches, timers; and the invariants' checks."""

import itertools
from collections.abc import Callable

import pytest
from swarm_api.objects_pb2 import Network, Node, ObjectKind, Service, Task
from swarm_api.specs_pb2 import ServiceDependency
from swarm_api.types_pb2 import NodeState, TaskState
from swarm_manager.core import planner
from swarm_manager.core.invariants import backward_steps, index_drift, unsettled, violations
from swarm_manager.core.orchestrate.dirty import FREED, dirty_ids
from swarm_manager.core.orchestrate.service import orchestrate
from swarm_manager.core.schedule.pipeline import place
from swarm_manager.core.state.diff import Action
from swarm_manager.core.state.machine import Conflict
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.planning_transaction import PlanningTransaction
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp
from swarm_manager.core.state.transaction import Transaction
from swarm_manager.store.change_sets import split_changes

from tests.unit.core.simulated import SimulatedCluster, events_between, service_spec


def plan(cluster: SimulatedCluster, dirty: planner.Dirty) -> planner.Plan:
    return planner.plan(cluster.snapshot, cluster.now, dirty, (f"p{n}" for n in itertools.count()))


def with_service(replicas: int = 3) -> SimulatedCluster:
    cluster = SimulatedCluster("n1", "n2", "n3")
    network = cluster.add_network("back")
    spec = service_spec("web", replicas=replicas, networks=(network,))
    spec.endpoint.ports.add(target_port=80)
    cluster.create(spec)
    return cluster


@pytest.mark.parametrize(("fixed", "chosen"), [(8080, 30001), (30001, 30002)])
def test_an_automatic_port_is_none_that_a_service_names(fixed: int, chosen: int) -> None:
    cluster = SimulatedCluster("n1")
    other, spec = service_spec("other"), service_spec("web")
    other.endpoint.ports.add(published_port=30000, target_port=80, publish_mode="PUBLISH_MODE_HOST")
    spec.endpoint.ports.add(published_port=fixed, target_port=80)
    spec.endpoint.ports.add(target_port=80)
    cluster.create(other)
    cluster.create(spec)
    cluster.run()
    assert [port.published_port for port in cluster.service("web").endpoint.ports] == [fixed, chosen]


def test_a_subnet_is_used_again_when_every_node_has_let_go_of_it() -> None:
    cluster = with_service(replicas=2)
    cluster.run()
    first = cluster.snapshot.networks["net-back"]
    leaving = copy_of(first)
    leaving.pending_delete = True
    cluster.put(leaving)
    cluster.remove("web")
    cluster.run()
    (holder, *_) = sorted(first.gateways)
    node = copy_of(cluster.snapshot.nodes[holder])  # a container takes long to stop
    node.description.leaving_networks.append("net-back")
    cluster.put(node)
    cluster.run(60)
    again = Network(id="again")
    again.spec.annotations.name = "back"
    again.spec.ipam.add(subnet=first.subnet)
    cluster.put(again)
    cluster.create(service_spec("web2", networks=("again",)))
    cluster.run()
    assert "net-back" in cluster.snapshot.networks
    assert "Network back has no subnet" in cluster.tasks("web2")[0].status.err
    node = copy_of(cluster.snapshot.nodes[holder])
    del node.description.leaving_networks[:]
    cluster.put(node)
    cluster.run()
    assert cluster.snapshot.networks["again"].subnet == first.subnet
    assert len(cluster.running("web2")) == 1


def test_from_creation_to_assignment_is_one_plan() -> None:
    cluster = with_service()
    made = plan(cluster, {"s-web"})
    tasks = [change.object.task for change in made.changes if change.kind == ObjectKind.OBJECT_KIND_TASK]
    assert [task.status.state for task in tasks] == [TaskState.TASK_STATE_ASSIGNED] * 3
    assert all(attachment.address for task in tasks for attachment in task.networks)
    networks = [change.object.network for change in made.changes if change.kind == ObjectKind.OBJECT_KIND_NETWORK]
    assert all(set(network.gateways) == {"n1", "n2", "n3"} for network in networks)


def test_each_prefix_of_the_changes_is_valid() -> None:
    cluster = with_service()
    kinds = [change.kind for change in plan(cluster, planner.ALL).changes]
    assert kinds == sorted(
        kinds, key=[ObjectKind.OBJECT_KIND_NETWORK, ObjectKind.OBJECT_KIND_SERVICE, ObjectKind.OBJECT_KIND_TASK].index
    )


def test_assigned_tasks_are_indexed_as_if_put_one_by_one() -> None:
    cluster = with_service(replicas=7)
    spec = copy_of(cluster.service("web").spec)
    spec.task.resources.reservations.memory_bytes = 2**20
    cluster.set_spec("web", spec)
    txn = PlanningTransaction(cluster.snapshot, cluster.now, (f"p{n}" for n in itertools.count()))
    orchestrate(txn, "s-web")
    waiting = list(txn.unassigned.values())
    assert len(place(txn, waiting)) == 7
    assert index_drift(txn) == []
    assert {task.id for task in txn.tasks_on_node("n1").values()} < {task.id for task in waiting}


def test_changes_have_the_versions_they_were_decided_on() -> None:
    cluster = with_service()
    made = plan(cluster, planner.ALL)
    service = cluster.service("web")
    versions = {change.id: change.expected_version for change in made.changes}
    assert versions["s-web"] == service.meta.version.index
    assert versions["p1"] == 0
    service.spec.task.container.image = "meanwhile"
    cluster.put(Service(id="s-web", spec=service.spec, meta=service.meta))
    outcome = cluster.propose(made.changes)
    assert isinstance(outcome, Conflict)
    assert outcome.stale


def test_without_dirty_objects_there_are_no_changes() -> None:
    cluster = with_service()
    assert plan(cluster, set()).changes == []
    assert plan(cluster, {"unknown", FREED}).changes == []


def test_planning_the_result_changes_nothing() -> None:
    cluster = with_service()
    cluster.commit(plan(cluster, planner.ALL).changes)
    assert plan(cluster, planner.ALL).changes == []


def test_batches_are_small_and_complete() -> None:
    made = plan(with_service(replicas=50), planner.ALL)
    batches = list(split_changes(made.changes, max_size_bytes=2000))
    assert len(batches) > 3
    assert [change for batch in batches for change in batch] == made.changes
    assert all(sum(change.ByteSize() for change in batch) <= 2000 for batch in batches)
    assert [len(batch) for batch in split_changes(made.changes, max_size_bytes=1)] == [1] * len(made.changes)


def test_a_plan_says_when_to_plan_again() -> None:
    cluster = with_service(replicas=1)
    cluster.run()
    cluster.end_task(cluster.running("web")[0])
    made = plan(cluster, {"s-web"})
    assert made.wake_at is not None
    assert ns(made.wake_at) == cluster.now_ns + 5 * SECOND_NS
    timers = planner.Timers()
    timers.update(made)
    assert timers.due(cluster.now) == set()
    assert timers.due(made.wake_at) == {"s-web"}
    timers.update(planner.Plan(planned=frozenset({"s-web"})))
    assert timers.next_at() is None


def test_dirty_ids() -> None:
    cluster = with_service(replicas=1)
    cluster.run()
    before = cluster.snapshot
    cluster.end_task(cluster.running("web")[0])
    happened = events_between(before, cluster.snapshot)
    assert [event.action for event in happened] == [Action.UPDATE]
    assert dirty_ids(happened, cluster.snapshot) == {"s-web", FREED}
    before = cluster.snapshot
    cluster.add_node("n9")
    assert dirty_ids(events_between(before, cluster.snapshot), cluster.snapshot) == {"n9"}
    before = cluster.snapshot
    cluster.remove_node("n9")
    (event,) = events_between(before, cluster.snapshot)
    assert (event.action, event.new) == (Action.REMOVE, None)


def dirty_while_starting(cluster: SimulatedCluster) -> set[str]:
    """What became dirty while the assigned tasks started, without a plan in between."""
    dirty: set[str] = set()
    before = cluster.snapshot
    while cluster.step_workers():
        dirty |= dirty_ids(events_between(before, cluster.snapshot), cluster.snapshot)
        before = cluster.snapshot
    return dirty


def test_tasks_that_start_as_planned_make_nothing_dirty() -> None:
    cluster = with_service()
    cluster.plan_until_done()
    assert dirty_while_starting(cluster) == set()
    assert len(cluster.running("web")) == 3


def depended_on(cluster: SimulatedCluster) -> None:
    spec = service_spec("front")
    spec.depends_on.add(service="web", condition=ServiceDependency.CONDITION_HEALTHY)
    cluster.create(spec)


def updated(cluster: SimulatedCluster) -> None:
    cluster.run()
    cluster.update("web", image="app:2")


def replaced(cluster: SimulatedCluster) -> None:
    cluster.run()
    cluster.end_task(cluster.running("web")[0])
    cluster.now_ns += 10 * SECOND_NS


@pytest.mark.parametrize("happens", [depended_on, updated, replaced])
def test_starting_tasks_that_something_waits_for_are_planned(
    happens: Callable[[SimulatedCluster], None],
) -> None:
    cluster = with_service()
    happens(cluster)
    cluster.plan_until_done()
    assert "s-web" in dirty_while_starting(cluster)


# Invariants


def put_wanted(txn: Transaction, task_id: str, slot: int = 1, address: str = "") -> None:
    task = Task(id=task_id, service_id="s", slot=slot, node_id="n", desired_state=TaskState.TASK_STATE_RUNNING)
    task.status.state = TaskState.TASK_STATE_RUNNING
    if address:
        task.networks.add(network_id="net", address=address)
    txn.put(ObjectKind.OBJECT_KIND_TASK, task)


def three_in_a_slot(txn: Transaction) -> None:
    for task_id in "abc":
        put_wanted(txn, task_id)


def unrelated_tasks_in_a_slot(txn: Transaction) -> None:
    put_wanted(txn, "a")
    put_wanted(txn, "b")


def the_same_address(txn: Transaction) -> None:
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="net", subnet="10.0.0.0/24", gateways={"n": "10.0.0.9"}))
    put_wanted(txn, "a", address="10.0.0.9")


def an_address_outside(txn: Transaction) -> None:
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="net", subnet="10.0.0.0/24"))
    put_wanted(txn, "a", address="10.0.0.1")


def overlapping_subnets(txn: Transaction) -> None:
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="a", subnet="10.0.0.0/24"))
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="b", subnet="10.0.0.128/25"))


def the_same_vni(txn: Transaction) -> None:
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="a", vni=5000))
    txn.put(ObjectKind.OBJECT_KIND_NETWORK, Network(id="b", vni=5000))


def the_same_name_and_port(txn: Transaction) -> None:
    for service_id in "ab":
        service = Service(id=service_id)
        service.spec.annotations.name = "web"
        service.spec.endpoint.ports.add(target_port=80, published_port=80)
        txn.put(ObjectKind.OBJECT_KIND_SERVICE, service)


@pytest.mark.parametrize(
    ("wrong", "words"),
    [
        (three_in_a_slot, "has 3 wanted tasks"),
        (unrelated_tasks_in_a_slot, "neither replaces the other"),
        (the_same_address, "allocated 2 times"),
        (an_address_outside, "is outside the range of network net"),
        (overlapping_subnets, "overlap"),
        (the_same_vni, "VXLAN id 5000"),
        (the_same_name_and_port, "2 services are named web"),
        (the_same_name_and_port, "port tcp/80 is published by 2"),
    ],
)
def test_violations_are_found(wrong: Callable[[Transaction], None], words: str) -> None:
    txn = Transaction(Snapshot())
    wrong(txn)
    assert any(words in text for text in violations(txn)), violations(txn)


def test_other_violations_are_found() -> None:
    txn = Transaction(Snapshot())
    put_wanted(txn, "a")
    assert unsettled(txn) == ["Task a is wanted on node n, which does not exist."]
    later = Transaction(txn)
    back = Task(id="a", service_id="s", slot=1, desired_state=TaskState.TASK_STATE_READY)
    later.put(ObjectKind.OBJECT_KIND_TASK, back)
    assert len(backward_steps(txn, later)) == 2
    txn.unassigned = txn.unassigned.set("x", back)
    assert index_drift(txn) == ["unassigned"]


def test_a_node_that_is_down_keeps_its_tasks_with_on_disconnect_keep() -> None:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("web", replicas=2)
    spec.task.on_disconnect = spec.task.ON_DISCONNECT_KEEP
    cluster.create(spec)
    cluster.run()
    cluster.lose("n1")
    cluster.run(60)
    assert {task.node_id for task in cluster.wanted("web")} == {"n1", "n2"}
    assert len(cluster.wanted("web")) == 2
    cluster.connect("n1")
    cluster.run()
    assert cluster.nodes_of("web") == ["n1", "n2"]


def test_tasks_of_a_node_that_stays_down_are_orphaned() -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    cluster.lose("n1")
    cluster.run(23 * 3600)
    states = {task.status.state for task in cluster.tasks("web") if task.node_id == "n1"}
    assert states == {TaskState.TASK_STATE_RUNNING}
    cluster.run(2 * 3600)
    states = {task.status.state for task in cluster.tasks("web") if task.node_id == "n1"}
    assert states == {TaskState.TASK_STATE_ORPHANED}


def test_a_disconnected_node_keeps_its_tasks() -> None:
    cluster = SimulatedCluster("n1", "n2")
    cluster.create(service_spec("web", replicas=2))
    cluster.run()
    node = Node()
    node.CopyFrom(cluster.snapshot.nodes["n1"])
    node.status.state = NodeState.NODE_STATE_DISCONNECTED
    node.status.since.CopyFrom(timestamp(cluster.now_ns))
    cluster.put(node)
    cluster.run(60)
    assert len(cluster.wanted("web")) == 2
    assert {task.node_id for task in cluster.wanted("web")} == {"n1", "n2"}


def test_many_dirty_services_take_several_plans() -> None:
    cluster = SimulatedCluster("n1")
    for name in ("a", "b", "c"):
        cluster.create(service_spec(name, replicas=3))
    cluster.run()
    services = set(cluster.snapshot.services)
    now, later = planner.split_dirty(cluster.snapshot, services | {"n1"}, max_tasks=4)
    assert len(now & services) == 2
    assert now | later == services | {"n1"}
    assert "n1" in now
    assert planner.split_dirty(cluster.snapshot, services, max_tasks=9) == (services, set())


def test_tasks_that_are_yet_to_be_created_count_for_the_size_of_a_plan() -> None:
    cluster = SimulatedCluster("n1")
    for name in ("a", "b", "c"):
        cluster.create(service_spec(name, replicas=3))
    assert not cluster.snapshot.tasks
    now, later = planner.split_dirty(cluster.snapshot, set(cluster.snapshot.services), max_tasks=4)
    assert (len(now), len(later)) == (2, 1)
