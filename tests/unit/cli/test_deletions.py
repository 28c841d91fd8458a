"""Each deleting command removes what docker compose removes (tests/deletions), and nothing else."""

import shutil
from pathlib import Path

import pytest
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Service

from tests.unit.cli.conftest import Run
from tests.unit.served_cluster import ServedCluster

pytestmark = [pytest.mark.long, pytest.mark.rest]

FILES = Path(__file__).parents[2] / "deletions"
_ROWS = (line.split("|") for line in (FILES / "recorded.txt").read_text().splitlines()[1:])
RECORDED = {commands.strip(): (services.strip(), volumes.strip()) for commands, services, volumes in _ROWS}
ALL = "cache db orphan stats tool web"
#: Commands that docker compose lacks or refuses.
OURS = {
    "down -v orphan": ("orphan", "-"),
    "stack rm shop": (ALL, "-"),
    "stop; volume prune -af": ("-", "-"),
    "stack rm shop; volume prune -f": (ALL, "-"),
    "stack rm shop; volume prune -af": (
        ALL,
        "adopted anonymous cached data dropped forgotten named orphaned outside shared tooling unmounted",
    ),
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(shutil.copytree(FILES, tmp_path / "shop"))


def present(cluster: ServedCluster) -> list[set[str]]:
    tables = (cluster.snapshot.services, cluster.snapshot.volumes)
    return [{name_of(obj).removeprefix("shop_").partition("-")[0] for obj in table.values()} for table in tables]


def deleted_by(commands: str, cluster: ServedCluster, swarm: Run) -> tuple[str, ...]:
    swarm("volume", "create", "outside")
    assert swarm("-p", "shop", "-f", "deployed.yaml", "--profile", "tools", "up", "-d").code == 0
    before = present(cluster)
    assert "folder" in before[1]
    for command in commands.split(";"):
        assert (done := swarm(*command.split())).code == 0, done.err
    return tuple(" ".join(sorted(old - new)) or "-" for old, new in zip(before, present(cluster), strict=True))


@pytest.mark.parametrize("commands", RECORDED | OURS)
def test_a_command_deletes_what_compose_deletes(commands: str, cluster: ServedCluster, swarm: Run) -> None:
    assert deleted_by(commands, cluster, swarm) == (RECORDED | OURS)[commands]


def test_a_lent_anonymous_volume_goes_with_its_last_user(cluster: ServedCluster, swarm: Run) -> None:
    Path("compose.yaml").write_text(
        "services: {a: {image: a, volumes: [/lent, './kept:/kept']}, b: {image: b, volumes_from: [a]}}"
    )
    assert swarm("up", "-d").code == swarm("down", "-v", "b").code == 0
    assert present(cluster) == [{"a"}, {"lent", "kept"}]
    assert "stands for a folder" in swarm("down", "-v").out
    assert present(cluster) == [set(), {"kept"}]


def test_a_project_is_not_taken_for_the_prefix_of_an_id(cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("up", "-d", "cache").code == 0
    (stack_id,) = cluster.snapshot.stacks
    assert "is not deployed" in swarm("down", "-v", "-p", stack_id[:6]).err
    assert present(cluster) == [{"cache"}, {"cached"}]


@pytest.mark.usefixtures("cluster")
def test_up_warns_of_a_renamed_service_that_still_writes_the_volume(swarm: Run) -> None:
    assert swarm("volume", "create", "outside").code == swarm("volume", "create", "shop_adopted").code == 0
    assert swarm("up", "-d").code == 0
    Path("compose.yaml").write_text(Path("compose.yaml").read_text().replace("  cache:", "  redis:"))
    said = swarm("up", "-d", "--allow-mount-changes").err
    assert "shop_cache is no longer in the file, but still writes the volume shop_cached" in said
    assert "shop_cache" not in swarm("up", "-d", "--remove-orphans").err


# Without a file, no service is left that the command could belong to. Docker compose keeps it too.
@pytest.mark.parametrize(("command", "stays"), [("down", False), ("-p shop down", True)])
def test_a_one_off_command_is_an_orphan(command: str, stays: bool, cluster: ServedCluster, swarm: Run) -> None:
    assert swarm("up", "-d", "cache").code == 0
    one_off = Service(id="run", spec=cluster.service("shop_cache").spec)
    one_off.spec.annotations.name, one_off.spec.task.one_off = "shop_cache_run_0a1b2c", True
    cluster.put(one_off)
    assert swarm(*command.split(), "-v").code == 0
    assert present(cluster) == [{"cache_run_0a1b2c"}, {"cached"}]
    assert swarm(*command.split(), "-v", "--remove-orphans").code == 0
    assert present(cluster) == ([{"cache_run_0a1b2c"}, {"cached"}] if stays else [set(), set()])
