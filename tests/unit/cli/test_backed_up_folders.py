"""A folder with backups has a record and holds its service, however it is mounted."""

import pytest
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.standalone_pb2 import CreateContainerRequest, SetContainerRunRequest, UpdateContainerRequest
from swarm_api.types_pb2 import PATH_KIND_FILE, PATH_KIND_SHARED, FoundData, Mount
from swarm_manager.control.standalone import StandaloneRpcs
from swarm_manager.core.backups.policies import covered_copies
from swarm_manager.core.backups.runs import current_series
from swarm_manager.core.orchestrate.volumes.data_search import answered, questions
from swarm_manager.core.state.objects import copy_of
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller

from tests.unit.cli.compose_folder import ALLOW, ComposeFolder
from tests.unit.core.simulated import SimulatedCluster, service_spec
from tests.unit.manager import stores
from tests.unit.served_cluster import in_background

pytestmark = [pytest.mark.long, pytest.mark.rest]

PATH = "/srv/db"
PLAIN = {"type": "bind", "source": PATH, "target": "/d"}
LONG = PLAIN | {"x-backup": True}
SHORT = f"{PATH}:/d"


@pytest.fixture
def shop(tmp_path, cluster, swarm):
    """All three nodes have the path."""
    made = ComposeFolder(tmp_path, cluster, swarm)
    cluster.put(BackupTarget(id="t1", spec={"annotations": {"name": "offsite"}}))
    cluster.nodes.mount_sources.update(dict.fromkeys(("n1", "n2", "n3"), MountSources(paths=[PATH])))
    return made


def places(cluster):
    return sorted((name_of(found.volume), found.copy.node_id) for found in covered_copies(cluster.core.snapshot))


def nodes(cluster, service="shop_db"):
    return {task.slot: task.node_id for task in cluster.running(service)}


def lose(cluster, node):
    cluster.lose_node(node)
    cluster.run(10)


def set_default(swarm):
    assert swarm("backups", "default", "--target", "offsite").code == 0


@pytest.mark.parametrize(
    ("first", "then"), [(LONG, SHORT), (SHORT, PLAIN), (PLAIN, LONG | {"source": "/srv//x/../db/", "bind": {}})]
)
def test_the_service_waits_for_its_data_in_any_form_and_spelling(shop, cluster, swarm, first, then):
    shop.up(db=[first])
    set_default(swarm)
    home = nodes(cluster)[1]
    assert shop.up(db=[then]).code == 0
    lose(cluster, home)
    assert shop.deploy(db=[first]).code == 0
    assert (nodes(cluster), places(cluster)) == ({}, [(PATH, home)])


def test_each_replica_keeps_its_own_folder_through_a_rename(shop, cluster, swarm):
    swarm("node", "update", "--availability", "pause", "n1")
    shop.up(db=[LONG])
    swarm("node", "update", "--availability", "active", "n1")
    three = {"volumes": [LONG | {"x-per-replica": True}], "deploy": {"replicas": 3}}
    shop.up(db=three)
    before = nodes(cluster)
    assert len(set(before.values())) == 3
    swarm("stack", "rm", "shop")
    assert shop.up(store=three).code == 0
    assert nodes(cluster, "shop_store") == before


@pytest.mark.parametrize("way", ["opt out", "volume rm", "deploy", "service update"])
def test_a_user_can_let_the_service_go(shop, cluster, swarm, way):
    shop.up(db=[LONG])
    home = nodes(cluster)[1]
    lose(cluster, home)
    assert f"volume rm --force {PATH}" in swarm("service", "ps", "shop_db").out
    if way == "opt out":
        shop.deploy(db=[PLAIN | {"x-backup": False}])
    elif way == "volume rm":
        swarm("volume", "rm", "--force", PATH)
    elif way == "deploy":
        db = {"volumes": [LONG], "deploy": {"placement": {"constraints": [f"node.hostname!={home}"]}}}
        assert "which has its folder" in shop.deploy(db=db).err
        shop.deploy(ALLOW, db=db)
    else:
        update = ("service", "update", "-d", "--constraint-add", f"node.hostname!={home}", "shop_db")
        assert "which has its folder" in swarm(*update).err
        swarm(*update, ALLOW)
    assert places(cluster) == [(PATH, nodes(cluster)[1])] * (way != "opt out")


@pytest.mark.parametrize("kind", [PATH_KIND_SHARED, PATH_KIND_FILE])
def test_a_file_or_a_folder_of_the_network_holds_no_service(shop, cluster, swarm, kind):
    set_default(swarm)
    shop.up(db=[PLAIN])
    home = nodes(cluster)[1]
    assert questions(cluster.core.snapshot) == {home: {PATH}}
    cluster.put(*answered(cluster.core.snapshot, home, [FoundData(name=PATH, id="x", path_kind=kind)]))
    assert bool(places(cluster)) == (kind == PATH_KIND_SHARED)
    lose(cluster, home)
    assert [copy.node_id for copy in cluster.get(VOLUME, PATH).data] == [nodes(cluster)[1]]


