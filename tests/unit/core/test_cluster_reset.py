"""A cluster continues with one manager from the state of another."""

from swarm_api.epochs import first_index
from swarm_api.kinds import KINDS
from swarm_api.objects_pb2 import Node, Restoration
from swarm_api.types_pb2 import NodeRole, NodeState, TaskState
from swarm_manager.ca.user_certificates import new_admin
from swarm_manager.core.cluster.reset import ClusterReset, former_managers, reset_cluster, return_period_is_over
from swarm_manager.core.invariants import index_drift, violations
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.codec import dump, load
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.core.state.times import SECOND_NS, ns, timestamp

from tests.unit.core.simulated import SimulatedCluster, service_spec

NOW_NS = 1_800_000_000 * SECOND_NS
EPOCH = 7


def running() -> SimulatedCluster:
    """Two managers and a worker that run a service of six."""
    cluster = SimulatedCluster("m1", "m2", "w1")
    for node_id in ("m1", "m2"):
        node = Node()
        node.CopyFrom(cluster.snapshot.nodes[node_id])
        node.spec.role = node.role = NodeRole.NODE_ROLE_MANAGER
        node.manager_address = f"10.0.0.{node_id[1]}:2377"
        cluster.put(node)
    cluster.put(new_admin("admin"))
    cluster.create(service_spec("web", replicas=6))
    cluster.run()
    return cluster


def sole_manager(node_id: str) -> Node:
    return Node(id=node_id, manager_address="10.9.9.9:2377")


def reset_to(before: Snapshot, node: Node, due_s: float | None = 300) -> ClusterReset:
    restoration = Restoration(epoch=EPOCH, restored_at=timestamp(NOW_NS))
    if due_s is not None:
        restoration.nodes_due.CopyFrom(timestamp(NOW_NS + int(due_s * SECOND_NS)))
    return ClusterReset(node, first_index(EPOCH, before.index), restoration)


def test_all_but_the_managers_is_kept() -> None:
    before = running().snapshot
    after = reset_cluster(before, reset_to(before, sole_manager("new")))
    assert after.index > before.index
    for kind in (kind for kind in KINDS.values() if kind.noun not in ("node", "cluster")):
        assert {o.id: o for o in after.all_of(kind.number)} == {o.id: o for o in before.all_of(kind.number)}
    assert after.requests == before.requests
    assert after.cluster is not None
    assert before.cluster is not None
    assert after.cluster.spec == before.cluster.spec
    assert after.cluster.root_ca == before.cluster.root_ca
    assert violations(after) == []
    assert index_drift(after) == []


def test_the_old_managers_are_workers_that_may_come_back() -> None:
    before = running().snapshot
    after = reset_cluster(before, reset_to(before, sole_manager("new")))
    roles = {n.id: (n.spec.role, n.role, n.manager_address, n.status.state) for n in after.nodes.values()}
    assert (
        roles["m1"]
        == roles["m2"]
        == (NodeRole.NODE_ROLE_WORKER, NodeRole.NODE_ROLE_MANAGER, "", NodeState.NODE_STATE_DISCONNECTED)
    )
    assert roles["w1"][3] == NodeState.NODE_STATE_DISCONNECTED
    assert roles["new"][:3] == (NodeRole.NODE_ROLE_MANAGER, NodeRole.NODE_ROLE_MANAGER, "10.9.9.9:2377")
    assert after.nodes["m1"].meta.version.index == after.index
    assert [n.id for n in former_managers(before, "new")] == ["m1", "m2"]


def test_a_recovered_manager_stays_the_node_it_was_and_the_others_keep_their_state() -> None:
    before = running().snapshot
    survivor = Node()
    survivor.CopyFrom(before.nodes["m1"])
    after = reset_cluster(before, reset_to(before, survivor, due_s=None))
    assert after.nodes["m1"].spec.role == NodeRole.NODE_ROLE_MANAGER
    assert after.nodes["m1"].status == before.nodes["m1"].status
    assert after.nodes["m2"].spec.role == NodeRole.NODE_ROLE_WORKER
    assert after.nodes["m2"].status.state == before.nodes["m2"].status.state
    assert [n.id for n in former_managers(before, "m1")] == ["m2"]


def test_it_is_written_and_read_like_any_state() -> None:
    before = running().snapshot
    after = reset_cluster(before, reset_to(before, sole_manager("new")))
    again = load(b"".join(dump(after)))
    assert again.index == after.index
    assert again.cluster == after.cluster


def restored(cluster: SimulatedCluster) -> None:
    """The simulated cluster continues from its own state, as if restored; no node has returned yet."""
    before = cluster.snapshot
    cluster.snapshot = reset_cluster(before, reset_to(before, sole_manager("new")))
    cluster.now_ns = cluster.snapshot.clock_ns
    assert violations(cluster.snapshot) == []


def test_nothing_is_moved_from_nodes_that_may_come_back() -> None:
    cluster = running()
    tasks = {t.id for t in cluster.wanted("web")}
    restored(cluster)
    cluster.run(60)
    assert {t.id for t in cluster.wanted("web")} == tasks
    assert all(t.status.state == TaskState.TASK_STATE_RUNNING for t in cluster.wanted("web"))


def test_what_is_not_back_is_not_said_to_run() -> None:
    cluster = running()
    assert progress(cluster.snapshot, cluster.wanted("web")[0].service_id).running == 6
    restored(cluster)
    service = cluster.wanted("web")[0].service_id
    said = progress(cluster.snapshot, service)
    assert (said.wanted, said.running) == (6, 0)
    assert "not back since the cluster was restored" in said.waiting_for
    back = Node()
    back.CopyFrom(cluster.snapshot.nodes["w1"])
    back.status.state = NodeState.NODE_STATE_READY
    cluster.put(back)
    assert progress(cluster.snapshot, service).running == len(cluster.snapshot.tasks_on_node("w1"))


def test_a_job_that_is_not_back_is_not_said_to_run() -> None:
    cluster = running()
    spec = service_spec("job")
    spec.replicated_job.total_completions = 2
    cluster.create(spec)
    cluster.run()
    job = cluster.wanted("job")[0].service_id
    assert progress(cluster.snapshot, job).running == 2
    restored(cluster)
    said = progress(cluster.snapshot, job)
    assert (said.wanted, said.running) == (2, 0)
    assert "not back since the cluster was restored" in said.waiting_for


def test_no_new_task_is_given_to_a_node_that_has_not_come_back() -> None:
    cluster = running()
    restored(cluster)
    cluster.create(service_spec("late", replicas=1))
    cluster.run(10)
    assert [t.node_id for t in cluster.wanted("late")] == [""]


def test_the_time_to_come_back_ends() -> None:
    before = running().snapshot
    after = reset_cluster(before, reset_to(before, sole_manager("new"), due_s=300))
    assert not return_period_is_over(after, NOW_NS + 299 * SECOND_NS)
    assert return_period_is_over(after, NOW_NS + 300 * SECOND_NS)
    assert return_period_is_over(before, 0)
    assert after.cluster is not None
    assert ns(after.cluster.restoration.restored_at) == NOW_NS
