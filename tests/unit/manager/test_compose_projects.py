"""The containers of a compose project behind the door: their nodes, and their namespace."""

from itertools import permutations

import pytest
from swarm_api import standalone_pb2 as pb
from swarm_api.builds_pb2 import NoteImageRequest
from swarm_api.containers_pb2 import FileChanges
from swarm_api.control_pb2 import MoveVolumesRequest
from swarm_api.objects_pb2 import User
from swarm_api.spec.networks import sharing
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED, PRIVILEGE_POLICY_RESTRICTED
from swarm_api.types_pb2 import NODE_STATE_DOWN
from swarm_manager.control.standalone import StandaloneRpcs
from swarm_manager.core.access.pulled_images import noting_services, pulled_digest
from swarm_manager.core.orchestrate.workloads.container_states import describe
from swarm_manager.core.overview.route_status import route_statuses
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import copy_of
from swarm_manager.relay.move_partner import MovePartner
from swarm_manager.rpc.auth import LOCAL_ADMIN, USER, Caller
from swarm_manager.rpc.authorization import grants

from tests.unit.manager.in_process_manager import door_to
from tests.unit.manager.test_standalone_containers import Cluster

pytestmark = pytest.mark.rest

OLD_ID = "0123456789ab"
ROUTE = {"traefik.enable": "true", "traefik.http.routers.web.rule": "Host(`shop.example.com`)"}
NAMESPACES = {"bob": ["shop"], "eve": ["shop-eu"], "both": ["shop", "shop-eu"]}
BOB, EVE, BOTH = (Caller(USER, name, proof=b"a certificate") for name in NAMESPACES)
IN_THE_NAMESPACE = [(BOB, "shop-web-1"), (BOB, "shop_web"), (LOCAL_ADMIN, "shop_web")]


class Projects(Cluster):
    def __init__(self):
        super().__init__()
        self.caller = LOCAL_ADMIN
        settings = copy_of(self.store.snapshot.cluster)
        settings.spec.routing.read_labels = True
        self.store.put(settings)
        for name, namespaces in NAMESPACES.items():
            roles = [{"role": "deployer", "namespace": namespace} for namespace in namespaces]
            self.store.put(User(id=name, spec={"annotations": {"name": name}, "roles": roles}))

    def by(self, caller):
        self.caller = caller
        return self

    async def ask(self, request, service="StandaloneContainers"):
        path = f"/swarm.v1.{service}/{request.DESCRIPTOR.name.removesuffix('Request')}"
        _, text = await self.call(path, self.caller, request.SerializeToString())
        self.lead()
        return text

    async def add(self, name, *volumes, project="shop", labels=None, container=None, ports=(), **task):
        mounts = [{"type": "TYPE_VOLUME", "source": volume, "target": f"/v{volume}"} for volume in volumes]
        labels = {"com.docker.compose.project": project, **(labels or {})}
        task["container"] = {"image": "busybox:1", "mounts": mounts, "labels": labels, **(container or {})}
        spec = {"annotations": {"name": name}, "task": task, "endpoint": {"ports": ports}}
        return await self.ask(pb.CreateContainerRequest(spec=spec))

    async def rename(self, old, new):
        return await self.ask(pb.UpdateContainerRequest(container=old, name=new))

    async def finds(self, name):
        return not await self.ask(pb.GetContainerRequest(container=name))

    def get(self, name):
        view = self.store.snapshot
        described = (describe(view, service) for service in view.services.values() if not service.pending_delete)
        return next(container for container in described if container.name == name)

    def nodes(self, *names):
        return {self.get(name).task.node_id for name in names}

    def ask_nodes(self, nodes):
        servicer = StandaloneRpcs(self.store, [MovePartner(self.store, nodes)])
        self._door = door_to(
            {**self._handlers, "/swarm.v1.StandaloneContainers/CreateContainer": servicer.CreateContainer}
        )

    def report_created(self, name):
        task = self.get(name).task
        task.status.container.container_id = task.id
        self.store.put(task)
        self.lead()

    def set_policy(self, namespace, policy):
        changed = copy_of(self.store.snapshot.cluster)
        changed.spec.namespace_policies.add(namespace=namespace, policy=policy)
        self.store.put(changed)

    def set_quota(self, **limits):
        changed = copy_of(self.store.snapshot.cluster)
        del changed.spec.namespace_quotas[:]
        changed.spec.namespace_quotas.add(namespace="shop", **limits)
        self.store.put(changed)


