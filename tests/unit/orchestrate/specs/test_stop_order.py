"""Services that end together end in reverse order of their dependencies."""

from collections.abc import Callable

import pytest
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec import modes
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, RestartPolicy
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec

pytestmark = pytest.mark.rest

End = Callable[..., None]
CHAIN = ("db", "api", "web")


def change(cluster: SimulatedCluster, names: tuple[str, ...], edit: Callable[[Service], object]) -> None:
    services = [copy_of(cluster.service(name)) for name in names]
    for service in services:
        edit(service)
    cluster.put(*services)
    cluster.run()


def stop(cluster: SimulatedCluster, *names: str) -> None:
    change(cluster, names, lambda service: modes.stop(service.spec))


def remove(cluster: SimulatedCluster, *names: str) -> None:
    change(cluster, names, lambda service: setattr(service, "pending_delete", True))


either_end = pytest.mark.parametrize("end", [stop, remove])


@pytest.fixture(params=[False, True], ids=["one leader", "a new leader for every plan"])
def cluster(request: pytest.FixtureRequest) -> SimulatedCluster:
    """web needs api, which needs the global db. Each has a node of its name, and web's takes its time."""
    made = SimulatedCluster(*CHAIN, new_leaders=request.param)
    network = made.add_network("back")
    for needed, name in zip((None, *CHAIN), CHAIN, strict=False):
        spec = service_spec(name, networks=(network,))
        spec.task.placement.constraints.append(f"node.id=={name}")
        spec.task.restart.condition = RestartPolicy.CONDITION_ON_FAILURE
        if needed:
            spec.depends_on.add(service=needed)
        else:
            getattr(spec, "global").SetInParent()
        made.create(spec)
    made.run(100)
    made.workers["web"].hangs = True
    return made


def serving(cluster: SimulatedCluster) -> list[str]:
    return [name for name in CHAIN if cluster.running(name)]


def names_known_on(cluster: SimulatedCluster, node: str) -> list[str]:
    items = cluster.workers[node].assignments.values()
    return sorted(item.service.name for item in items if item.service.virtual_ip)


@either_end
def test_a_chain_ends_from_its_front(cluster: SimulatedCluster, end: End) -> None:
    end(cluster, *CHAIN)
    assert serving(cluster) == ["db", "api"]
    cluster.workers["web"].hangs, cluster.workers["api"].hangs = False, True
    cluster.run()
    assert serving(cluster) == ["db"]
    assert "db" in names_known_on(cluster, "api")
    cluster.workers["api"].hangs = False
    cluster.run()
    assert serving(cluster) == []
    assert len(cluster.snapshot.services) == (3 if end is stop else 0)


@either_end
def test_the_order_holds_across_a_one_shot_that_has_finished(cluster: SimulatedCluster, end: End) -> None:
    cluster.end_task(cluster.running("api")[0], TASK_STATE_COMPLETE)
    end(cluster, *CHAIN)
    assert serving(cluster) == ["db"]


@either_end
def test_a_dependent_that_stays_holds_nothing(cluster: SimulatedCluster, end: End) -> None:
    end(cluster, "db")
    assert serving(cluster) == ["api", "web"]


@either_end
@pytest.mark.parametrize("fault", [SimulatedCluster.lose, SimulatedCluster.remove_node])
def test_a_dead_node_holds_nothing(cluster: SimulatedCluster, end: End, fault: End) -> None:
    end(cluster, *CHAIN)
    fault(cluster, "web")
    cluster.run()
    assert serving(cluster) == []


@either_end
def test_a_container_that_never_ends_holds_for_a_limited_time(cluster: SimulatedCluster, end: End) -> None:
    end(cluster, *CHAIN)
    cluster.run(39)
    assert serving(cluster) == ["db", "api"]
    cluster.run(2)
    assert serving(cluster) == []


@either_end
def test_a_cycle_ends_at_once(cluster: SimulatedCluster, end: End) -> None:
    change(cluster, ("db",), lambda service: service.spec.depends_on.add(service="web"))
    end(cluster, *CHAIN)
    assert serving(cluster) == []


def test_another_stack_holds_nothing(cluster: SimulatedCluster) -> None:
    change(cluster, ("web",), lambda service: service.spec.annotations.labels.update({STACK_LABEL: "other"}))
    remove(cluster, *CHAIN)
    assert serving(cluster) == []


def test_a_dependent_that_is_started_again_lets_go(cluster: SimulatedCluster) -> None:
    stop(cluster, *CHAIN)
    change(cluster, ("web",), lambda service: modes.start(service.spec))
    assert serving(cluster) == []


def test_a_successor_takes_the_name_of_a_held_service(cluster: SimulatedCluster) -> None:
    successor = Service(id="successor", spec=cluster.service("db").spec)
    remove(cluster, *CHAIN)
    cluster.put(successor)
    cluster.run()
    assert names_known_on(cluster, "web") == ["api", "db"]
