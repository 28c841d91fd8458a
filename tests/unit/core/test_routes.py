"""The route table, and what follows from it for tasks and nodes."""

import pytest
from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.objects_pb2 import Secret
from swarm_api.routing_pb2 import RouteAssignment, RoutingConfig
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, PortConfig, Share, UpdateConfig
from swarm_manager.core.dispatch import Assignments
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.routes.targets import canary_weights
from swarm_manager.core.state.objects import copy_of
from swarm_manager.store.managers import cluster_of
from swarm_worker.core.assignments import AssignmentSet

from tests.unit.core.simulated import SimulatedCluster, service_spec

HOST = "shop.example.com"
USER = "ann:$2y$05$" + "a" * 53


def routed(name: str, host: str = HOST, *, path: str = "", replicas: int = 1) -> ServiceSpec:
    spec = service_spec(name, replicas=replicas)
    spec.routes.add(hosts=[host], path=path)
    return spec


def labelled(name: str, host: str = HOST) -> ServiceSpec:
    spec = service_spec(name)
    spec.annotations.labels["traefik.http.routers.site.rule"] = f"Host(`{host}`)"
    return spec


def router(name: str, mode: PortConfig.PublishMode.ValueType = PortConfig.PUBLISH_MODE_INGRESS) -> ServiceSpec:
    spec = service_spec(name)
    spec.endpoint.ports.add(target_port=443, published_port=443, publish_mode=mode)
    return spec


def running(*specs: ServiceSpec) -> SimulatedCluster:
    swarm = SimulatedCluster("n1", "n2")
    for spec in specs:
        swarm.create(spec)
    swarm.run()
    return swarm


def configure(swarm: SimulatedCluster, config: RoutingConfig) -> None:
    cluster = copy_of(cluster_of(swarm.snapshot))
    cluster.spec.routing.CopyFrom(config)
    swarm.put(cluster)
    swarm.run(60)


def sent(swarm: SimulatedCluster, node_id: str = "n1") -> list[RouteAssignment]:
    assignments = swarm.workers[node_id].assignments
    routes = [item.route for item in assignments.values() if item.HasField("route")]
    assert ("proxy" in assignments) == bool(routes)
    return routes


def shares(swarm: SimulatedCluster) -> list[float]:
    (status,) = route_statuses(swarm.snapshot, swarm.now_ns)
    return sorted(target.share for target in status.targets)


def test_only_the_first_route_replaces_tasks() -> None:
    swarm = running(service_spec("web", replicas=2))
    assert not sent(swarm)
    swarm.set_spec("web", routed("web", replicas=2))
    swarm.run(60)
    assert (shares(swarm), sent(swarm)[0].route.port) == ([0.5, 0.5], 80)
    tasks = swarm.running("web")
    for spec in (routed("web", "other.example.com", replicas=2), service_spec("web", replicas=2)):
        swarm.set_spec("web", spec)
        swarm.run(60)
        assert (swarm.running("web"), len(sent(swarm))) == (tasks, len(spec.routes))


def test_the_table_stays_while_no_route_changes() -> None:
    swarm = running(routed("web"))
    table = route_table(swarm.snapshot)
    swarm.update("web", replicas=3, image="app:2")
    swarm.run(60)
    assert route_table(swarm.snapshot) is table


@pytest.mark.parametrize("mode", PortConfig.PublishMode.values())
def test_labels_count_when_they_are_on_and_no_other_router_runs(mode: PortConfig.PublishMode.ValueType) -> None:
    swarm = running(labelled("web"))
    assert not sent(swarm)
    swarm.create(router("traefik", mode))
    configure(swarm, RoutingConfig(read_labels=True))
    assert not sent(swarm)
    assert not swarm.running("web")[0].networks
    swarm.remove("traefik")
    swarm.run(60)
    assert (len(sent(swarm)), shares(swarm)) == (1, [1.0])


def test_a_failure_after_a_first_label_restores_no_older_image() -> None:
    swarm = running(service_spec("web"))
    swarm.update("web", image="app:2")
    configure(swarm, RoutingConfig(read_labels=True))
    spec = labelled("web")
    spec.task.container.image, spec.update.failure_action = "app:2", UpdateConfig.FAILURE_ACTION_ROLLBACK
    swarm.set_spec("web", spec)
    swarm.run()
    swarm.end_task(swarm.running("web")[0])
    swarm.run(60)
    assert (swarm.service("web").spec, shares(swarm)) == (spec, [1.0])


def test_only_constraints_choose_the_routing_nodes() -> None:
    swarm = running(routed("web"))
    configure(swarm, RoutingConfig(constraints=["node.labels.edge==yes"]))
    assert route_statuses(swarm.snapshot, swarm.now_ns)[0].judgement.state == "no proxy"
    node = copy_of(swarm.snapshot.nodes["n2"])
    node.spec.annotations.labels["edge"] = "yes"
    swarm.put(node)
    swarm.set_availability("n2", NODE_AVAILABILITY_DRAIN)
    assert (len(sent(swarm, "n1")), len(sent(swarm, "n2"))) == (0, 1)