@pytest.fixture
def cluster():
    return Projects()


@pytest.mark.parametrize("order", list(permutations(["a", "b", "ab"])))
async def test_a_container_gets_the_volumes_of_two_others_in_any_order(cluster, order):
    for name in order:
        assert not await cluster.add(name, *(f"data-{letter}" for letter in name))
    assert cluster.nodes(*order) in ({"m1"}, {"w1"})


async def test_anonymous_volumes_begin_together_and_further_replicas_are_spread(cluster):
    await cluster.add("a", "")
    await cluster.add("b", standalone={"has_image_volumes": True})
    await cluster.add("a2", "", labels={"com.docker.compose.container-number": "2"})
    assert cluster.nodes("a") == cluster.nodes("b") != cluster.nodes("a2")


async def test_stateless_containers_and_other_projects_are_spread(cluster):
    await cluster.add("db", "data")
    await cluster.add("blog", "posts", project="blog")
    await cluster.add("a")
    await cluster.add("b")
    assert cluster.nodes("db", "blog") == cluster.nodes("a", "b") == {"m1", "w1"}


@pytest.mark.parametrize("operator", ["!=", "!=~"])
async def test_a_constraint_comes_before_the_other_data(cluster, operator):
    await cluster.add("a", "first")
    await cluster.add("b", "second", placement={"constraints": [f"node.id{operator}{cluster.get('a').task.node_id}"]})
    assert cluster.nodes("a", "b") == {"m1", "w1"}


@pytest.mark.parametrize("node", ["m1", "w1"])
async def test_the_advised_move_is_one_that_the_other_users_can_follow(cluster, node):
    await cluster.add("held", "first", placement={"constraints": [f"node.id=={node}"]})
    await cluster.add("free", "second", "third", placement={"constraints": [f"node.id!=~{node}"]})
    await cluster.add("backup", "first", "second")
    *volumes, target = cluster.get("backup").task.status.err.split("volume move ")[1].removesuffix("'.").split()
    assert not await cluster.ask(MoveVolumesRequest(volumes=volumes, target=target), "Control")


@pytest.mark.parametrize("caller", [BOB, LOCAL_ADMIN])
async def test_a_container_that_compose_1_recreated_can_leave_its_node(cluster, caller):
    temporary = f"{OLD_ID}_shop_db_1"
    await cluster.by(caller).add(temporary)
    old = cluster.get(temporary)
    alongside = {"affinities": [{"kind": "container", "pattern": old.service.spec.annotations.name}]}
    await cluster.add("shop_db_1", placement=alongside, restart={"condition": "CONDITION_ANY"})
    await cluster.start("shop_db_1")
    await cluster.ask(pb.RemoveContainerRequest(container=temporary))
    node = copy_of(cluster.store.snapshot.nodes[old.task.node_id])
    node.status.state = NODE_STATE_DOWN
    cluster.store.put(node)
    cluster.lead()
    assert cluster.nodes("shop_db_1") == {"m1", "w1"} - {node.id}


class Engines:
    """Nodes whose containers have these files of their own."""

    def __init__(self, paths):
        self.paths = paths

    async def call(self, node_id, method, requests, over=None):
        for path in self.paths:
            yield FileChanges(changes=[{"path": path}]).SerializeToString()


@pytest.mark.parametrize(("copied", "has_run"), [([], False), (["/key"], False), ([], True)])
async def test_only_an_untouched_partner_follows_the_data_of_its_sidecar(cluster, copied, has_run):
    cluster.by(BOB).ask_nodes(Engines(copied))
    in_vpn = [{"target": sharing("shop_vpn")}]
    await cluster.add("shop_db", "shop_data")
    await cluster.add("shop_vpn")
    cluster.report_created("shop_vpn")
    await cluster.add("shop_probe", networks=in_vpn)
    if has_run:
        await cluster.start("shop_vpn")
    before = cluster.get("shop_vpn").task
    assert not await cluster.add("shop_app", "shop_data", networks=in_vpn)
    cluster.report_created("shop_vpn")
    if copied or has_run:
        assert cluster.get("shop_vpn").task.id == before.id
        node = cluster.get("shop_vpn").node_name
        assert f"volume move shop_data {node}" in cluster.get("shop_app").task.status.err
    else:
        assert cluster.nodes("shop_vpn", "shop_probe", "shop_app") == cluster.nodes("shop_db") != {before.node_id}


