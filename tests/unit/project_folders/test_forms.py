"""Empty folders and single files are mounted as Docker does it, and a path that is deployed keeps its form."""

import re

import pytest
from swarm_api.client.errors import ClientError
from swarm_api.compose.convert import convert
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.releases import RELEASE
from swarm_api.spec._single_files import plain_file_offers, without_offers
from swarm_api.spec.archives import archives_of
from swarm_manager.core.state.objects import copy_of

from tests.unit.previous_release import set_cluster_version
from tests.unit.project_folders.world import DATABASE, Checkout, is_unchanged
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long
MOUNTS = ["./users.json:/users.json", "./big:/big", "./.env:/env", "./db:/db", "./blank:/blank", "./logs:/logs"]
FILES = {"users.json": "[]", "big": "x" * 300_000, ".env": "A=1", "db": DATABASE, "blank": ""}


@pytest.fixture
def checkout(world):
    return Checkout(world.root / "a", {"web": {"volumes": MOUNTS}}, [".env"]).edit(FILES)


def container(world):
    return world.cluster.service("shop_web").spec.task.container


def mounts(world):
    return {mount.target: mount for mount in container(world).mounts}


def copies(world):
    configs = world.cluster.snapshot.configs
    files = (file for file in container(world).configs if not file.archive_part)
    return {file.target.name: configs[file.config_id].spec.data for file in files}


def up_as_0_7(world, checkout):
    """Deploy what a client of that release sends."""
    request = convert(world.project(checkout), "shop").request
    request = without_offers(request, plain_file_offers(request))
    request.ClearField("offers_plain_files")
    request.folder, request.allow_mount_changes = str(checkout.folder), False
    response = world.client.stacks.deploy(request)
    world.cluster.run(120)
    return response


@pytest.fixture
def upgraded(world, checkout):
    """A stack of 0.7, in a cluster that is finalized since."""
    set_cluster_version(world.cluster)
    up_as_0_7(world, checkout)
    set_cluster_version(world.cluster, RELEASE)
    world.client.connection.cluster_version()


def test_a_single_file_keeps_what_is_written_and_an_empty_folder_hides_the_image_s_files(world, checkout):
    assert not world.up(checkout).notes
    assert mounts(world)["/logs"].volume_no_copy
    world.write({"users.json": '["ada"]'}, "/users.json")
    assert is_unchanged(world.up(checkout))
    world.down()
    world.up(checkout)
    assert world.files("/users.json") == {"users.json": '["ada"]'}
    assert mounts(world)["/logs"].volume_no_copy


def test_a_file_that_gets_ro_becomes_a_copy(world, checkout):
    world.up(checkout)
    checkout.compose({"web": {"volumes": ["./users.json:/users.json:ro", *MOUNTS[1:]]}})
    world.up(checkout)
    assert copies(world) == {"/users.json": b"[]"}


@pytest.mark.usefixtures("upgraded")
def test_a_stack_of_0_7_keeps_its_forms_until_its_user_consents(world, checkout):
    again = world.up(checkout)
    assert is_unchanged(again)
    assert sum("--allow-mount-changes" in note for note in again.notes) == len(["users.json", "big", ".env"])
    world.up(checkout.edit({"users.json": "[1]"}))
    assert copies(world) == {"/users.json": b"[1]", "/env": b"A=1"}
    world.up(checkout, allow_mount_changes=True)
    assert world.files("/users.json") == {"users.json": "[1]"}
    assert not mounts(world)["/logs"].volume_no_copy
    assert is_unchanged(world.up(checkout))


@pytest.mark.usefixtures("upgraded")
def test_the_forms_that_the_cluster_remembers_outlast_a_down(world, checkout):
    world.down()
    world.up(checkout)
    assert copies(world) == {"/env": b"A=1"}
    assert not mounts(world)["/logs"].volume_no_copy


def test_before_finalize_a_manager_gets_no_offer_that_0_7_did_not_make(world, checkout, monkeypatch):
    set_cluster_version(world.cluster)
    up_as_0_7(world, checkout)
    assert mounts(world).keys() == {"/db", "/blank", "/logs"}
    sent, call = [], world.client.connection.call

    def recording(method, request, *arguments, **options):
        sent.append(request)
        return call(method, request, *arguments, **options)

    monkeypatch.setattr(world.client.connection, "call", recording)
    again = world.up(checkout)
    assert is_unchanged(again)
    assert "cluster finalize" in again.notes[0]
    (request,) = (request for request in sent if isinstance(request, DeployStackRequest))
    assert {offer.mount.target for offer in request.folder_mounts if offer.files} == {"/db", "/blank"}
    assert not any(mount.volume_no_copy for mount in request.services[0].task.container.mounts)


def test_before_finalize_a_file_that_the_manager_loads_gets_the_forms_of_0_7(world):
    set_cluster_version(world.cluster)
    text = "services: {web: {image: app, volumes: ['./a.conf:/a', './logs:/logs']}}"
    world.client.stacks.deploy_compose("shop", text, files={"a.conf": "a"})
    assert copies(world) == {"/a": b"a"}
    assert not mounts(world)["/logs"].volume_no_copy


