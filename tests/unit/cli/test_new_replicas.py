"""Every way to get more replicas says when they will lack the service's data."""

import pytest
from swarm_api import control_pb2 as api
from swarm_api.client import Client
from swarm_api.kinds import VOLUME

from tests.unit.cli.compose_folder import ComposeFolder

pytestmark = [pytest.mark.long, pytest.mark.rest]

EMPTY = "A new replica of shop_db gets an empty volume shop_data"


def db(replicas, mount="data:/d", **deploy):
    return {"volumes": [mount], "deploy": {"replicas": replicas, **deploy}}


@pytest.fixture
def shop(tmp_path, cluster, swarm):
    folder = ComposeFolder(tmp_path, cluster, swarm)
    assert "new replica" not in folder.up(db=db(1)).err
    return folder


@pytest.mark.parametrize("line", ["service scale shop_db=2", "service update --replicas 2 shop_db", "scale db=2"])
def test_a_scale_warns_and_goes_on(shop, cluster, swarm, monkeypatch, line):
    monkeypatch.chdir(shop.folder)
    done = swarm(*line.split())
    assert (done.code, done.err.count(EMPTY)) == (0, 1)
    assert len(cluster.get(VOLUME, "shop_data").data) == 2


def test_a_deploy_warns_in_its_plan_and_after_down(shop, swarm):
    assert EMPTY in shop.up("--dry-run", db=db(2)).err
    assert EMPTY in shop.up(db=db(2)).err
    assert "new replica" not in shop.up(db=db(2)).err
    assert swarm("down", "-p", "shop").code == 0
    assert EMPTY in shop.up(db=db(3)).err


def test_replicas_that_find_their_data_again_need_no_warning(shop, swarm):
    swarm("service", "scale", "shop_db=2")
    for replicas in (1, 2, 0, 2):
        assert "new replica" not in swarm("service", "scale", f"shop_db={replicas}").err


def test_a_rollback_warns_when_the_copy_is_gone(shop, cluster, swarm):
    swarm("service", "scale", "shop_db=2")
    swarm("service", "scale", "shop_db=1")
    volume = cluster.get(VOLUME, "shop_data")
    del volume.data[1]
    cluster.put(volume)
    assert EMPTY in preview(rollback_to=0)
    assert EMPTY in swarm("service", "rollback", "shop_db").err


def test_a_service_that_follows_the_data_of_another_needs_no_warning(shop):
    shop.up(db=db(1), reader=db(1))
    assert "new replica" not in shop.up(db=db(1), reader=db(3)).err
    assert len(shop.nodes("db", "reader")) == 1


def test_without_another_node_the_warning_is_of_two_writers(shop):
    (node,) = shop.nodes("db")
    done = shop.up(db=db(2, placement={"constraints": [f"node.id=={node}"]}))
    assert "writes the same files" in done.err
    assert EMPTY not in done.err


def test_a_folder_that_holds_its_service_needs_no_warning(shop):
    shop.up(db=db(1), app=db(1, "/srv/app:/d"))
    assert "new replica" not in shop.up(db=db(1), app=db(2, "/srv/app:/d")).err
    assert len(shop.nodes("app")) == 1


@pytest.mark.parametrize(
    ("mount", "said"),
    [
        ("type=bind,src=/srv/app", "that node's own folder /srv/app"),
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


def test_a_preview_changes_nothing(shop, cluster):
    before = cluster.snapshot.index
    assert EMPTY in preview(replicas=2)
    assert EMPTY in preview(replicas=2**64 - 1)
    assert not preview(replicas=1)
    assert cluster.snapshot.index == before