def test_the_default_covers_a_global_service_without_a_stack(shop, cluster, swarm):
    set_default(swarm)
    mount = f"type=bind,source={PATH},target=/d"
    assert swarm("service", "create", "-d", "--name", "logs", "--mode", "global", "--mount", mount, "app").code == 0
    cluster.add_node("n4")
    assert [node for _, node in places(cluster)] == ["n1", "n2", "n3", "n4"]


def test_a_reader_without_a_policy_stays_while_the_folder_is_stopped(shop, cluster):
    reader = PLAIN | {"read_only": True, "x-any-node": True}
    shop.up(db=[LONG], web={"volumes": [reader], "deploy": {"replicas": 3}})
    home, before = nodes(cluster)[1], nodes(cluster, "shop_web")
    for stopped_for in ({home: "backup"}, {}):
        folder = copy_of(cluster.get(VOLUME, PATH))
        folder.stopped_for.clear()
        folder.stopped_for.update(stopped_for)
        cluster.put(folder)
        cluster.run(10)
        assert bool(nodes(cluster)) != bool(stopped_for)
    assert nodes(cluster, "shop_web") == before


def test_a_series_of_the_previous_release_gives_a_stopped_service_its_folder():
    cluster, spec = SimulatedCluster("n1", "n2"), service_spec("db", replicas=0)
    settings = stores.cluster()
    settings.id = "cluster"
    cluster.put(settings)
    spec.task.container.mounts.add(source=PATH, target="/d")
    spec.backups.add(path="/d")
    old = {"annotations": {"name": PATH}, "node_id": "n2", "users": ["db/*"], "owner": "db"}
    cluster.put(BackupSeries(id="old", spec=old, records=[{"snapshot_id": "s"}]))
    cluster.create(spec)
    cluster.run()
    assert [found.series.id for found in covered_copies(cluster.snapshot)] == ["old"]
    cluster.update("db", replicas=1)
    cluster.run()
    assert cluster.nodes_of("db") == ["n2"]


def begin_series(cluster):
    for found in covered_copies(cluster.core.snapshot):
        cluster.put(current_series(cluster.core.snapshot, found, f"of-{found.volume.id}", 0))


def test_another_namespace_does_not_continue_the_series(shop, cluster, swarm):
    set_default(swarm)
    shop.up(db=[LONG])
    there = ("--constraint", f"node.hostname=={nodes(cluster)[1]}", "--mount", f"type=bind,source={PATH},target=/d")
    begin_series(cluster)
    swarm("stack", "rm", "shop")
    swarm("service", "create", "-d", "--name", "blog_db", *there, "app")
    assert [(found.service, found.series) for found in covered_copies(cluster.core.snapshot)] == [("blog_db", None)]


def test_a_renamed_container_keeps_the_backups_of_its_data(shop, cluster, swarm):
    async def ask(request):
        set_caller(LOCAL_ADMIN, method := type(request).__name__.removesuffix("Request"))
        await getattr(StandaloneRpcs(cluster), method)(request)

    set_default(swarm)
    mounts = [Mount(source=PATH, target="/d"), Mount(type=Mount.TYPE_VOLUME, source="data", target="/e")]
    spec = {"annotations": {"name": "old"}, "task": {"container": {"image": "app", "mounts": mounts}}}
    for request in (CreateContainerRequest(spec=spec), SetContainerRunRequest(container="old")):
        in_background(ask(request)).result()
    cluster.run(1)
    begin_series(cluster)
    in_background(ask(UpdateContainerRequest(container="old", name="new"))).result()
    cluster.run(1)
    kept = [(found.service, found.series.spec.owner) for found in covered_copies(cluster.core.snapshot) if found.policy]
    assert kept == [("new", "new"), ("new", "data")]


def test_commands_take_any_spelling_of_the_path(shop, cluster, swarm):
    shop.up(db=[LONG])
    (found,) = covered_copies(cluster.core.snapshot)
    series = current_series(cluster.core.snapshot, found, "series", 0)
    series.records.add(snapshot_id="0123abcd", target_id="t1", taken_s=1)
    cluster.put(series)
    assert "0123abcd" in swarm("backups", "ls", "/srv/db/").out
    for command in ("restore -d --yes", "cancel", "run -d"):
        done = swarm("backups", *command.split(), "/srv//db/")
        assert done.code == 0, done.err