def test_an_automatic_rollback_takes_no_host_name_back() -> None:
    swarm = running(routed("first"))
    swarm.run(60)
    moved = routed("first", "new.example.com")
    moved.task.container.image, moved.update.failure_action = "app:2", UpdateConfig.FAILURE_ACTION_ROLLBACK
    swarm.set_spec("first", moved)
    swarm.create(routed("second"))
    swarm.run()
    swarm.end_task(swarm.running("first")[0])
    swarm.run(60)
    assert [route.service for route in sent(swarm)] == ["second"]
    assert route_statuses(swarm.snapshot, swarm.now_ns)[0].judgement.state == "conflict"


def test_a_route_is_closed_until_its_secret_has_users() -> None:
    spec = routed("web")
    spec.routes[0].basic_auth.secret = "users"
    swarm = running(spec)
    for data in (b"hunter2", USER.encode()):
        assert sent(swarm)[0].closed
        secret = copy_of(swarm.snapshot.secrets.get("users") or Secret(id="users"))
        secret.spec.annotations.name, secret.spec.data = "users", data
        swarm.put(secret)
        assert data[:7].decode() not in str(route_statuses(swarm.snapshot, swarm.now_ns))
    assert (sent(swarm)[0].closed, sent(swarm)[0].route.basic_auth.users[:]) == (False, [USER])


def test_a_canary_gets_its_share_and_old_tasks_keep_their_port() -> None:
    swarm = running(routed("web", replicas=3))
    spec = routed("web", replicas=3)
    spec.task.container.image, spec.routes[0].port = "app:2", 3000
    swarm.set_spec("web", spec, Share(percent=10))
    swarm.run(60)
    assert shares(swarm) == pytest.approx([0.1, 0.45, 0.45])
    old = {task.id: 80 for task in swarm.running("web") if task.spec.container.image == "app:1"}
    assert (sent(swarm)[0].route.port, dict(sent(swarm)[0].ports)) == (3000, old)


def test_weights_meet_every_share() -> None:
    for percent in range(1, 100):
        for canaries, others in ((1, 1), (1, 2), (3, 7)):
            canary, other = canary_weights(percent, canaries, others)
            assert 0 < min(canary, other) <= max(canary, other) <= 256
            assert 100 * canary * canaries / (canary * canaries + other * others) == pytest.approx(percent, abs=0.1)


def test_a_node_resumes_its_routes_with_a_new_leader() -> None:
    swarm, held = running(routed("web"), routed("api", "api.example.com")), AssignmentSet()

    def connect() -> set[str]:
        leader = Assignments(swarm.snapshot)
        wanted = leader.for_node("n1")
        known = leader.recognized(wanted, held.digests)
        message = SessionMessage(full=True, resumed=known.parts, digests=wanted.digests())
        message.MergeFromString(leader.differences.between(known, wanted))
        held.apply(message)
        assert held.items == dict(wanted)
        return set(known.parts)

    connect()
    swarm.update("web", replicas=4)
    swarm.run()
    assert connect() >= {"route", "proxy"}
    swarm.set_spec("api", service_spec("api"))
    assert "route" not in connect()


@pytest.mark.parametrize(("versions", "is_sticky"), [(["0.8.0", "0.8.1"], True), (["0.8.1", "0.8.1"], False)])
def test_a_browser_stays_with_one_manager_while_their_versions_differ(versions: list[str], is_sticky: bool) -> None:
    swarm = running()
    cluster = copy_of(cluster_of(swarm.snapshot))
    cluster.spec.web.enabled = True
    swarm.put(cluster)
    configure(swarm, RoutingConfig(web_host=HOST))
    for number, version in enumerate(versions, start=1):
        node = copy_of(swarm.snapshot.nodes[f"n{number}"])
        node.manager_address = f"10.0.0.{number}:2377"
        node.description.raftswarm_version = version
        swarm.put(node)
    swarm.run()
    (page,) = sent(swarm)
    assert (len(page.addresses), bool(page.route.sticky_cookie)) == (2, is_sticky)


def test_the_proof_for_the_web_page_is_not_saved_on_a_node() -> None:
    swarm, held = running(), AssignmentSet()
    configure(swarm, RoutingConfig(web_host=HOST))
    held.apply(SessionMessage(full=True, set=swarm.workers["n1"].assignments.values()))
    (proof,) = sent(swarm)[0].route.request_headers.values()
    assert proof not in str(held.saved())


@pytest.mark.parametrize("host", [HOST, "new.example.com"])
@pytest.mark.parametrize("new_path", ["/manage", "/admin", "/admin/users"])
def test_a_path_keeps_its_password_while_the_release_serves_that_had_it(host: str, new_path: str) -> None:
    def guarded() -> set[str]:
        return {item.route.path for item in sent(swarm) if item.route.basic_auth.users and host in item.route.hosts}

    old, new = routed("web", replicas=2), routed("web", host, replicas=2)
    old.routes.add(hosts=[HOST], path="/admin").basic_auth.users.append(USER)
    new.routes.add(hosts=[host], path=new_path)
    new.task.container.image = "app:2"
    swarm = running(old)
    for worker in swarm.workers.values():
        worker.stuck.add("app:2")
    swarm.set_spec("web", new)
    assert guarded() == {"/admin", new_path} - {"/manage"}
    swarm.run(60)
    assert guarded() == {"/admin", new_path} - {"/manage"}
    swarm.update("web", image="app:3")
    swarm.run(60)
    assert not guarded()
