"""What is predicted of a change to nodes is what the planner then does."""

import pytest
from swarm_api.control_pb2 import WaitDrainedResponse
from swarm_api.kinds import name_of
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_AVAILABILITY_MAINTENANCE,
    NODE_AVAILABILITY_PAUSE,
    Mount,
    NodeAvailability,
    RestartPolicy,
)
from swarm_manager.core.node_changes.drain import drain_verdict
from swarm_manager.core.node_changes.evacuation import evacuation
from swarm_manager.core.node_changes.impact import (
    NodeChanges,
    cost_of_leaving,
    describe_outage,
    describe_stranded,
    impact,
)
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


def mounting(name: str, *volumes: str) -> ServiceSpec:
    spec = service_spec(name)
    for volume in volumes:
        spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=volume, target=f"/{volume}")
    return spec


def all_on_n1(*specs: ServiceSpec) -> SimulatedCluster:
    cluster = SimulatedCluster("n1")
    for spec in specs:
        cluster.create(spec)
    cluster.run()
    cluster.add_node("n2")
    cluster.add_node("n3")
    cluster.run()
    return cluster


def change(
    cluster: SimulatedCluster, *node_ids: str, to: NodeAvailability.ValueType = NODE_AVAILABILITY_DRAIN
) -> NodeChanges:
    nodes = {node_id: copy_of(cluster.snapshot.nodes[node_id]) for node_id in node_ids}
    for node in nodes.values():
        node.spec.availability = to
    return nodes


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_services_that_are_named_go_down_and_no_others(is_removed: bool) -> None:
    pinned, agent, probe = service_spec("pinned"), mounting("agent", "logs"), service_spec("probe")
    for spec in (pinned, probe):
        spec.task.placement.constraints.append("node.id==n1")
    for spec in (agent, probe):
        getattr(spec, "global").SetInParent()
    sidecar = service_spec("sidecar", networks=("service:db",))
    specs = [mounting("db", "data-{{.Task.Slot}}"), sidecar, pinned, agent, probe, service_spec("web")]
    cluster = all_on_n1(*specs)
    found = impact(cluster.snapshot, {"n1": None} if is_removed else change(cluster, "n1"))
    assert [name_of(entry.volume) for entry in found.stranded] == (["data-1", "logs"] if is_removed else ["data-1"])

    cluster.remove_node("n1") if is_removed else cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.run(60)
    down = sorted(spec.annotations.name for spec in specs if not cluster.running(spec.annotations.name))
    assert [name_of(outage.service) for outage in found.outages] == down == ["db", "pinned", "probe", "sidecar"]
    assert [task.service_annotations.name for task in found.moving] == ["web"]
    assert sorted(task.service_annotations.name for task in found.stopping) == ["agent", *down]


def test_tasks_of_nodes_that_change_together_compete_for_the_room_that_is_left() -> None:
    spec = service_spec("web", replicas=2)
    spec.task.placement.max_replicas = 1
    cluster = all_on_n1(spec)
    assert not impact(cluster.snapshot, change(cluster, "n1")).outages
    (outage,) = impact(cluster.snapshot, change(cluster, *cluster.nodes_of("web"))).outages
    assert len(outage.tasks) == 1 and "limit of 1 replica" in outage.reason


def test_a_pause_strands_data_without_an_outage_and_maintenance_costs_nothing() -> None:
    cluster = all_on_n1(mounting("db", "data"))
    assert list(map(len, impact(cluster.snapshot, change(cluster, "n1", to=NODE_AVAILABILITY_PAUSE)))) == [1, 0, 0, 0]
    assert impact(cluster.snapshot, change(cluster, "n1", to=NODE_AVAILABILITY_MAINTENANCE)) == ([], [], [], [])


def test_data_without_a_service_are_named_when_their_node_leaves() -> None:
    cluster = all_on_n1(mounting("db", "data"))
    cluster.remove("db")
    cluster.run()
    assert cost_of_leaving(cluster.snapshot, "n1") == ["Volume data stays on n1, out of reach."]


def test_volumes_of_one_task_move_together_and_moves_are_spread() -> None:
    pinned = mounting("pinned", "stays")
    pinned.task.placement.constraints.append("node.id==n1")
    cluster = all_on_n1(mounting("db", "data", "wal"), mounting("mail", "spool"), pinned)
    changes = change(cluster, "n1")
    moves = list(evacuation(cluster.snapshot, changes, impact(cluster.snapshot, changes).stranded))
    assert sorted(list(move.volumes) for move in moves) == [["data", "wal"], ["spool"]]
    assert {move.target for move in moves} == {"n2", "n3"}


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("condition", [RestartPolicy.CONDITION_ANY, RestartPolicy.CONDITION_NONE])
def test_sidecars_follow_their_partners(replicas: int, condition: RestartPolicy.Condition.ValueType) -> None:
    sidecar = service_spec("sidecar", replicas=replicas, networks=("service:vpn",))
    sidecar.task.restart.condition = condition
    cluster = all_on_n1(service_spec("vpn", replicas=replicas), sidecar)
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.run(60)
    assert cluster.nodes_of("sidecar") == cluster.nodes_of("vpn")
    assert drain_verdict(cluster.snapshot, "n1", bool).verdict == WaitDrainedResponse.VERDICT_DRAINED


def test_a_task_that_waited_before_does_not_block_a_drain() -> None:
    nowhere = service_spec("nowhere")
    nowhere.task.placement.constraints.append("node.id==n9")
    cluster = all_on_n1(service_spec("web"), nowhere)
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    assert drain_verdict(cluster.snapshot, "n1", bool).verdict == WaitDrainedResponse.VERDICT_WAITING
    cluster.run(60)
    assert drain_verdict(cluster.snapshot, "n1", bool).verdict == WaitDrainedResponse.VERDICT_DRAINED


def test_what_a_user_may_not_see_counts_without_its_name() -> None:
    cluster = all_on_n1(mounting("payroll", "payroll_data"))
    (stranded,), (outage,), *_ = impact(cluster.snapshot, change(cluster, "n1"))
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.run(60)
    answer = drain_verdict(cluster.snapshot, "n1", lambda _: False)
    said = describe_stranded(cluster.snapshot, stranded, lambda _: False) + describe_outage(outage, lambda _: False)
    assert answer.verdict == answer.VERDICT_BLOCKED and "payroll" not in said + answer.reason