@pytest.mark.parametrize("written", [{}, {"users.json": '["ada"]'}])
def test_a_client_of_0_7_changes_no_form_and_its_edits_arrive(world, checkout, written):
    world.up(checkout)
    world.write(written, "/users.json")
    assert is_unchanged(up_as_0_7(world, checkout))
    up_as_0_7(world, checkout.edit({"big": "y" * 300_000, ".env": "A=2"}))
    assert world.files("/big") == {"big": "y" * 300_000}
    assert world.files("/env") == {".env": "A=2"}
    assert world.files("/users.json") == {"users.json": "[]"} | written
    assert archives_of(container(world)).keys() <= mounts(world).keys()
    assert is_unchanged(world.up(checkout))


def install_docker(world, version, nodes=("n1", "n2", "n3")):
    for name in nodes:
        node = copy_of(world.cluster.snapshot.nodes[name])
        node.description.engine.version = version
        on_loop(world.cluster.core.put, node)


def about_docker(response):
    return [warning for warning in response.warnings if "Docker" in warning]


def test_a_deploy_names_each_file_that_an_old_docker_cannot_make_writable(world, checkout):
    install_docker(world, "20.10.24+dfsg1")
    checkout.compose({"web": {"volumes": [*MOUNTS, "./big:/read:ro"]}})
    warnings = about_docker(world.up(checkout))
    sentence = re.compile(r"At (\S+), service shop_web has a read-only copy .* on n1, n2, n3")
    targets = {sentence.match(text)[1] for text in warnings}
    assert targets == {"/users.json", "/big", "/env", "/db", "/blank"}


def test_an_old_docker_counts_only_where_the_service_can_run(world):
    install_docker(world, "25.0.5", ["n2"])
    checkout = world.checkout("a", FILES, mount=MOUNTS[0])
    (warning,) = about_docker(world.up(checkout))
    assert "on n2." in warning
    checkout.compose({"web": {"volumes": MOUNTS[:1], "deploy": {"placement": {"constraints": ["node.hostname!=n2"]}}}})
    assert not about_docker(world.up(checkout))


@pytest.mark.parametrize(("mode", "warnings"), [("replicated", 0), ("global", 1)])
def test_after_a_write_an_old_docker_counts_only_for_a_service_that_runs_everywhere(world, mode, warnings):
    checkout = world.checkout("a", FILES, mount=MOUNTS[0], deploy={"mode": mode})
    world.up(checkout)
    world.write({"users.json": '["ada"]'}, "/users.json")
    world.cluster.add_node("n4")
    install_docker(world, "20.10.24", ["n4"])
    assert len(about_docker(world.up(checkout))) == warnings


@pytest.mark.usefixtures("upgraded")
def test_consent_restarts_nothing_for_a_file_that_would_stay_read_only(world, checkout):
    install_docker(world, "20.10.24")
    assert not world.up(checkout).notes
    consented = world.up(checkout, allow_mount_changes=True)
    assert is_unchanged(consented)
    assert any("/users.json" in warning for warning in about_docker(consented))

    install_docker(world, "26.1.5")
    assert any("--allow-mount-changes" in note for note in world.up(checkout).notes)
    assert not about_docker(world.up(checkout, allow_mount_changes=True))
    assert world.files("/users.json") == {"users.json": "[]"}


@pytest.mark.usefixtures("upgraded")
def test_consent_does_not_send_a_task_to_an_old_docker_in_a_mixed_cluster(world, checkout):
    install_docker(world, "20.10.24", ["n2"])
    consented = world.up(checkout, allow_mount_changes=True)
    assert is_unchanged(consented)
    assert any("on n2, and then deploy once with --allow-mount-changes" in text for text in about_docker(consented))


def up_as_now(world, checkout):
    return world.up(checkout)


@pytest.mark.parametrize(("up", "suffix"), [(up_as_now, ""), (up_as_now, ":ro"), (up_as_0_7, "")])
def test_a_folder_takes_the_place_of_the_only_single_file(world, up, suffix):
    checkout = world.checkout("a", {"conf/users.json": "[]"}, mount="./conf/users.json:/conf/users.json")
    world.up(checkout)
    checkout.compose({"web": {"volumes": [f"./conf:/conf{suffix}"]}})
    up(world, checkout)
    assert mounts(world).keys() == (set() if suffix else {"/conf"})


@pytest.mark.parametrize("up", [up_as_now, up_as_0_7])
def test_a_folder_does_not_hide_the_only_single_file_once_that_is_written(world, up):
    checkout = world.checkout("a", {"conf/users.json": "[]"}, mount="./conf/users.json:/conf/users.json")
    world.up(checkout)
    world.write({"users.json": '["ada"]'}, "/conf/users.json")
    checkout.compose({"web": {"volumes": ["./conf:/conf"]}})
    with pytest.raises(ClientError, match="--allow-mount-changes"):
        up(world, checkout)
    assert world.files("/conf/users.json") == {"users.json": '["ada"]'}