@pytest.mark.parametrize(("caller", "name"), [(BOB, "shop-web-1"), (BOB, "shop_web_1"), (LOCAL_ADMIN, "shop_web")])
async def test_a_recreate_stays_under_the_policy_of_the_namespace(cluster, caller, name):
    cluster.by(caller).set_policy("shop", PRIVILEGE_POLICY_RESTRICTED)
    temporary = f"{OLD_ID}_{name}"
    assert "policy restricted" in await cluster.add(temporary, container={"cap_add": ["SYS_NICE"]})
    assert not await cluster.add(temporary)
    assert not await cluster.rename(temporary, name)
    assert cluster.get(name).task.restricted
    assert not await cluster.rename(name, temporary)
    assert not await cluster.add(name)


def with_memory(mebibytes):
    return {"limits": {"memory_bytes": mebibytes << 20}}


@pytest.mark.parametrize(("caller", "name"), IN_THE_NAMESPACE)
async def test_a_recreate_gets_the_default_memory_limit_and_needs_no_second_share(cluster, caller, name):
    cluster.by(caller).set_quota(max_replicas=1, max_memory_bytes=64 << 20, default_memory_bytes=64 << 20)
    temporary = f"{OLD_ID}_{name}"
    assert not await cluster.add(name)
    assert not await cluster.start(name)
    assert not await cluster.add(temporary)
    assert not await cluster.ask(pb.RemoveContainerRequest(container=name, force=True))
    assert not await cluster.rename(temporary, name)
    assert not await cluster.start(name)
    assert cluster.get(name).task.spec.resources.limits.memory_bytes == 64 << 20


@pytest.mark.parametrize(("caller", "name"), IN_THE_NAMESPACE)
@pytest.mark.parametrize(
    ("quota", "asked", "words"),
    [(200, 300, "--max-memory 300m"), (80, 100, "--max-memory 100m"), (200, 0, "replicas of shop_web")],
)
async def test_a_recreate_that_could_not_start_is_refused_while_the_old_one_runs(
    cluster, caller, name, quota, asked, words
):
    await cluster.by(caller).add(name, resources=with_memory(100))
    assert not await cluster.start(name)
    cluster.set_quota(max_memory_bytes=quota << 20)
    assert words in await cluster.add(f"{OLD_ID}_{name}", resources=with_memory(asked))


async def test_a_quota_that_stops_compose_halfway_says_so(cluster):
    cluster.set_quota(max_services=1)
    assert not await cluster.by(BOB).add("shop-db-1")
    assert "'docker compose ps -a' for others that it has left stopped" in await cluster.add("shop-web-1")


@pytest.mark.parametrize(
    ("name", "project"),
    [("shop-eu-web-1", "shop-eu"), ("shop-web-1", ""), ("db", "shop"), (f"{OLD_ID}_blog_db", "shop"), ("s-a-1", "s")],
)
async def test_a_label_gives_no_name_outside_the_namespace(cluster, name, project):
    assert "may not create" in await cluster.by(BOB).add(name, project=project)
    await cluster.add("shop_own", project=project, standalone={"shown_name": name})
    assert "may not create" in await cluster.rename("shop_own", name)
    assert not await cluster.finds(name)


@pytest.mark.parametrize("name", ["shop-eu-web-1", "shop-eu_web"])
async def test_a_name_like_that_of_another_namespace_takes_nothing_from_it(cluster, name):
    cluster.set_policy("shop-eu", PRIVILEGE_POLICY_PRIVILEGED)
    assert "policy restricted" in await cluster.by(BOB).add(name, container={"privileged": True})
    assert "may not use volume" in await cluster.add(name, "shop-eu_data")
    assert not await cluster.add(name)
    assert not await cluster.by(EVE).finds(name)
    assert not await cluster.add(name, project="shop-eu")
    assert not await cluster.by(BOB).ask(pb.RemoveContainerRequest(container=name))
    assert cluster.get(name).service.spec_changed_by == "eve"


