"""DeployStack with a compose file as text."""

import asyncio

import grpc
import pytest
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError, RequestError
from swarm_api.compose import ComposeError
from swarm_api.compose.convert import convert
from swarm_api.compose.from_text import from_text
from swarm_api.compose.load import load
from swarm_api.control_pb2 import DeployStackRequest, StackChange
from swarm_manager.control.compose_text import ComposeLoader, Limits
from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller
from swarm_manager.rpc.status import StatusError

from tests.unit.served_cluster import ServedCluster, Server

pytestmark = [pytest.mark.long, pytest.mark.rest]

WEB = "services:\n  web: {image: 'web:1'}\n"
SHOP = """\
services:
  web:
    image: web:${TAG:?}
    env_file: web.env
    secrets: [key]
    volumes: [./site.conf:/site.conf, ./data:/data]
  debug: {image: debug, profiles: [debug]}
secrets: {key: {environment: KEY}}
"""
GIVEN = {"variables": {"TAG": "1", "KEY": "hunter2"}, "files": {"web.env": "A=1", "site.conf": "listen 80"}}


@pytest.fixture
def cluster():
    return ServedCluster()


@pytest.fixture
def stacks(cluster, tmp_path):
    address = f"unix:{tmp_path}/m.sock"
    server = Server(cluster, address)
    with Client(Access((Endpoint(address),)), budget_s=30) as client:
        yield client.stacks
    server.stop()


def services(cluster):
    return {
        service.spec.annotations.name for service in cluster.snapshot.services.values() if not service.pending_delete
    }


def test_a_plan_tells_notes_from_warnings(stacks):
    source = "services:\n  web:\n    image: web:1\n    container_name: web\n    mac_address: 02:42:00:00:00:01\n"
    plan = stacks.deploy(DeployStackRequest(name="shop", source=source, compose={}, dry_run=True))
    assert {remark.line: remark.is_note for remark in plan.remarks} == {4: True, 5: False}
    assert len(plan.warnings) == 2


def test_a_file_that_would_lose_a_restriction_is_refused(stacks, cluster):
    source = WEB + "networks: {default: {driver_opts: {com.docker.network.bridge.host_binding_ipv4: 127.0.0.1}}}"
    with pytest.raises(RequestError, match="ports would answer on all addresses"):
        stacks.deploy_compose("shop", source)
    assert not services(cluster)


def test_the_same_project_from_disk_changes_nothing(stacks, tmp_path):
    first = stacks.deploy_compose("shop", SHOP, profiles=["debug"], **GIVEN)
    assert first.warnings[0].startswith("compose.yaml:6: services.web.volumes")
    for name, text in {"compose.yaml": SHOP, **GIVEN["files"]}.items():
        (tmp_path / name).write_text(text)
        (tmp_path / name).chmod(0o644)
    project = load([str(tmp_path / "compose.yaml")], name="shop", profiles=["debug"], environ=GIVEN["variables"])
    second = stacks.deploy(convert(project, "shop", prune=True).request)
    assert [change.name for change in second.changes] == [change.name for change in first.changes]
    assert {change.action for change in second.changes} == {StackChange.ACTION_UNCHANGED}


@pytest.mark.parametrize("folder", ["", "/shop"])
def test_source_alone_is_deployed_and_prunes_only_what_it_lacks(stacks, cluster, folder):
    stacks.deploy(DeployStackRequest(name="shop", source=WEB + "  old: {image: old}", folder=folder))
    assert services(cluster) == {"shop_web", "shop_old"}
    stacks.deploy(DeployStackRequest(name="shop", source=WEB, folder=folder, prune=True))
    assert services(cluster) == {"shop_web"}


def test_a_text_without_services_removes_nothing(stacks, cluster):
    stacks.deploy_compose("shop", WEB)
    for text in ("", " ", "compose.yaml", "services: {}", "services: {a: {image: a, profiles: [x]}}", "[" * 9000):
        with pytest.raises(RequestError, match="compose"):
            stacks.deploy_compose("shop", text, prune=True)
    assert services(cluster) == {"shop_web"}


@pytest.mark.parametrize("given", [{}, {"folder": "/shop"}, {"networks": [{"annotations": {"name": "shop_back"}}]}])
def test_an_empty_source_prunes_nothing(stacks, cluster, given):
    stacks.deploy_compose("shop", WEB)
    with pytest.raises(RequestError, match="would remove every service"):
        stacks.deploy(DeployStackRequest(name="shop", prune=True, **given))
    assert services(cluster) == {"shop_web"}


def test_an_empty_source_does_not_replace_the_stored_one(stacks, cluster):
    stacks.deploy_compose("shop", WEB)
    with pytest.raises(RequestError, match="erase the stored one"):
        stacks.deploy(DeployStackRequest(name="shop"))
    assert [stack.source for stack in cluster.snapshot.stacks.values()] == [WEB]


def test_prune_keeps_the_services_of_other_profiles(stacks, cluster):
    stacks.deploy_compose("shop", SHOP, profiles=["debug"], **GIVEN)
    stacks.deploy_compose("shop", SHOP, prune=True, **GIVEN)
    assert services(cluster) == {"shop_web", "shop_debug"}


