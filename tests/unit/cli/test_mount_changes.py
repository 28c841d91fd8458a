"""No deploy takes data out of the sight of a service in silence, and nested folders stay nested."""

from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pytest
from swarm_api.node_volumes_pb2 import MountSources
from swarm_api.types_pb2 import Mount

from tests.unit.cli.compose_folder import ALLOW, ComposeFolder
from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]


@pytest.fixture
def shop(cluster: ServedCluster, swarm: Run) -> Iterator[ComposeFolder]:
    with TemporaryDirectory(dir="/tmp") as folder:  # `tmp_path` may be in /dev/shm, where no path counts as data
        yield ComposeFolder(Path(folder), cluster, swarm)


@pytest.mark.parametrize("is_removed_between", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "said"),
    [
        (["data:/d"], ["other:/d"], "the volume shop_other in place of the volume shop_data"),
        (["data:/d"], [], "no mount in place of"),
        (["data:/d"], ["data:/e"], "no mount in place of"),
        (["data:/d"], ["data:/d", "other:/d/in"], "in place of /in of the volume shop_data"),
        (["data:/d", "other:/d/in"], ["data:/d"], "in place of the volume shop_other"),
        (["data:/d"], ["/srv/d:/d"], "the node's /srv/d in place of"),
        (["/srv/d:/d"], ["data:/d"], "in place of the node's /srv/d"),
        (["data:/d"], [{"type": "tmpfs", "target": "/d"}], "a tmpfs in place of"),
        (["data:/d"], [{"type": "volume", "source": "data", "target": "/d", "volume": {"subpath": "a"}}], "gets /a of"),
        (["/d"], ["data:/d"], "gets the volume shop_data"),
    ],
)
def test_hiding_data_needs_consent_once(
    shop: ComposeFolder, swarm: Run, old: list[Any], new: list[Any], said: str, is_removed_between: bool
) -> None:
    assert shop.up(db=old).code == 0
    if is_removed_between:
        assert swarm("stack", "rm", "shop").code == 0
    refused, plan = shop.up(db=new), shop.up("--dry-run", db=new)
    assert (refused.code, plan.code) == (1, 2)
    assert all(said in text and ALLOW in text for text in (refused.err, plan.err))
    assert shop.up(ALLOW, db=new).code == 0
    assert swarm("stack", "rm", "shop").code == 0
    assert shop.up(db=new).code == 0


@pytest.mark.parametrize(
    ("old", "new"),
    [
        (["data:/d"], ["other:/e", "data:/d/:ro"]),
        (["data:/d/in"], ["data:/d/in", "other:/d"]),
        (["/etc/localtime:/etc/localtime", "/tmp"], []),
        ([{"type": "tmpfs", "target": "/d"}], ["data:/d"]),
        (["/srv/d:/d"], ["/srv/d/:/d", "/srv/d/in:/d/in:ro"]),
    ],
)
def test_other_changes_need_none(shop: ComposeFolder, old: list[Any], new: list[Any]) -> None:
    assert [shop.up(db=volumes).code for volumes in (old, new)] == [0, 0]


def test_neither_a_new_file_nor_a_missing_one_unmounts_the_data(shop: ComposeFolder) -> None:
    shop.up(db=["./data:/d"])
    had = shop.mounts("db")
    shop.write("data/dump.sql")
    assert shop.up(db=["./data:/d"]).code == 0
    assert shop.mounts("db") == had
    assert "in place of the volume" in shop.up(db=["./data:/d:ro"]).err
    (shop.folder / "data/dump.sql").unlink()
    assert shop.up(db=["./data:/d"]).code == 0
    assert shop.mounts("db") == had


@pytest.mark.parametrize("is_removed_between", [False, True])
def test_a_renamed_service_lacks_its_anonymous_volume(
    shop: ComposeFolder, swarm: Run, is_removed_between: bool
) -> None:
    shop.up(db=["/d"])
    if is_removed_between:
        swarm("stack", "rm", "shop")
    refused = shop.up("--remove-orphans", postgres=["/d"])
    assert (refused.code, "the data that shop_db had" in refused.err) == (1, True)
    assert shop.up("postgres", db=["/d"], postgres=["/d"]).code == 0


