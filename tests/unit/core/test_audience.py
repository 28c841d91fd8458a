"""How much a commit matters to each node: what is urgent, what a task waits for, and what can join a later message."""

import pytest
from swarm_manager.core.dispatch.affected import Audience, audience_of

from tests.unit.core.simulated import SimulatedCluster, events_between, service_spec
from tests.unit.core.test_routes import routed, router

ALL = {"n1", "n2", "n3"}


def audience_after(cluster: SimulatedCluster, step) -> Audience:
    before = cluster.snapshot
    step()
    return audience_of(before, cluster.snapshot, events_between(before, cluster.snapshot))


def on_n1(spec):
    spec.task.placement.constraints.append("node.id == n1")
    return spec


@pytest.fixture(params=[router, routed])
def cluster(request):
    """A cluster in which all nodes send connections to a task on n1."""
    cluster = SimulatedCluster(*sorted(ALL))
    cluster.create(on_n1(request.param("web")))
    cluster.run()
    return cluster


def test_a_new_task_in_the_ingress_network_is_minor_news_until_it_serves(cluster):
    cluster.update("web", replicas=2)
    placed = audience_after(cluster, cluster.plan)
    assert placed == Audience(urgent=set(), awaited={"n1"}, unawaited=set(), minor=ALL)
    serving = audience_after(cluster, cluster.run)
    assert serving.unawaited == ALL
    assert serving.urgent | serving.awaited <= {"n1"}


def test_all_nodes_must_confirm_that_a_task_gets_no_more_connections(cluster):
    cluster.update("web", replicas=0)
    assert audience_after(cluster, cluster.plan).urgent == ALL


def test_a_new_route_is_not_urgent():
    cluster = SimulatedCluster(*sorted(ALL))
    added = audience_after(cluster, lambda: cluster.create(routed("blog", "blog.example.com")))
    assert (added.urgent, added.unawaited) == (set(), ALL)


def test_a_start_can_wait_for_the_nodes_of_its_other_networks():
    cluster = SimulatedCluster(*sorted(ALL))
    cluster.create(service_spec("web", replicas=3, networks=(cluster.add_network("back"),)))
    cluster.run()
    cluster.update("web", replicas=4)
    assert audience_after(cluster, cluster.plan).awaited == ALL
