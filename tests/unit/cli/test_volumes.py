"""`volume`, and what `down --volumes` deletes."""

from pathlib import Path

import pytest

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = pytest.mark.long

FILE = """\
services:
  db: {image: postgres, volumes: ["data:/var/lib/postgresql"]}
  web: {image: nginx}
volumes: {data: {}}
"""


@pytest.fixture
def deployed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, cluster: ServedCluster, swarm: Run) -> None:
    (tmp_path / "compose.yaml").write_text(FILE)
    monkeypatch.chdir(tmp_path)
    assert swarm("up", "-p", "shop").code == 0


@pytest.mark.usefixtures("deployed")
def test_a_volume_is_listed_with_its_node_and_kept_while_it_is_used(cluster: ServedCluster, swarm: Run) -> None:
    (task,) = cluster.tasks("shop_db")
    header, line = swarm("volume", "ls").out.splitlines()
    assert header.split()[:3] == ["NAME", "NODES", "USED"]
    assert line.split()[:3] == ["shop_data", cluster.core.snapshot.nodes[task.node_id].description.hostname, "shop_db"]
    assert '"users": [' in swarm("volume", "inspect", "--format", "json", "shop_data").out
    assert swarm("volume", "ls", "--filter", "label=com.docker.stack.namespace=shop", "-q").out == "shop_data\n"


@pytest.mark.usefixtures("deployed")
def test_a_volume_stays_without_its_stack(swarm: Run) -> None:
    assert swarm("down", "-p", "shop").code == 0
    assert "shop_data" in swarm("volume", "ls").out
    assert "shop_db" not in swarm("volume", "ls").out
    wrong = swarm("down", "-p", "shop", "--rmi", "all", "--detach")
    assert (wrong.code, "leave out --detach" in wrong.err) == (2, True)


def test_options_reach_the_mount_and_its_policy(cluster: ServedCluster, swarm: Run) -> None:
    def create(mount: str) -> str:
        return swarm("service", "create", "-d", "--name", "web", "--mount", f"target=/data,{mount}", "nginx").err

    assert "needs both options" in swarm("volume", "create", "-o", "type=nfs", "media").err
    swarm("volume", "create", "-o", "type=nfs", "-o", "device=:/media", "media")
    swarm("volume", "create", "-o", "type=none", "-o", "o=bind", "-o", "device=/", "root")
    assert "does not allow" in create("source=root")
    assert "other options" in create("source=media,volume-opt=type=tmpfs")
    create("source=media")
    assert cluster.tasks("web")[0].spec.container.mounts[0].volume_driver_opts["device"] == ":/media"
    assert "is used by web.1" in swarm("volume", "rm", "media").err
    assert "only plain volumes" in swarm("volume", "move", "media", "n1").err


@pytest.mark.usefixtures("cluster")
def test_prune_keeps_what_a_stopped_service_names(swarm: Run) -> None:
    for name in ("data-7", "old"):
        swarm("volume", "create", name)
    mount = "source=data-{{.Task.Slot}},target=/data"
    swarm("service", "create", "-d", "--name", "db", "--replicas", "0", "--mount", mount, "postgres")
    assert "need --all" in swarm("volume", "prune", "-f").err
    assert "confirm it with --yes" in swarm("volume", "prune", "-a").err
    assert swarm("volume", "prune", "-af").out == "old\n"


def test_start_first_on_a_volume_needs_an_explicit_word(cluster: ServedCluster, swarm: Run, tmp_path: Path) -> None:
    def up(config: str) -> str:
        (tmp_path / "compose.yaml").write_text(
            FILE.replace("postgres,", f"postgres, deploy: {{update_config: {{{config}}}}},")
        )
        return swarm("stack", "deploy", "-d", "-c", str(tmp_path / "compose.yaml"), "shop").err

    assert "would write the volume shop_data" in up("order: start-first, x-allow-overlap: 'false'")
    assert "x-allow-overlap has no effect" in up("x-allow-overlap: true")
    assert up("order: start-first, x-allow-overlap: true") == ""
    for flag, expected in (("--update-delay=1s", True), ("--no-update-allow-overlap", False)):
        assert swarm("service", "update", "-d", flag, "shop_db").code == 0
        assert cluster.service("shop_db").spec.update.allow_overlap is expected