@pytest.mark.parametrize(
    "command", ["stack rollback shop", "service rollback shop_db", "service update --mount-rm /d shop_db"]
)
def test_rollbacks_and_updates_are_checked(shop: ComposeFolder, swarm: Run, command: str) -> None:
    shop.up(db=[])
    shop.up(db=["data:/d"])
    assert (swarm(*command.split()).code, shop.mounts("db")) == (1, {"/d": "shop_data"})
    assert (swarm(*command.split(), ALLOW).code, shop.mounts("db")) == (0, {})


def test_settings_that_a_volume_would_ignore_need_consent(
    shop: ComposeFolder, cluster: ServedCluster, swarm: Run
) -> None:
    shop.up(db=["data:/d"])
    shop.volumes["data"] = {"driver_opts": {"type": "cifs", "device": "//files/d", "o": "password=hush"}}
    refused = shop.up(db=["data:/d"])
    assert (refused.code, "keeps its options" in refused.err, "hush" in refused.err) == (1, True, False)
    cluster.nodes.mount_sources[shop.nodes("db").pop()] = MountSources(volumes={"shop_data": Mount()})
    swarm("stack", "rm", "shop")
    assert shop.up(db=["data:/d"]).code == 1
    assert shop.up(ALLOW, db=["data:/d"]).code == 0
    shop.volumes["data"] = {}
    assert shop.up(db=["data:/d"]).code == 0


def test_a_renamed_service_lacks_the_volume_that_is_named_after_it(shop: ComposeFolder) -> None:
    shop.volumes["data"] = {"name": "{{.Service.Name}}-data"}
    shop.up(db=["data:/d"], cache=["other:/e"])
    assert shop.up("--remove-orphans", db=["data:/d"], redis=["other:/e"]).code == 0
    assert "in the volume shop_db-data" in shop.up(postgres=["data:/d"]).err


NESTED: dict[str, Any] = {"web": ["./data/uploads:/uploads"], "backup": ["./data:/all:ro"]}


@pytest.mark.parametrize("file", ["unrelated", "data/uploads/.gitkeep", "data/README"])
def test_nested_folders_stay_nested(shop: ComposeFolder, cluster: ServedCluster, swarm: Run, file: str) -> None:
    shop.write(file)
    for _ in range(2):
        assert shop.up(**NESTED).code == 0
        assert shop.mounts("backup")["/all/uploads"] == shop.mounts("web")["/uploads"]
        assert all(mount.read_only for mount in cluster.service("shop_backup").spec.task.container.mounts)
        assert len(shop.nodes("web", "backup")) == 1
        assert shop.up("--dry-run", "backup", **NESTED).code == 0
        swarm("stack", "rm", "shop")


@pytest.mark.parametrize(("image", "mount"), [("app", ".:/all"), ("app", ".:/all:ro"), ("postgres", ".:/all:ro")])
def test_the_whole_project_shows_what_others_write(shop: ComposeFolder, image: str, mount: str) -> None:
    assert shop.up(web={"image": image, "volumes": ["./uploads:/uploads"]}, backup=[mount]).code == 0
    assert shop.mounts("backup")["/all/uploads"] == shop.mounts("web")["/uploads"]
    assert len(shop.nodes("web", "backup")) == 1


def test_a_writable_mount_of_it_lacks_the_files_of_a_database_and_says_so(shop: ComposeFolder) -> None:
    done = shop.up(db={"image": "postgres", "volumes": ["./rows:/data"]}, web=[".:/app"])
    assert "does not show the data of the volume" in done.err
    assert "/app/rows" not in shop.mounts("web")


def test_a_deployed_mount_of_it_gets_them_only_when_asked(shop: ComposeFolder) -> None:
    services: dict[str, Any] = {"web": ["./uploads:/uploads"], "backup": [".:/all"]}
    shop.up_without("nested_mounts", **services)
    done = shop.up(**services)
    assert (done.code, "does not see" in done.err, "/all/uploads" in shop.mounts("backup")) == (0, True, False)


def test_volumes_of_an_earlier_release_stay_apart_until_asked(shop: ComposeFolder) -> None:
    volumes = ["./data:/all", "./data/uploads:/uploads"]
    shop.up_without("nested_mounts", "folder_mounts", "sent_folders", web=volumes)
    plan = shop.up("--dry-run", web=volumes)
    assert (plan.code, "does not see the files" in plan.err) == (0, True)
    shop.up(ALLOW, web=volumes)
    assert "does not see" not in shop.up(web=volumes).err
    assert "/all/uploads" in shop.mounts("web")


