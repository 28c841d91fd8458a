"""`down --volumes` leaves no sent file in the state or on a node, whatever happened before."""

import shutil

import pytest
from swarm_api.client import replicated
from swarm_api.client.errors import ClientError
from swarm_api.compose.outline import outline_of
from swarm_api.control_pb2 import DeployStackRequest, RemoveStackRequest, SendFilePiecesRequest
from swarm_api.kinds import VOLUME, name_of
from swarm_api.project import deploy, deployment
from swarm_api.spec._outlines import digest_of
from swarm_api.specs_pb2 import ConfigSpec
from swarm_api.streams.volume_chunks import chunks_of
from swarm_api.types_pb2 import Mount, NodeAvailability
from swarm_api.volumes_pb2 import FilePart, RestoreVolumeRequest
from swarm_manager.errors import RefusedError

from tests.sampling import sampled
from tests.unit.project_folders.world import BROKEN, files_in, make_large
from tests.unit.served_cluster import on_loop

pytestmark = pytest.mark.long
KEY = "a private key"
WEB = {"volumes": ["./conf:/app", "./certs:/certs:ro"]}


class Shop:
    """A project with an ignored key in a writable folder, and another in a read-only one."""

    def __init__(self, world, monkeypatch):
        self.world, self.monkeypatch = world, monkeypatch
        files = {"conf/page": "v1", "conf/tls.key": KEY, "certs/ca": "v1", "certs/tls.key": KEY}
        self.checkout = world.checkout("laptop", files, ["*.key", "pg"])
        self.checkout.compose({"web": WEB})

    def up(self, files=None, **options):
        self.world.up(self.checkout.edit(files or {}), **options)

    def down(self, **options):
        outline = outline_of(self.world.project(self.checkout))
        response = self.world.client.removals.take_down(RemoveStackRequest(id="shop", file=outline, **options))
        self.world.cluster.run(120)
        return response

    def break_off(self, step, error):
        """Deploy, and fail at this step."""

        def fail(*_):
            raise error

        with self.monkeypatch.context() as patch:
            patch.setattr(step, fail)
            with pytest.raises(ClientError):
                self.up()

    def upload_without_deploy(self):
        make_large(self.checkout.folder / "pg/base")
        self.checkout.compose({"web": {"volumes": ["./pg:/app"]}})
        upload = deployment.upload_folder

        def upload_and_end(*arguments):
            upload(*arguments)
            raise KeyboardInterrupt

        with self.monkeypatch.context() as patch:
            patch.setattr(deployment, "upload_folder", upload_and_end)
            with pytest.raises(KeyboardInterrupt):
                self.up()
        volume = self.world.cluster.get(VOLUME, *self.volumes())
        volume.data[0].id = "as the leader soon learns from the node"
        self.world.cluster.put(volume)

    def node(self):
        return self.world.cluster.running("shop_web")[0].node_id

    def configs(self):
        return sorted(map(name_of, self.world.cluster.snapshot.configs.values()))

    def volumes(self):
        volumes = self.world.cluster.snapshot.volumes.values()
        return [name_of(volume) for volume in volumes if not volume.HasField("removal")]

    def files_on_nodes(self):
        return {node: files for node in self.world.workers if (files := files_in(self.world.root / node))}


@pytest.fixture
def shop(world, monkeypatch):
    return Shop(world, monkeypatch)


def first_deploy_broke_off(shop):
    shop.break_off("swarm_manager.control.stacks.after_uploads", RefusedError("The leader has gone."))
    assert shop.configs()


def later_deploy_broke_off(shop):
    shop.up()
    shop.checkout.edit({"conf/page": "v2"})
    first_deploy_broke_off(shop)


def deploy_after_down_broke_off(shop):
    plain_down(shop)
    shop.checkout.edit({"conf/page": "v2"})
    first_deploy_broke_off(shop)


def plain_down(shop):
    shop.up()
    shop.down()
    assert shop.configs()


def failed_release(shop):
    shop.up()
    shop.up({"conf/page": BROKEN, "certs/tls.key": "another key"})


def rollback(shop):
    shop.up()
    shop.up({"conf/page": "v2", "certs/tls.key": "another key"})
    shop.world.rollback()


def drain(shop):
    shop.up()
    on_loop(shop.world.cluster.core.set_availability, shop.node(), NodeAvailability.NODE_AVAILABILITY_DRAIN)
    shop.world.cluster.run(120)


def renamed_and_pruned(shop):
    shop.up()
    shop.checkout.compose({"site": WEB})
    shop.up(prune=True)


def pruned_by_a_failed_deploy(shop):
    shop.up()
    shop.checkout.compose({"site": WEB})
    shop.up({"conf/page": BROKEN}, prune=True)


def mounts_dropped(shop):
    shop.up()
    shop.checkout.compose({"web": {}})
    shop.up(allow_mount_changes=True)


def compose_rm(shop):
    shop.checkout.compose({"web": {**WEB, "deploy": {"replicas": 0}}})
    shop.up()
    assert shop.down(only_ended=True).changes


def compose_run(shop):
    """The client removes the job when its command has exited."""
    settings = DeployStackRequest(as_compose=True, one_off={"service": "shop_web"})
    job_id = deploy(shop.world.client, shop.world.project(shop.checkout.edit({})), settings=settings).job_id
    shop.world.cluster.run(120)
    shop.world.client.services.remove(job_id)


