"""One team's deploy learns nothing of another's objects, and cannot crowd out its pieces."""

import pytest
from swarm_api.client import replicated
from swarm_api.control_pb2 import DeployStackRequest, FolderMount, SendFilePiecesRequest
from swarm_api.objects_pb2 import Volume
from swarm_api.spec._outlines import digest_of
from swarm_api.types_pb2 import Mount
from swarm_manager.control import file_pieces
from swarm_manager.rpc.status import StatusError

from tests.unit.manager.stores import cluster, furnished, node
from tests.unit.manager.test_permitted import ask, door, person, refused, role, stack_of  # noqa: F401 - fixtures

FOLDER, NO_FOLDER = "blog_pg-01234567", "blog_no-01234567"
LONG_STACK = "shop_with_a_name_that_is_too_long_for_its_folders"


@pytest.fixture
def store():
    """The blog has a written folder, which an admin has also given to the service shop_service."""
    written = Volume(id="written", spec={"annotations": {"name": f"{FOLDER}.00000000"}})
    written.data.add(node_id="n1", state=Volume.NodeData.STATE_PRESENT, users=["blog_service.1"])
    shop = stack_of("shop")
    shop[4].spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="blog_volume", target="/lent")
    return furnished(
        cluster(),
        node("n1"),
        written,
        *shop,
        *stack_of("blog"),
        role("no-volumes", "* stack,service,config,network"),
        person("nova", "no-volumes@shop"),
        person("anna", "deployer@blog"),
        *(person(name, "deployer@shop") for name in ("bob", "ben", "bea")),
    )


def deploy_of(*mounts, stack="shop", service="app", **fields):
    spec = replicated(f"{stack}_{service}", "app:1")
    spec.task.container.mounts.extend(mounts)
    return DeployStackRequest(name=stack, services=[spec], dry_run=True, **fields)


def volume(**fields):
    return Mount(type=Mount.TYPE_VOLUME, target="/pg", **fields)


def large_folder(name, service="shop_app"):
    request = deploy_of(Mount(type=Mount.TYPE_BIND, source="/pg", target="/pg"), can_upload=True)
    request.dry_run = False
    request.overwrite_files.append("/pg")
    sent = request.sent_folders.add(name=name, node_path="/pg", places=[{"service": "shop_app", "target": "/pg"}])
    sent.listing.entries.add(is_folder=True, mode=0o755)
    sent.listing.checkout.path = b"pg"
    sent.listing.checkout.left_out.add(path=b"big", reason="is too large", is_data=True, stamp="1")
    for one in dict.fromkeys(["shop_app", service]):
        sent.partial_mounts.add(service=one, mount=volume(project_folder="shop_pg-01234567"))
    return request


def in_their_stack(name):
    request = deploy_of(volume(source=name), overwrite_files=["*"])
    request.name = "blog"
    request.sent_folders.add(name=name, places=[{"service": "shop_app", "target": "/pg"}])
    return request


def offered(name):
    request = large_folder("shop_pg-01234567")
    request.sent_folders[0].partial_mounts[0].mount.project_folder = name
    return request


def in_outer_folder(name):
    wanted = FolderMount(service="shop_app", mount=volume(source="shop_pg-01234567"), outer_folder=name)
    return deploy_of(folder_mounts=[wanted])


FOLDER_REQUESTS = {
    "upload": large_folder,
    "their stack": in_their_stack,
    "offer": offered,
    "mount": lambda name: deploy_of(volume(source=name)),
    "folder": lambda name: deploy_of(volume(project_folder=name)),
    "folder mount": lambda name: deploy_of(folder_mounts=[{"service": "shop_app", "mount": volume(source=name)}]),
    "outer folder": in_outer_folder,
    "nested": lambda name: deploy_of(nested_mounts=[{"service": "shop_app", "mount": volume(source=name)}]),
    "around": lambda name: deploy_of(
        nested_mounts=[{"service": "shop_app", "mount": volume(source="shop_in"), "outer_volume": name}]
    ),
}


@pytest.mark.parametrize("request_for", FOLDER_REQUESTS.values(), ids=FOLDER_REQUESTS)
async def test_their_folder_is_refused_like_one_that_does_not_exist(ask, request_for):  # noqa: F811
    real = refused(await ask("bob", "DeployStack", request_for(FOLDER)))
    missing = refused(await ask("bob", "DeployStack", request_for(NO_FOLDER)))
    assert real.replace(FOLDER, NO_FOLDER) == missing


def as_dependency_of_a_run(name):
    request = deploy_of(one_off={"service": "shop_app"})
    request.services.append(replicated(name, "app:1"))
    return request


@pytest.mark.parametrize("request_for", [as_dependency_of_a_run, lambda name: large_folder("shop_pg-01234567", name)])
async def test_their_service_is_refused_like_one_that_does_not_exist(ask, request_for):  # noqa: F811
    real = refused(await ask("bob", "DeployStack", request_for("blog_service")))
    missing = refused(await ask("bob", "DeployStack", request_for("blog_none")))
    assert real.replace("blog_service", "blog_none") == missing


async def test_a_volume_that_an_admin_has_given_to_a_service_may_stay(ask):  # noqa: F811
    lent = Mount(type=Mount.TYPE_VOLUME, source="blog_volume", target="/lent")
    assert not isinstance(await ask("bob", "DeployStack", deploy_of(lent, service="service")), StatusError)
    refused(await ask("bob", "DeployStack", deploy_of(lent, service="other")))


@pytest.mark.parametrize("stack", ["shop", LONG_STACK])
async def test_read_only_folders_need_no_permission_for_volumes(ask, stack):  # noqa: F811
    request = deploy_of(stack=stack, sent_folders=[{"name": f"{stack[:29]}_conf-01234567"}])
    assert not isinstance(await ask("nova", "DeployStack", request), StatusError)


async def send(ask, who, stack, piece):  # noqa: F811
    answer = await ask(who, "SendFilePieces", SendFilePiecesRequest(stack=stack, pieces=[piece]))
    assert not isinstance(answer, StatusError)


async def is_kept(ask, who, stack, piece):  # noqa: F811
    request = DeployStackRequest(name=stack, dry_run=True, configs=[{"annotations": {"name": f"{stack}_file"}}])
    request.outlines.add(configs=[f"{stack}_file"], spans=[{"digest": digest_of(piece)}])
    return not (await ask(who, "DeployStack", request)).missing_pieces


async def test_many_uploads_push_out_only_their_own_teams(ask):  # noqa: F811
    await send(ask, "anna", "blog", b"a" * 10_000)
    for number in range(300):
        await send(ask, "bob", f"shop_{number}", b"b")
    assert await is_kept(ask, "anna", "blog", b"a" * 10_000)
    assert await is_kept(ask, "bob", "shop_299", b"b")
    assert not await is_kept(ask, "bob", "shop_0", b"b")


async def test_the_users_of_a_team_have_one_share_of_the_memory(ask, monkeypatch):  # noqa: F811
    monkeypatch.setattr(file_pieces, "_MAX_WAITING_BYTES", 100_000)
    await send(ask, "anna", "blog", b"a" * 40_000)
    for who in ("bob", "ben", "bea"):
        await send(ask, who, "shop", b"b" * 25_000)
    assert await is_kept(ask, "anna", "blog", b"a" * 40_000)
    assert not await is_kept(ask, "bob", "shop", b"b" * 25_000)
