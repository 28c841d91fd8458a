"""A folder that services bind by its absolute path is made on one node, and holds them there."""

import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from swarm_api.kinds import VOLUME
from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.types_pb2 import PATH_KIND_FILE, PATH_KIND_LOCAL, FoundData, PathKind
from swarm_manager.core.orchestrate.volumes.data_search import answered
from swarm_manager.core.overview.folders import folder_problems

from tests.unit.cli.compose_folder import ALLOW, ComposeFolder
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture
def shop(tmp_path: Path, cluster: ServedCluster, swarm: Run) -> ComposeFolder:
    return ComposeFolder(tmp_path, cluster, swarm)


DATA = ["/srv/app:/data"]


def exists(cluster: ServedCluster, path: str, *nodes: str) -> None:
    cluster.nodes.mount_sources.update({node: MountSources(paths=[path]) for node in nodes})


def placed(constraint: str, volumes: list[str]) -> dict[str, Any]:
    return {"volumes": volumes, "deploy": {"placement": {"constraints": [constraint]}}}


def lose(cluster: ServedCluster, name: str) -> None:
    cluster.lose_node(name)
    cluster.run(10)


def test_it_is_made_where_the_plan_says_and_all_that_are_tied_to_it_go_there(
    shop: ComposeFolder, cluster: ServedCluster
) -> None:
    exists(cluster, "/srv", "n1", "n2", "n3")
    services: dict[str, Any] = {
        "app": {"volumes": [*DATA, "data:/d"], "deploy": {"replicas": 2}, "depends_on": ["cache"]},
        "backup": ["/srv:/all:ro"],
        "cache": ["data:/d"],
        "fetch": {"volumes": DATA, "network_mode": "service:vpn"},
        "vpn": [],
        "web": placed("node.hostname==n3", ["/srv/app/public:/public"]),
    }
    assert "/srv/app is made on n3; service shop_app" in shop.up("--dry-run", **services).out
    assert shop.up(**services).code == 0
    assert shop.nodes(*services) == {"n3"}
    assert cluster.tasks("shop_app")[0].folders_to_make == ["/srv/app"]


def test_unrelated_folders_are_spread(shop: ComposeFolder) -> None:
    shop.up(a=["/srv/a:/d"], b=["/srv/ab:/d"], c=["/srv/c:/d"])
    assert len(shop.nodes("a", "b", "c")) == 3


def test_it_draws_its_services_and_keeps_them_when_it_appears_elsewhere(
    shop: ComposeFolder, cluster: ServedCluster, swarm: Run
) -> None:
    exists(cluster, "/srv/app", "n3")
    assert "/srv/app is on n3" in shop.up(db=DATA).out
    swarm("stack", "rm", "shop")
    exists(cluster, "/srv/app", "n1", "n2")
    shop.up(db=DATA, backup=DATA)
    assert shop.nodes("db", "backup") == {"n3"}


@pytest.mark.parametrize(
    ("volume", "sources"),
    [
        ("/etc/localtime:/etc/localtime", MountSources()),
        ("/srv/app:/d:ro", MountSources(paths=["/srv/app"])),
        ("/nfs/new:/d", MountSources(shared_paths=["/nfs/new"])),
        ({"type": "bind", "source": "/srv/app", "target": "/d", "bind": {"create_host_path": False}}, MountSources()),
    ],
)
def test_other_paths_hold_no_service(
    shop: ComposeFolder, cluster: ServedCluster, volume: Any, sources: MountSources
) -> None:
    cluster.nodes.mount_sources.update(dict.fromkeys(("n1", "n2", "n3"), sources))
    shop.up(web={"volumes": [volume], "deploy": {"replicas": 3}}, logs={"volumes": DATA, "deploy": {"mode": "global"}})
    assert len(shop.nodes("web")) == len(shop.nodes("logs")) == 3


def test_services_that_are_kept_apart_have_a_folder_each(shop: ComposeFolder) -> None:
    done = shop.up(a=placed("node.hostname==n1", DATA), b=placed("node.hostname!=n1", DATA))
    assert (done.code, "do not see the same files" in done.err) == (0, True)


@pytest.mark.parametrize("way_out", ["constraint", "volume rm --force /srv/app", "node rm --force n3"])
def test_a_service_waits_for_its_lost_node_and_has_a_way_out(
    shop: ComposeFolder, cluster: ServedCluster, swarm: Run, way_out: str
) -> None:
    exists(cluster, "/srv/app", "n3")
    shop.up(db=DATA)
    lose(cluster, "n3")
    assert "/srv/app is on n3" in shop.up("--dry-run", db=DATA).out
    assert shop.nodes("db") == {"n3", ""}, "the task stays, and its stand-in finds no node"
    assert "lack the data in /srv/app" in swarm("service", "ps", "shop_db").out
    for node in ("n1", "n2"):  # real ones would start no task without its folder
        cluster.freeze_node(node)
    db = placed("node.hostname!=n3", DATA) if way_out == "constraint" else DATA
    if way_out == "constraint":
        assert shop.up(db=db).code == 1
    else:
        assert swarm(*way_out.split()).code == 0
    done = shop.deploy(ALLOW, db=db)
    assert done.code == 0 and re.search("is made on n[12];", done.out)