def compose_run_with_other_files(shop):
    shop.up()
    shop.checkout.edit({"conf/page": "v2", "certs/tls.key": "another key"})
    compose_run(shop)


HISTORIES = [
    first_deploy_broke_off,
    deploy_after_down_broke_off,
    later_deploy_broke_off,
    plain_down,
    failed_release,
    rollback,
    drain,
    renamed_and_pruned,
    pruned_by_a_failed_deploy,
    mounts_dropped,
    compose_rm,
    compose_run,
    compose_run_with_other_files,
]


@pytest.mark.parametrize("history", sampled(HISTORIES, short=3))
def test_nothing_is_left(shop, history):
    history(shop)
    assert not shop.down(remove_volumes=True).errors
    assert shop.configs() == []
    assert shop.files_on_nodes() == {}


@pytest.mark.rest
def test_a_node_that_was_down_deletes_its_files_when_it_returns(shop):
    shop.up()
    node = shop.node()
    shop.world.cluster.lose_node(node)
    assert not shop.down(remove_volumes=True).errors
    assert shop.configs() == []
    on_loop(shop.world.cluster.core.connect, node)
    shop.world.cluster.run(120)
    assert shop.files_on_nodes() == {}


@pytest.mark.rest
def test_an_orphan_has_its_files_until_it_is_removed(shop):
    shop.up()
    shop.checkout.compose({"site": WEB})
    shop.up()
    assert "--remove-orphans" in shop.down(remove_volumes=True).warnings[0]
    assert shop.world.files()["tls.key"] == KEY
    shop.down(remove_volumes=True, remove_orphans=True)
    assert shop.configs() == []


@pytest.mark.rest
def test_a_written_volume_stays(shop):
    shop.up()
    shop.world.write({"rows": "1"})
    folder = shop.world.folder()
    shop.down(remove_volumes=True)
    assert shop.configs() == []
    assert len(shop.volumes()) == 1
    assert files_in(folder)["rows"] == "1"


def test_a_named_service_takes_only_its_own_files_along(shop):
    shop.checkout.compose({"web": WEB, "proxy": {"volumes": ["./certs:/certs:ro"]}, "db": {}})
    shop.up()
    shop.down(remove_volumes=True, services=["shop_web"])
    assert any("_kept-" in name for name in shop.configs())
    shop.down(remove_volumes=True, services=["shop_proxy"])
    assert shop.configs() == []


@pytest.mark.rest
def test_a_config_that_was_not_sent_stays_without_a_stack(shop):
    labels = {"com.docker.stack.namespace": "shop"}
    shop.world.client.configs.create(ConfigSpec(annotations={"name": "shop_own", "labels": labels}, data=b"x"))
    shop.down(remove_volumes=True)
    assert shop.configs() == ["shop_own"]


def test_the_leader_forgets_the_pieces_that_wait(shop):
    call = shop.world.client.connection.call
    call(lambda stub: stub.SendFilePieces, SendFilePiecesRequest(stack="shop", pieces=[b"x"]))
    request = DeployStackRequest(name="shop", dry_run=True, configs=[{"annotations": {"name": "shop_x"}}])
    request.outlines.add(configs=["shop_x"], spans=[{"digest": digest_of(b"x")}])
    shop.down()
    assert not call(lambda stub: stub.DeployStack, request).missing_pieces
    shop.down(remove_volumes=True)
    assert call(lambda stub: stub.DeployStack, request).missing_pieces


@pytest.mark.parametrize("is_node_down", sampled([False, True], short=1))
def test_an_upload_whose_deploy_never_came_is_deleted(shop, is_node_down):
    shop.upload_without_deploy()
    shop.down()
    assert len(shop.volumes()) == 1
    if is_node_down:
        (volume,) = shop.world.cluster.snapshot.volumes.values()
        shop.world.cluster.lose_node(volume.data[0].node_id)
    assert not shop.down(remove_volumes=True).errors
    assert shop.volumes() == []


def test_an_upload_that_a_service_has_had_stays(shop):
    shop.upload_without_deploy()
    shop.up()
    shop.down()
    shop.down(remove_volumes=True)
    assert len(shop.volumes()) == 1


@pytest.mark.rest
def test_an_upload_that_another_service_has_mounted_stays(shop):
    shop.upload_without_deploy()
    spec = replicated("other", "app")
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source=shop.volumes()[0], target="/pg")
    shop.world.client.services.create(spec)
    shop.world.client.services.remove("other")
    shop.down(remove_volumes=True)
    assert len(shop.volumes()) == 1


@pytest.mark.rest
def test_files_that_a_user_has_restored_in_the_place_of_an_upload_stay(shop):
    shop.upload_without_deploy()
    (volume,) = shop.world.cluster.snapshot.volumes.values()
    shutil.rmtree(shop.world.workers[volume.data[0].node_id].folder(name_of(volume)))
    request = RestoreVolumeRequest(volume=name_of(volume))
    shop.world.client.volumes.restore(request, chunks_of([FilePart(mode=0o40755)]))
    shop.down(remove_volumes=True)
    assert len(shop.volumes()) == 1
