"""The policy of callers who are limited to namespaces."""

import grpc
import pytest
from swarm_api import control_pb2 as api
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import Service
from swarm_api.releases import RELEASE
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, ClusterSpec, ServiceSpec
from swarm_api.types_pb2 import Mount
from swarm_manager.core.overview.teams import team_problems
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import DeniedError
from swarm_manager.relay.entry import require_entry
from swarm_manager.rpc.auth import USER, Caller, set_caller

from tests.unit.manager.stores import MemoryStore
from tests.unit.manager.test_permitted import Ask, ask, door, person, refused, store

__all__ = ["ask", "door", "store"]

REFUSED = grpc.StatusCode.FAILED_PRECONDITION
VOLUMES = Mount(type=Mount.TYPE_BIND, source="/var/lib/docker/volumes", target="/v")


def spec_of(name: str, *mounts: Mount, secret: str = "") -> ServiceSpec:
    spec = ServiceSpec(annotations={"name": name}, replicated={"replicas": 1})
    spec.task.container.image = "app:1"
    spec.task.container.mounts.extend(mounts)
    if secret:
        spec.task.container.secrets.add(secret_name=secret)
    return spec


def creation(name: str, *mounts: Mount, secret: str = "") -> api.CreateServiceRequest:
    return api.CreateServiceRequest(spec=spec_of(name, *mounts, secret=secret))


def stored(store: MemoryStore, name: str) -> Service:
    service = store.snapshot.named(SERVICE, name)
    assert service is not None
    return service


def changed_command(store: MemoryStore, name: str) -> api.UpdateServiceRequest:
    request = api.UpdateServiceRequest(id=name, spec=stored(store, name).spec)
    request.spec.task.container.args.append("more")
    return request


def settings(store: MemoryStore) -> ClusterSpec:
    assert store.snapshot.cluster is not None
    return copy_of(store.snapshot.cluster.spec)


def before_finalize(store: MemoryStore) -> None:
    assert store.snapshot.cluster is not None
    cluster, node = copy_of(store.snapshot.cluster), copy_of(store.snapshot.nodes["n1"])
    cluster.version, node.description.raftswarm_version = "0.7", str(RELEASE)
    store.put(cluster, node)


def problems(store: MemoryStore) -> list[str]:
    return [finding.problem.id for finding in team_problems(store.snapshot)]


async def test_a_team_gets_no_folder_of_a_node_until_an_admin_has_chosen(store: MemoryStore, ask: Ask) -> None:
    said = refused(await ask("bob", "CreateService", creation("shop_backup", VOLUMES)), REFUSED)
    assert "--policy restricted --bind-root /var/lib/docker/volumes --namespace shop' allows it, but no more" in said
    assert store.snapshot.named(SERVICE, "shop_backup") is None
    await ask("bob", "CreateService", creation("shop_db", Mount(type=Mount.TYPE_VOLUME, source="shop_d", target="/d")))
    await ask("alice", "CreateService", creation("shop_agent", VOLUMES))
    assert stored(store, "shop_db") and stored(store, "shop_agent")
    refused(await ask("bob", "UpdateService", changed_command(store, "shop_agent")), REFUSED)


@pytest.mark.parametrize("choice", [{"policy_is_chosen": True}, {"namespace_policies": [{"namespace": "shop"}]}])
async def test_a_chosen_baseline_holds_for_teams(store: MemoryStore, ask: Ask, choice: dict[str, object]) -> None:
    spec = settings(store)
    spec.MergeFrom(ClusterSpec(**choice))
    await ask("alice", "UpdateCluster", api.UpdateClusterRequest(spec=spec))
    await ask("bob", "CreateService", creation("shop_backup", VOLUMES))
    assert list(stored(store, "shop_backup").spec.task.container.mounts) == [VOLUMES]


async def test_a_rollback_brings_back_no_folder_that_an_admin_has_taken_away(store: MemoryStore, ask: Ask) -> None:
    await ask("alice", "CreateService", creation("shop_agent", VOLUMES))
    closing = api.UpdateServiceRequest(id="shop_agent", spec=spec_of("shop_agent"), allow_mount_changes=True)
    await ask("alice", "UpdateService", closing)
    back = api.UpdateServiceRequest(id="shop_agent", rollback=True)
    assert "restricted does not allow" in refused(await ask("bob", "UpdateService", back), REFUSED)
    await ask("alice", "UpdateService", back)
    assert stored(store, "shop_agent").spec.task.container.mounts


async def test_an_operator_cannot_choose_for_the_cluster(store: MemoryStore, ask: Ask) -> None:
    store.put(person("otto", "operator"))
    spec = settings(store)
    spec.policy_is_chosen = True
    assert "policy" in refused(await ask("otto", "UpdateCluster", api.UpdateClusterRequest(spec=spec)))


async def test_seeing_everything_does_not_lift_the_default(store: MemoryStore, ask: Ask) -> None:
    store.put(person("sam", "viewer", "deployer@shop"), person("dora", "deployer"))
    refused(await ask("sam", "CreateService", creation("shop_backup", VOLUMES)), REFUSED)
    await ask("dora", "CreateService", creation("shop_backup", VOLUMES))
    assert stored(store, "shop_backup")


def test_a_team_does_not_enter_what_an_admin_gave_more(store: MemoryStore) -> None:
    task = copy_of(store.snapshot.tasks["task-shop"])
    set_caller(Caller(USER, "bob", fingerprint="his", proof=b"a certificate"), "Exec")
    require_entry(store.snapshot, task)
    task.spec.container.mounts.append(VOLUMES)
    with pytest.raises(DeniedError, match="--policy baseline --namespace shop"):
        require_entry(store.snapshot, task)


async def test_finalize_records_what_a_team_needs_until_an_admin_chooses(store: MemoryStore, ask: Ask) -> None:
    before_finalize(store)
    store.put(person("otto", "operator"), person("bea", "deployer@blog"))
    await ask("bob", "CreateService", creation("shop_backup", VOLUMES))
    await ask("alice", "CreateService", creation("monitor_agent", VOLUMES))
    services = store.snapshot.services
    await ask("otto", "FinalizeUpgrade", api.FinalizeUpgradeRequest())
    assert (problems(store), store.snapshot.services) == (["policy_unchosen/shop"], services)
    await ask("bob", "UpdateService", changed_command(store, "shop_backup"))
    assert list(stored(store, "shop_backup").spec.task.container.args) == ["more"]
    refused(await ask("bea", "CreateService", creation("blog_backup", VOLUMES)), REFUSED)
    spec = settings(store)
    spec.policy = PRIVILEGE_POLICY_RESTRICTED
    await ask("alice", "UpdateCluster", api.UpdateClusterRequest(spec=spec))
    assert problems(store) == []
    refused(await ask("bob", "UpdateService", changed_command(store, "shop_backup")), REFUSED)