async def test_an_admins_project_stays_outside_the_namespace(cluster):
    cluster.set_policy("shop", PRIVILEGE_POLICY_RESTRICTED)
    shared = {"ports": [{"published_port": 8080, "target_port": 80}], "standalone": {"port_group": "shop/web"}}
    assert not await cluster.by(BOB).add("shop-web-2", **shared)
    assert "already in use" in await cluster.by(LOCAL_ADMIN).add("shop-web-2")
    assert not await cluster.add("shop-web-1", labels=ROUTE, container={"cap_add": ["SYS_NICE"]}, **shared)
    assert not await cluster.start("shop-web-1")
    assert not await cluster.by(BOB).finds("shop-web-1")
    assert not await cluster.finds(cluster.get("shop-web-1").id)
    assert "already in use" in await cluster.add("shop-web-1")
    assert "may not update" in await cluster.start("shop-web-2")
    assert "host name" in await cluster.add(f"{OLD_ID}_shop-web-1", labels=ROUTE)


@pytest.mark.parametrize("caller", [BOB, LOCAL_ADMIN])
async def test_a_recreate_hands_on_the_route(cluster, caller):
    temporary = f"{OLD_ID}_shop-web-1"
    await cluster.by(caller).add("shop-web-1", labels=ROUTE)
    assert not await cluster.add(temporary, labels=ROUTE)
    assert not await cluster.ask(pb.RemoveContainerRequest(container="shop-web-1"))
    assert not await cluster.rename(temporary, "shop-web-1")
    (route,) = route_table(cluster.store.snapshot).routes.values()
    assert route.service_id == cluster.get("shop-web-1").service.id


@pytest.mark.parametrize("caller", [BOB, LOCAL_ADMIN])
async def test_scaled_containers_share_their_route_and_can_change_it(cluster, caller):
    names = ["shop-web-1", "shop-web-2", "shop-web-3"]
    labels = ROUTE | {"com.docker.compose.service": "web"}

    def shared_route():
        (status,) = route_statuses(cluster.store.snapshot, 0)
        assert {target.task_id for target in status.targets} == {cluster.get(name).task.id for name in names}
        return status.route

    for name in names:
        assert not await cluster.by(caller).add(name, labels=labels)
    assert shared_route().port == 80
    assert "host name" in await cluster.by(EVE).add("shop-eu-web-1", labels=labels, project="shop-eu")
    labels["traefik.http.services.web.loadbalancer.server.port"] = "8080"
    for name in reversed(names):
        assert not await cluster.by(caller).add(f"{OLD_ID}_{name}", labels=labels)
        assert not await cluster.ask(pb.RemoveContainerRequest(container=name))
        assert not await cluster.rename(f"{OLD_ID}_{name}", name)
    assert shared_route().port == 8080


async def test_an_empty_anonymous_volume_is_handed_on_only_within_the_namespace(cluster):
    volume = "a" * 64
    await cluster.by(BOB).add("shop-db-1", "")
    task = cluster.get("shop-db-1").task
    task.status.container.anonymous_volumes.add(name=volume, target="/v")
    cluster.store.put(task)
    for name in ("shop-db-2", "shop-db-3"):
        assert "may not use" in await cluster.by(EVE).add("shop-eu-db-1", volume, project="shop-eu")
        assert not await cluster.by(BOB).add(name, volume)


async def test_a_pull_chooses_no_image_for_other_namespaces(cluster):
    digest = "sha256:" + "1" * 64
    assert not await cluster.by(BOB).add("shop-cache-1", container={"image": f"redis@{digest}"})  # so it may note that
    view = cluster.store.snapshot
    (service,) = noting_services(grants(view, BOB), "redis")
    assert not await cluster.by(BOB).ask(
        NoteImageRequest(service=service, image="redis:latest", digest=digest), "Builds"
    )
    view = cluster.store.snapshot
    seen = [pulled_digest(view, grants(view, who), "redis") for who in (BOB, EVE, BOTH, LOCAL_ADMIN)]
    assert seen == [digest, "", "", ""]


@pytest.mark.parametrize("caller", [BOB, LOCAL_ADMIN])
async def test_a_removed_container_loses_its_name_before_its_node_answers(cluster, caller):
    await cluster.by(caller).add("shop-web-1")
    await cluster.start("shop-web-1")
    old_id = cluster.get("shop-web-1").id
    assert not await cluster.ask(pb.RemoveContainerRequest(container="shop-web-1", force=True))
    assert not await cluster.finds("shop-web-1")
    assert not await cluster.add("shop-web-1")
    assert await cluster.finds("shop-web-1")
    assert await cluster.finds(old_id)
