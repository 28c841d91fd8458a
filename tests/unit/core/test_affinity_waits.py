"""A task that waits because of an affinity is placed when another service changes, though no task has ended."""

from swarm_api.spec.affinities import affinity_from_text

from tests.unit.core.simulated import SimulatedCluster, service_spec


def create(cluster: SimulatedCluster, name: str, *affinities: str) -> None:
    spec = service_spec(name)
    spec.task.placement.affinities.extend(map(affinity_from_text, affinities))
    cluster.create(spec)
    cluster.run()


def test_the_service_that_it_follows_comes_later() -> None:
    cluster = SimulatedCluster("n1", "n2")
    create(cluster, "cache", "service == web")
    create(cluster, "web")
    assert cluster.nodes_of("cache") == cluster.nodes_of("web") != []


def test_the_service_that_refused_it_stops_doing_so() -> None:
    cluster = SimulatedCluster("n1")
    create(cluster, "db", "service != web")
    create(cluster, "web")
    assert cluster.nodes_of("web") == []
    cluster.set_spec("db", service_spec("db"))
    cluster.run()
    assert cluster.nodes_of("web") == ["n1"]


def test_the_service_that_it_avoids_gets_another_image() -> None:
    cluster = SimulatedCluster("n1")
    create(cluster, "db")
    create(cluster, "web", f"image != {cluster.service('db').spec.task.container.image}")
    assert cluster.nodes_of("web") == []
    cluster.update("db", image="other:1")
    cluster.run(60)
    assert cluster.nodes_of("web") == ["n1"]
