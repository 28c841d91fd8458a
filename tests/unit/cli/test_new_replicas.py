"""Every way to get more replicas gives them the service's files, or is refused, or was asked for separate ones."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.client import Client
from swarm_api.kinds import VOLUME
from swarm_api.node_volumes_pb2 import MountSources

from tests.unit.cli.compose_folder import ComposeFolder

pytestmark = [pytest.mark.long, pytest.mark.rest]

EMPTY = "A new replica of shop_db gets an empty volume shop_data"
SCALES = ["service scale shop_db=3", "service update --replicas 3 shop_db", "scale db=3"]
APART = {"placement": {"max_replicas_per_node": 1}}
MOUNTS = ["data:/d", "./empty:/d", "/srv/app:/d"]


def db(replicas, mount="data:/d", image="app", **deploy):
    return {"image": image, "volumes": [mount], "deploy": {"replicas": replicas, **deploy}}


def with_key(mount, value=True):
    source, target = mount.split(":")
    return {
        "type": "volume" if source == "data" else "bind",
        "source": source,
        "target": target,
        "x-per-replica": value,
    }


def task_ids(cluster):
    return {task.id for task in cluster.running("shop_db")}


@pytest.fixture
def shop(tmp_path, cluster, swarm, monkeypatch):
    folder = ComposeFolder(tmp_path, cluster, swarm)
    for node in ("n1", "n2", "n3"):
        cluster.nodes.mount_sources[node] = MountSources(paths=["/srv/app"])
    monkeypatch.chdir(tmp_path)
    return folder


@pytest.fixture
def separate(shop):
    shop.volumes["data"] = {"x-per-replica": True}
    assert "new replica" not in shop.up(db=db(1)).err
    return shop


@pytest.mark.parametrize("mount", MOUNTS)
def test_replicas_begin_on_one_copy(shop, mount):
    done = shop.up(db=db(3, mount))
    assert (done.code, len(shop.nodes("db"))) == (0, 1)
    assert "on one node" in done.out or "runs only there" in done.out


@pytest.mark.parametrize("mount", MOUNTS)
@pytest.mark.parametrize("line", SCALES)
def test_further_replicas_join_the_first(shop, cluster, swarm, mount, line):
    shop.up(db=db(1, mount))
    before, nodes = task_ids(cluster), shop.nodes("db")
    assert swarm(*line.split()).code == 0
    assert (len(task_ids(cluster) - before), shop.nodes("db")) == (2, nodes)


@pytest.mark.parametrize("line", SCALES)
def test_a_database_is_not_scaled(shop, cluster, swarm, line):
    shop.up(db=db(1, image="postgres:17"))
    before = cluster.snapshot.index
    refused = swarm(*line.split())
    assert (refused.code, cluster.snapshot.index) == (1, before)
    assert "x-per-replica: true" in refused.err


@pytest.mark.parametrize("mount", MOUNTS)
@pytest.mark.parametrize("keys", [APART, {"image": "mariadb"}])
def test_a_refusal_shows_a_key_that_helps(shop, cluster, mount, keys):
    refused = shop.up(db=db(3, mount, **keys))
    assert (refused.code, len(cluster.snapshot.services)) == (1, 0)
    assert "x-per-replica: true" in refused.err
    assert shop.up(db=db(3, with_key(mount), **keys)).code == 0
    assert len(shop.nodes("db")) == 3


def test_the_replicas_of_a_database_share_if_the_file_says_so(shop):
    assert shop.up(db=db(3, with_key("data:/d", value=False), image="redis")).code == 0
    assert len(shop.nodes("db")) == 1


@pytest.mark.parametrize("line", SCALES)
def test_a_folder_on_a_file_server_leaves_replicas_free(shop, cluster, swarm, line):
    for node in ("n1", "n2", "n3"):
        cluster.nodes.mount_sources[node].shared_paths.append("/srv/app")
    shop.up(db=db(1, "/srv/app:/d", **APART))
    assert swarm(*line.split()).code == 0
    assert len(shop.nodes("db")) == 3


@pytest.mark.parametrize("mount", MOUNTS)
def test_several_copies_stay_until_the_user_decides(shop, cluster, swarm, mount):
    shop.up(db=db(3, with_key(mount)))
    before = task_ids(cluster)
    refused = shop.up(db=db(3, mount))
    assert refused.code == 1
    assert "x-per-replica: true" in refused.err
    assert "service scale shop_db=1" in refused.err
    assert shop.up(db=db(3, with_key(mount))).code == 0
    assert task_ids(cluster) == before


def test_replicas_that_may_write_sent_files_begin_on_one_node(shop):
    shop.write("conf/app.ini")
    assert "':ro' on that mount spreads them" in shop.up(db=db(3, "./conf:/d")).out
    assert len(shop.nodes("db")) == 1
    assert shop.up(db=db(3, "./conf:/d"), web=db(3, "./conf:/d", **APART)).code == 0
    assert len(shop.nodes("web")) == 3


@pytest.mark.parametrize(("replicas", "key", "warns"), [(2, False, False), (1, False, True), (2, True, True)])
def test_a_file_is_warned_of_start_first_unless_its_replicas_share(shop, replicas, key, warns):
    done = shop.up(db=db(replicas, with_key("data:/d", key), update_config={"order": "start-first"}))
    assert ("becomes stop-first" in done.err) == warns


@pytest.mark.parametrize("line", SCALES)
def test_a_scale_of_separate_copies_warns_and_goes_on(separate, cluster, swarm, line):
    done = swarm(*line.split())
    assert (done.code, done.err.count(EMPTY)) == (0, 1)
    assert len(cluster.get(VOLUME, "shop_data").data) == 3


def test_a_deploy_warns_in_its_plan_and_after_down(separate, swarm):
    assert EMPTY in separate.up("--dry-run", db=db(2)).err
    assert EMPTY in separate.up(db=db(2)).err
    assert "new replica" not in separate.up(db=db(2)).err
    assert swarm("down", "-p", "shop").code == 0
    assert EMPTY in separate.up(db=db(3)).err


def test_replicas_that_find_their_data_again_need_no_warning(separate, swarm):
    swarm("service", "scale", "shop_db=2")
    for replicas in (1, 2, 0, 2):
        assert "new replica" not in swarm("service", "scale", f"shop_db={replicas}").err


def test_a_rollback_warns_when_the_copy_is_gone(separate, cluster, swarm):
    swarm("service", "scale", "shop_db=2")
    swarm("service", "scale", "shop_db=1")
    volume = cluster.get(VOLUME, "shop_data")
    del volume.data[1]
    cluster.put(volume)
    assert EMPTY in preview(rollback_to=0)
    assert EMPTY in swarm("service", "rollback", "shop_db").err


@pytest.mark.parametrize(
    ("mount", "said"),
    [
        ("type=bind,src=/srv/app,per-replica=true", "its own node's folder /srv/app"),
        ("src=part,per-replica=true", "an empty volume part"),
        ("src=part-{{.Task.Slot}}", "an empty volume part-{{.Task.Slot}}"),
        ("type=bind,src=/srv/app,readonly", None),
        ("type=bind,src=/usr/bin/tool", None),
        ("type=bind,src=/srv/{{.Task.ID}}", None),
        ("src=far,volume-driver=cloud", None),
    ],
)
def test_other_mounts(shop, cluster, swarm, mount, said):
    cluster.allow_privileged()
    assert swarm("service", "create", "--name", "app", "--mount", f"{mount},dst=/d", "app").code == 0
    warnings = []
    with Client.connect() as client:
        client.services.scale("app", 2, on_warning=warnings.append)
    assert [said in warning for warning in warnings] == ([True] if said else [])


def test_an_anonymous_volume_with_data_counts(shop, cluster, swarm):
    swarm("service", "create", "--name", "app", "app")
    (task,) = cluster.tasks("app")
    task.status.container.anonymous_volumes.add(name="a" * 64, target="/var/lib/app", has_data=True)
    cluster.put(task)
    cluster.run()
    assert "an empty volume at /var/lib/app" in swarm("service", "scale", "app=2").err


def preview(**change):
    request = api.PreviewServiceChangeRequest(id="shop_db", **change)
    with Client.connect() as client:
        return " ".join(client.connection.call(lambda stub: stub.PreviewServiceChange, request).warnings)


def test_a_preview_changes_nothing(separate, cluster):
    before = cluster.snapshot.index
    assert EMPTY in preview(replicas=2)
    assert EMPTY in preview(replicas=2**64 - 1)
    assert not preview(replicas=1)
    assert cluster.snapshot.index == before
