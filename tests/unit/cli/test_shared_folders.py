"""Services that share a folder with files on all nodes run on one of them, if one service writes there."""

from pathlib import Path
from typing import Any

import pytest
from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.releases import Release

from tests.unit.cli.compose_folder import ALLOW, ComposeFolder
from tests.unit.cli.conftest import Run
from tests.unit.previous_release import set_cluster_version
from tests.unit.served_cluster import ServedCluster

NODES = ("n1", "n2", "n3")
PATHS = ["/srv", "/srv/app", "/srv/app/public"]
WRITER = ["/srv/app:/data"]
READ = {"type": "bind", "source": "/srv/app", "target": "/data", "read_only": True}


@pytest.fixture
def shop(tmp_path: Path, cluster: ServedCluster, swarm: Run) -> ComposeFolder:
    cluster.nodes.mount_sources.update(dict.fromkeys(NODES, MountSources(paths=PATHS)))
    return ComposeFolder(tmp_path, cluster, swarm)


def three(volume: Any, **deploy: Any) -> dict[str, Any]:
    return {"volumes": [volume], "deploy": {"replicas": 3, **deploy}}


@pytest.mark.parametrize("other", [WRITER, ["/srv:/all:ro"], ["/srv/app/public:/www:ro"], three(READ)])
def test_they_run_on_one_node(shop: ComposeFolder, other: Any) -> None:
    done = shop.up(db=WRITER, web=other)
    assert (done.code, "same files" in done.err, len(shop.nodes("db", "web"))) == (0, False, 1)


@pytest.mark.parametrize(("first", "then"), [(WRITER, three(READ)), ([READ], WRITER)])
def test_a_new_service_joins_one_that_runs(shop: ComposeFolder, cluster: ServedCluster, first: Any, then: Any) -> None:
    shop.up(db=first)
    (task,) = cluster.running("shop_db")
    assert shop.up(db=first, web=then).code == 0
    assert shop.nodes("web") == {task.node_id}
    assert [running.id for running in cluster.running("shop_db")] == [task.id]


def test_a_writer_is_refused_if_its_readers_run_on_several_nodes(shop: ComposeFolder, cluster: ServedCluster) -> None:
    shop.up(web=three(READ))
    done = shop.up(web=three(READ), db=WRITER)
    assert (done.code, "'x-any-node: true'" in done.err, len(cluster.snapshot.services)) == (1, True, 1)
    assert shop.up(ALLOW, web=three(READ), db=WRITER).code == 0
    assert shop.up(web=three(READ), db=WRITER).code == 0
    assert len(shop.nodes("web")) == 3


@pytest.mark.parametrize(
    "web",
    [
        three(READ | {"x-any-node": True}),
        three(READ, placement={"max_replicas_per_node": 1}),
        {"volumes": [READ], "deploy": {"mode": "global"}},
    ],
)
def test_a_file_can_ask_for_several_nodes(shop: ComposeFolder, web: Any) -> None:
    assert shop.up(db=WRITER, web=web).code == 0
    assert len(shop.nodes("web")) == 3


def test_a_file_server_holds_none(shop: ComposeFolder, cluster: ServedCluster) -> None:
    cluster.nodes.mount_sources.update(dict.fromkeys(NODES, MountSources(paths=PATHS, shared_paths=PATHS)))
    assert shop.up(db=WRITER, web=three(READ)).code == 0
    assert len(shop.nodes("web")) == 3


def test_the_rule_begins_at_finalize_and_moves_nothing(shop: ComposeFolder, cluster: ServedCluster) -> None:
    set_cluster_version(cluster)
    assert "may run on different nodes" in shop.up(db=WRITER, web=three(READ)).err
    set_cluster_version(cluster, Release(0, 8))
    assert shop.up(db=WRITER, web=three(READ)).code == 0
    assert len(shop.nodes("web")) == 3
