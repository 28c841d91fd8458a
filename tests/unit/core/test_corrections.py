"""Services that cannot run: a corrected placement reaches them, and until then they do not fill the state."""

import itertools

import pytest
from swarm_api.spec.affinities import affinity_from_text
from swarm_api.specs_pb2 import Placement
from swarm_api.types_pb2 import Platform
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec

pytestmark = pytest.mark.rest

MISTAKES = {
    "constraint": Placement(constraints=["node.labels.disk==sdd"]),
    "max replicas": Placement(max_replicas=1),
    "affinity": Placement(affinities=[affinity_from_text("service==absent")]),
    "platform": Placement(platforms=[Platform(os="plan9")]),
}


@pytest.mark.parametrize("mistakes", list(itertools.permutations(MISTAKES, 2)), ids=" then ".join)
def test_waiting_tasks_have_the_placement_of_their_service(mistakes: tuple[str, str]) -> None:
    cluster = SimulatedCluster("n1", "n2")
    spec = service_spec("web", replicas=3)
    spec.task.placement.CopyFrom(MISTAKES[mistakes[0]])
    cluster.create(spec)
    for placement in (MISTAKES[mistakes[1]], Placement()):
        cluster.run(30)
        assert len(cluster.running("web")) < 3
        service = copy_of(cluster.service("web"))
        service.spec.task.placement.CopyFrom(placement)
        cluster.put(service)
    cluster.run(30)
    assert len(cluster.running("web")) == 3


@pytest.mark.long
def test_an_hour_of_crashes_without_a_delay_is_slowed_down_and_leaves_few_tasks() -> None:
    cluster = SimulatedCluster("n1")
    spec = service_spec("web")
    spec.task.restart.delay.FromSeconds(0)
    cluster.create(spec)
    crashes = 0
    for _ in range(720):
        cluster.run(5)
        for task in cluster.running("web"):
            cluster.end_task(task)
            crashes += 1
    assert 30 < crashes < 120
    assert len(cluster.snapshot.tasks) < 10
    assert cluster.snapshot.index < 1000  # entries of the log
