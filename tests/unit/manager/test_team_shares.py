"""A team mounts only the shares of file servers that an admin has given to it."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.kinds import SERVICE, VOLUME
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED
from swarm_api.standalone_pb2 import CreateContainerRequest
from swarm_api.types_pb2 import Mount
from swarm_manager.rpc.auth import USER, Caller
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.follows.followed import Followed
from tests.unit.manager.follows.test_reach import push
from tests.unit.manager.in_process_manager import RULES
from tests.unit.manager.test_permitted import ask, door, person, refused, store
from tests.unit.manager.test_team_policy import (
    REFUSED,
    before_finalize,
    changed_command,
    creation,
    settings,
    spec_of,
    stored,
)

__all__ = ["ask", "door", "store"]

NFS = {"type": "nfs", "o": "addr=192.0.2.1", "device": ":/blog"}
SMB = {"type": "CIFS", "o": "password=hush", "device": "//192.0.2.1/blog"}


def share(source="shop_media", options=NFS):
    return Mount(type=Mount.TYPE_VOLUME, source=source, target="/media", volume_driver_opts=options)


def volume(options=NFS):
    return api.CreateVolumeRequest(spec={"annotations": {"name": "shop_media"}, "driver_opts": options})


def deploy(*mounts):
    return api.DeployStackRequest(name="shop", services=[spec_of("shop_web", *mounts)], allow_mount_changes=True)


def unnamed(options):
    return Mount(type=Mount.TYPE_VOLUME, target="/other", volume_driver_opts=options)


@pytest.mark.parametrize("options", [NFS, SMB], ids=["nfs", "smb"])
@pytest.mark.parametrize(
    ("rpc", "request_with"),
    [
        ("CreateVolume", volume),
        ("DeployStack", lambda options: deploy(share(options=options))),
        ("CreateService", lambda options: creation("shop_web", share(options=options))),
        ("CreateService", lambda options: creation("shop_web", share("", options))),
    ],
)
async def test_a_team_is_refused_a_new_share(store, ask, rpc, request_with, options):
    store.put(person("dora", "deployer"))
    await ask("alice", "CreateService", creation("blog_web", share("blog_media", options), unnamed(options)))
    said = refused(await ask("bob", rpc, request_with(options)), REFUSED)
    assert f"'swarm-cli volume create -o type={options['type'].lower()} " in said
    assert "hush" not in said
    assert not (store.snapshot.named(SERVICE, "shop_web") or store.snapshot.named(VOLUME, "shop_media"))
    await ask("dora", rpc, request_with(options))
    assert store.snapshot.named(SERVICE, "shop_web") or store.snapshot.named(VOLUME, "shop_media")


async def test_a_container_of_a_team_is_refused_a_new_share(door):
    request = CreateContainerRequest(spec={"annotations": {"name": "shop_web"}, "task": spec_of("", share()).task})
    (path,) = (path for path in RULES if path.endswith("/CreateContainer"))
    bob = Caller(USER, "bob", fingerprint="his", proof=b"a certificate")
    with pytest.raises(StatusError, match="file server"):
        await door.handle(bob, path, request.SerializeToString())


async def test_a_commit_of_a_team_is_refused_a_new_share():
    shop = Followed()
    shop.store.put(person("bob", "deployer@shop"))
    await shop.set_up("bob")
    await push(shop, "1")
    await push(shop, "2", lambda spec: spec.task.container.mounts.append(share()))
    assert shop.version == "1"
    assert "file server" in (await shop.status()).reason


@pytest.mark.parametrize("options", [NFS, {}], ids=["the same file", "external"])
async def test_a_team_mounts_the_volume_that_an_admin_has_created(store, ask, options):
    assert " shop_media'" in refused(await ask("bob", "DeployStack", deploy(share())), REFUSED)
    await ask("alice", "CreateVolume", volume())
    await ask("bob", "DeployStack", deploy(share(options=options)))
    assert stored(store, "shop_web").spec.task.container.mounts[0].volume_driver_opts == NFS


async def test_a_share_from_before_finalize_stays_and_comes_back(store, ask):
    before_finalize(store)
    await ask("bob", "DeployStack", deploy(share()))
    await ask("alice", "FinalizeUpgrade", api.FinalizeUpgradeRequest())
    await ask("bob", "UpdateService", changed_command(store, "shop_web"))
    assert stored(store, "shop_web").spec.task.container.args == ["more"]
    other = deploy(share(options=NFS | {"device": ":/other"}))
    assert " NEW_NAME'" in refused(await ask("bob", "DeployStack", other), REFUSED)
    await ask("bob", "DeployStack", deploy())
    assert not stored(store, "shop_web").spec.task.container.mounts
    await ask("bob", "RollbackStack", api.RollbackStackRequest(id="shop", revision=2))
    assert stored(store, "shop_web").spec.task.container.mounts


@pytest.mark.parametrize("source", ["shop_media", ""])
async def test_a_second_service_gets_the_volume_of_the_first_as_a_run_does(store, ask, source):
    await ask("alice", "CreateService", creation("shop_web", share(source)))
    await ask("bob", "CreateService", creation("shop_job", share(source)))
    assert stored(store, "shop_job")


async def test_a_label_does_not_lead_a_template_to_another_share(store, ask):
    request = creation("shop_web", share(options=NFS | {"device": ':/{{index .Service.Labels "team"}}'}))
    request.spec.annotations.labels["team"] = "shop"
    await ask("alice", "CreateService", request)
    update = changed_command(store, "shop_web")
    update.spec.annotations.labels["team"] = "blog"
    assert "file server" in refused(await ask("bob", "UpdateService", update), REFUSED)


async def test_the_policy_privileged_refuses_nothing(store, ask):
    spec = settings(store)
    spec.namespace_policies.add(namespace="shop", policy=PRIVILEGE_POLICY_PRIVILEGED)
    await ask("alice", "UpdateCluster", api.UpdateClusterRequest(spec=spec))
    await ask("bob", "DeployStack", deploy(share()))
    assert stored(store, "shop_web")