@pytest.mark.parametrize("file", [".DS_Store", "._.DS_Store", "Thumbs.db", "uploads/desktop.ini"])
def test_what_a_file_manager_leaves_changes_nothing(shop: ComposeFolder, file: str) -> None:
    (shop.folder / "data" / file).parent.mkdir(parents=True)  # a new folder would give its owner to the volume
    shop.up(**NESTED)
    shop.write(f"data/{file}")
    assert shop.up("--dry-run", **NESTED).code == 0


def test_a_folder_keeps_its_volume_when_it_gets_a_link_to_a_folder(shop: ComposeFolder) -> None:
    shop.up(db=["./data:/d"])
    (shop.folder / "data").mkdir()
    (shop.folder / "data/dumps").symlink_to(shop.folder)
    had = shop.mounts("db")
    assert shop.up(db=["./data:/d"]).code == 0
    assert shop.mounts("db") == had


@pytest.mark.parametrize("file", ["unrelated", "data/uploads/.gitkeep"])
def test_a_deployed_folder_without_files_becomes_a_volume_only_when_asked(shop: ComposeFolder, file: str) -> None:
    (shop.folder / "data/uploads").mkdir(parents=True)
    shop.write(file)
    shop.write("settings")
    services: dict[str, Any] = {"backup": ["./data:/all", "./settings:/settings", "/tmp:/tmp"]}
    shop.up_without("folder_mounts", "sent_folders", **services)  # the spec that 0.2 has stored
    had = shop.mounts("backup")
    services["web"] = NESTED["web"]
    plan = shop.up("--dry-run", "--remove-orphans", "backup", **services)
    assert (plan.code, "shop_backup keeps" in plan.err) == (0, True)
    assert (shop.up(**services).code, shop.mounts("backup")) == (0, had)
    assert shop.up(ALLOW, **services).code == 0
    assert shop.mounts("backup")["/all/uploads"] == shop.mounts("web")["/uploads"]


def test_another_folder_does_not_pass_for_the_deployed_one(shop: ComposeFolder) -> None:
    (shop.folder / "data/uploads").mkdir(parents=True)
    shop.up(db=["./data:/d"])
    assert shop.up(db=["./fresh:/d"]).code == 1


@pytest.mark.parametrize("flag", ["--remove-orphans", ALLOW])
@pytest.mark.parametrize("volume", ["data:/d", "./data:/d", "/srv/d:/d"])
def test_a_renamed_service_does_not_start_next_to_its_old_self(shop: ComposeFolder, volume: str, flag: str) -> None:
    shop.up(db=[volume])
    refused = shop.up(redis=[volume])
    assert (refused.code, flag in refused.err) == (1, True)
    assert shop.up(flag, redis=[volume]).code == 0
    assert shop.up(redis=[volume]).code == 0


@pytest.mark.parametrize("volume", ["data:/d:ro", "data:/source"])
def test_another_file_may_add_a_service_that_shares_a_volume(shop: ComposeFolder, volume: str) -> None:
    shop.up(db=["data:/d"])
    assert shop.up(backup=[volume]).code == 0


def test_a_stopped_orphan_is_no_second_writer(shop: ComposeFolder, swarm: Run) -> None:
    shop.up(db=["data:/d"])
    assert swarm("stop", "-p", "shop").code == 0
    assert shop.up(redis=["data:/d"]).code == 0


def test_nesting_does_not_ask_for_volumes_of_two_nodes(shop: ComposeFolder) -> None:
    shop.up(web=NESTED["web"], backup=["other:/other"])
    assert len(shop.nodes("web", "backup")) == 2
    said = shop.deploy(web=NESTED["web"], backup=["other:/other", "./data:/all"]).err
    assert "move it to the node of shop_other" in said
    assert "/all/uploads" not in shop.mounts("backup")


def test_a_sent_folder_that_keeps_its_data_gets_no_warning(shop: ComposeFolder) -> None:
    shop.write("data/README")
    assert "lost with the container" not in shop.up("--dry-run", db=["./data:/d"]).err
    assert "lost with the container" not in shop.up("--dry-run", db=["./data/README:/d/README"]).err