def test_a_file_that_would_hide_data_needs_consent(stacks, cluster):
    text, files = "services: {web: {image: web, volumes: [./data:/data]}}", {"data/stray": "x"}
    stacks.deploy_compose("shop", text)
    text = text.replace(":/data", ":/data:ro")
    with pytest.raises(PreconditionError) as refused:
        stacks.deploy_compose("shop", text, files=files)
    assert refused.value.remedy.field == "allow_mount_changes"
    stacks.deploy_compose("shop", text, files=files, allow_mount_changes=True)
    assert not cluster.service("shop_web").spec.task.container.mounts


def test_a_plan_changes_nothing(stacks, cluster):
    assert "shop_web" in [change.name for change in stacks.deploy_compose("shop", WEB, dry_run=True).changes]
    assert not cluster.snapshot.stacks


def test_a_request_id_covers_the_variables(stacks):
    request = DeployStackRequest(name="shop", source=WEB, request_id="r1")
    assert stacks.deploy(request) == stacks.deploy(request)
    request.compose.variables["A"] = "1"
    with pytest.raises(PreconditionError):
        stacks.deploy(request)


def test_many_long_errors_fit_into_a_status(stacks):
    text = "services:\n" + "".join(f"  s{n}: {{image: a, ports: [{'é' * 100}]}}\n" for n in range(90))
    with pytest.raises(RequestError, match=r"(?s)\ncompose.yaml:2: services.s0.ports.*not shown in full: 8\d"):
        stacks.deploy_compose("shop", text)


def test_a_build_is_refused_unless_its_image_has_a_name():
    with pytest.raises(ComposeError, match=r"compose.yaml:3: services.app.build: nothing is built"):
        from_text(DeployStackRequest(name="shop", source=WEB + "  app: {build: .}"))
    loaded, warnings = from_text(DeployStackRequest(name="shop", source=WEB + "  app: {build: ., image: app}"))
    assert "the image app must exist" in warnings[0]
    assert [build.service for build in loaded.builds] == ["shop_app"]


def test_overrides_and_env_files_are_applied():
    files = [{"path": "prod.yaml", "text": "services: {web: {image: 'web:$TAG'}}"}, {"path": "env", "text": "TAG=2"}]
    compose = {"files": files, "overrides": ["prod.yaml"], "env_files": ["env"]}
    loaded, _ = from_text(DeployStackRequest(name="shop", source=WEB, compose=compose))
    assert loaded.services[0].task.container.image == "web:2"
    assert not loaded.HasField("compose")


@pytest.mark.parametrize(
    ("limits", "said"),
    [
        (Limits(size_bytes=1000), "send only the files"),
        (Limits(files=0), "send only the files"),
        (Limits(size_bytes=4 * 2**20), "exceeds 4096 KiB"),
        (Limits(memory_bytes=2**20), "could not be loaded within"),
    ],
)
async def test_a_file_beyond_a_limit_is_refused(cluster, limits, said):
    set_caller(LOCAL_ADMIN)
    names = [f"c{number}" for number in range(20)]
    text = str(
        {"services": {"web": {"image": "a", "configs": names}}, "configs": {name: {"file": "f"} for name in names}}
    )
    request = DeployStackRequest(name="shop", source=text, compose={"files": [{"path": "f", "text": "x" * 400_000}]})
    with pytest.raises(BadRequestError, match=said):
        await ComposeLoader(cluster, limits).load(request)


async def test_a_full_queue_refuses_and_a_cancelled_call_frees_its_place(cluster):
    set_caller(LOCAL_ADMIN)
    loader, request = ComposeLoader(cluster, Limits(running=1, admitted=1)), DeployStackRequest(name="shop", source=WEB)
    first, second = (asyncio.create_task(loader.load(request)) for _ in range(2))
    with pytest.raises(StatusError) as refused:
        await second
    assert refused.value.code == grpc.StatusCode.RESOURCE_EXHAUSTED
    first.cancel()
    await asyncio.wait([first])
    assert (await loader.load(request))[0].services


def test_an_error_names_the_unset_variable_on_its_line(stacks):
    with pytest.raises(RequestError, match=r"compose\.yaml:3: The variable TAG is not set") as refused:
        stacks.deploy_compose("shop", "services:\n  web:\n    image: web:${TAG}\n    user: ${OTHER}\n")
    assert "OTHER" not in str(refused.value)


def with_file(mount, path):
    source = f"services: {{web: {{image: web, volumes: ['{mount}:/conf']}}}}"
    return DeployStackRequest(name="shop", source=source, compose={"files": [{"path": path, "text": "a=1"}]})


@pytest.mark.parametrize("path", [r"conf\app.ini", r"C:\shop\conf\app.ini", "/conf/app.ini", "Conf/app.ini"])
def test_a_file_that_misses_its_mount_is_named(path):
    assert f"The file {path} was sent" in " ".join(from_text(with_file("./conf", path))[1])


def test_a_refusal_names_it_too():
    with pytest.raises(ComposeError, match=r"conf\\app.ini was sent"):
        from_text(with_file("./conf/app.ini", r"conf\app.ini"))


@pytest.mark.parametrize("path", [r"conf/odd\name", "README.md"])
def test_used_and_unrelated_files_are_not_named(path):
    assert "was sent, but" not in " ".join(from_text(with_file("./conf", path))[1])
