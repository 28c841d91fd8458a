"""Deploys and removals tell nothing about paths and services that are closed to their caller."""

from collections.abc import AsyncGenerator
from contextlib import nullcontext
from unittest.mock import Mock

import pytest
from swarm_api.control_pb2 import DeployStackRequest, GetRequest, RemoveStackRequest
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Config, Service, Stack
from swarm_api.spec.archives import new_part
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED
from swarm_api.types_pb2 import Mount
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.control.preparation import Prepared
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.relay.mount_survey import MountSurveyor
from swarm_manager.rpc.auth import USER, Caller, set_caller

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_permitted import person


def service(name: str, path: str = "") -> Service:
    made = Service(id=f"id-{name}", spec={"annotations": {"name": name, "labels": {STACK_LABEL: "shop"}}})
    if path:
        made.spec.task.container.mounts.add(type=Mount.TYPE_BIND, source=path, target="/data", bind_create_source=True)
    return made


async def no_paths(*_: object) -> AsyncGenerator[bytes, None]:
    yield b""


@pytest.mark.parametrize(("path", "is_asked"), [("/srv/shop/db", True), ("/srv/before", True), ("/srv/blog", False)])
async def test_nodes_are_asked_only_about_paths_that_the_service_may_bind(path: str, is_asked: bool) -> None:
    strict, nodes = cluster(), Mock(call=Mock(side_effect=no_paths))
    strict.spec.policy = PRIVILEGE_POLICY_RESTRICTED
    strict.spec.bind_roots.append("/srv/shop")
    store = furnished(strict, node("n1"), person("bob", "deployer@shop"), service("shop_db", "/srv/before"))
    request = DeployStackRequest(name="shop", services=[service("shop_db", path).spec])
    set_caller(Caller(USER, "bob"), "DeployStack")
    with nullcontext() if is_asked else pytest.raises(RefusedError, match="--bind-root /srv/blog"):
        await MountSurveyor(nodes)(store.snapshot, Prepared(request))
    assert nodes.call.called == is_asked


@pytest.mark.parametrize(("role", "sees"), [("admin", True), ("deployer@shop", False)])
async def test_a_removal_names_only_services_that_its_caller_may_see(role: str, sees: bool) -> None:
    hidden, stack = service("auditor"), Stack(id="k1", annotations={"name": "shop"})
    hidden.spec.depends_on.add(service="shop_web")
    store = furnished(cluster(), stack, person("bob", role), service("shop_web"), hidden)
    set_caller(Caller(USER, "bob"), "RemoveStack")
    with pytest.raises(NotFoundError) as unknown:
        await ControlRpcs(store).RemoveStack(RemoveStackRequest(id="shop", services=["auditer"]))
    request = RemoveStackRequest(id="shop", file={"services": [{"name": "shop_web"}]})
    response = await ControlRpcs(store).RemoveStack(request)
    assert ("auditor" in str(unknown.value), "auditor" in str(response)) == (sees, sees)
    assert not store.snapshot.services[hidden.id].pending_delete


async def test_a_folder_that_can_be_uploaded_needs_no_permission_for_its_path():
    strict, nodes = cluster(), Mock(call=Mock(side_effect=no_paths))
    strict.spec.policy = PRIVILEGE_POLICY_RESTRICTED
    store = furnished(strict, node("n1"), person("bob", "deployer@shop"))
    request = DeployStackRequest(name="shop", services=[service("shop_db", "/home/bob/db").spec])
    request.sent_folders.add(node_path="/home/bob/db")
    set_caller(Caller(USER, "bob"), "DeployStack")
    await MountSurveyor(nodes)(store.snapshot, Prepared(request))
    assert not nodes.call.called


@pytest.mark.parametrize(("role", "data"), [("viewer", b""), ("deployer@shop", b"salaries")])
async def test_before_finalize_only_a_user_who_could_mount_a_projects_files_reads_them(role, data):
    upgraded = cluster()
    upgraded.version = "0.7"
    part = Config(id="c1", spec=new_part("shop", "files-1", b"salaries"))
    store = furnished(upgraded, part, person("bob", role))
    set_caller(Caller(USER, "bob"), "GetConfig")
    assert (await ControlRpcs(store).GetConfig(GetRequest(id="c1"))).config.spec.data == data