def test_none_is_made_while_a_ready_node_may_have_it(shop: ComposeFolder, cluster: ServedCluster) -> None:
    cluster.nodes.mount_sources["n3"] = None
    assert shop.up(db=DATA).code == 1
    lose(cluster, "n3")
    done = shop.up(db=DATA)
    assert (done.code, "n3 did not answer" in done.err) == (0, True)


def test_commands_for_volumes_leave_it_alone(shop: ComposeFolder, swarm: Run) -> None:
    shop.up(db=[*DATA, "data:/d"])
    assert "copy them yourself" in swarm("volume", "move", "/srv/app", "n3").err
    assert "lacks the data in /srv/app" in swarm("volume", "move", "shop_data", "n3").err
    swarm("stack", "rm", "shop")
    assert swarm("volume", "ls", "-q", "--filter", "dangling=true").out == "shop_data\n"


def test_no_change_of_constraints_leaves_it_behind_in_silence(shop: ComposeFolder, swarm: Run) -> None:
    shop.up(db=placed("node.hostname==n1", DATA))
    assert "not that of n1" in shop.up(db=placed("node.hostname==n2", DATA)).err
    assert shop.up(ALLOW, db=placed("node.hostname==n2", DATA)).code == 0
    for command in ("stack rollback shop", "service rollback shop_db"):
        assert "may no longer run on n2" in swarm(*command.split()).err
    assert shop.nodes("db") == {"n2"}


def test_config_says_that_the_folder_is_on_a_node(shop: ComposeFolder, swarm: Run) -> None:
    shop.up("--dry-run", db=[*DATA, "/etc/localtime:/etc/localtime:ro"])
    said = swarm("config", "-f", str(shop.folder / "compose.yaml")).err
    assert "/srv/app" in said
    assert "/etc/localtime" not in said


@pytest.mark.parametrize("is_removed", [False, True])
def test_the_command_that_a_waiting_task_names_gives_up_its_folder(
    shop: ComposeFolder, cluster: ServedCluster, swarm: Run, is_removed: bool
) -> None:
    exists(cluster, "/srv/app", "n3")
    shop.up(db=DATA)
    lose(cluster, "n3")
    if is_removed:
        assert "Folder /srv/app stays on n3, and shop_db cannot" in swarm("node", "rm", "n3").err
    for node in ("n1", "n2"):
        cluster.freeze_node(node)
    reason = swarm("service", "ps", "shop_db").out
    (command,) = re.findall("'swarm-cli (.*?)'", reason)
    assert swarm(*command.split()).code == 0
    done = shop.deploy(*re.findall(ALLOW, reason), db=DATA)
    assert done.code == 0 and re.search("is made on n[12];", done.out), done.err


@pytest.mark.parametrize("path", ["/srv/app", "/srv/my app"])
def test_a_vanished_folder_is_given_up_as_printed_while_a_node_is_down(
    shop: ComposeFolder, cluster: ServedCluster, swarm: Run, path: str
) -> None:
    exists(cluster, path, "n2")
    shop.up(db=[f"{path}:/data"])
    lose(cluster, "n3")
    swarm("service", "stop", "shop_db")
    cluster.nodes.mount_sources.clear()
    record = cluster.get(VOLUME, path)
    record.data[0].state = record.NodeData.STATE_MISSING
    cluster.put(record)
    swarm("service", "start", "-d", "shop_db")
    ((command, deploy),) = re.findall(r"'swarm-cli (volume rm .*)' and (.*)", swarm("service", "ps", "shop_db").out)
    assert swarm(*shlex.split(command)).code == 0
    done = shop.up(*re.findall(r"--[a-z-]+", deploy), db=[f"{path}:/data"])
    assert (done.code, "is made on" in done.out) == (0, True), done.err


def replace_on_its_node(cluster: ServedCluster, path: str, kind: PathKind.ValueType) -> None:
    node_id = cluster.get(VOLUME, path).data[0].node_id
    for identity in ("original", "other"):
        cluster.put(*answered(cluster.core.snapshot, node_id, [FoundData(name=path, id=identity, path_kind=kind)]))


def test_a_replaced_folder_is_accepted_as_printed(shop: ComposeFolder, cluster: ServedCluster, swarm: Run) -> None:
    exists(cluster, "/srv/my app", "n2")
    shop.up(db=["/srv/my app:/data"])
    replace_on_its_node(cluster, "/srv/my app", PATH_KIND_LOCAL)
    assert swarm("volume", "move", "/srv/my app", "n1").code == 1
    ((problem, _),) = folder_problems(cluster.core.snapshot)
    (command,) = re.findall(r"'swarm-cli (volume move .*)'", problem.remedy.cli)
    assert swarm(*shlex.split(command)).code == 0
    assert not list(folder_problems(cluster.core.snapshot))


@pytest.mark.parametrize(("mode", "kind"), [("ro", PATH_KIND_LOCAL), ("rw", PATH_KIND_FILE)])
def test_a_file_or_a_folder_that_is_only_read_may_be_replaced(
    shop: ComposeFolder, cluster: ServedCluster, mode: str, kind: PathKind.ValueType
) -> None:
    exists(cluster, "/srv/app", "n2")
    shop.up(db=[f"/srv/app:/data:{mode}"])
    replace_on_its_node(cluster, "/srv/app", kind)
    assert not list(folder_problems(cluster.core.snapshot))
