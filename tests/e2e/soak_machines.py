"""PostgreSQL while machines come and go: `scripts/soak machines`.

Each round plays every step once, in an order that `SOAK_SEED` decides; `SOAK_ROUNDS` says how many.  After each step
the database must have had one writer, hold every acknowledged row, and take new ones.  Where it cannot go on by itself,
the step runs the command that the cluster names.
"""

import os
import random
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from testbed import faults
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.swarm import API_PORT, Swarm
from tests.e2e.counted_rows import DEADLINE_S, CountedRows

SEED = int(os.environ.get("SOAK_SEED") or random.randrange(10**6))
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or 1)


@pytest.fixture
def swarm(testbed: Testbed) -> Swarm:
    cluster = Swarm(testbed.renew(3, [POSTGRES_IMAGE]), managers=1)
    cluster.form()
    return cluster


@dataclass
class Scene:
    """Where the database is before a step."""

    db: CountedRows
    testbed: Testbed
    chance: random.Random

    def __post_init__(self) -> None:
        self.swarm = self.db.swarm
        self.node_id, self.volume = self.db.task()["node_id"], self.db.volume()
        [name] = (node["description"]["hostname"] for node in self.swarm.nodes() if node["id"] == self.node_id)
        self.home, self.other = sorted(self.swarm.hosts[1:], key=lambda host: host.name != name)

    def maybe(self) -> bool:
        return self.chance.random() < 0.5

    def wait_until_down(self) -> None:
        def is_down() -> bool:
            return any(node["id"] == self.node_id and node["status"]["state"] == "down" for node in self.swarm.nodes())

        self.swarm.wait(is_down, f"{self.home.name} to be down", DEADLINE_S)

    def join(self) -> None:
        token = self.swarm.cli("join-token", "-q", "worker").stdout.strip()
        self.home.run(["swarm-cli", "join", "--token", token, f"{self.swarm.hosts[0].address}:{API_PORT}"])

    def stop_and_back_up(self) -> None:
        self.db.cli("stop", self.db.name)
        self.db.backup.unlink(missing_ok=True)
        self.db.cli("volume", "backup", self.volume, self.db.backup)

    def delete_from_disk(self, host: Host) -> None:
        host.run(["docker", "container", "prune", "--force"])
        self.swarm.wait(lambda: bool(host.run(["docker", "volume", "rm", self.volume])), "its deletion", DEADLINE_S)


def deploy(scene: Scene) -> None:
    scene.db.cli("down", "--detach", scene.db.name)
    scene.db.up()


def update(scene: Scene) -> None:
    scene.db.revision += 1
    scene.db.up()


def rollback(scene: Scene) -> None:
    scene.db.revision += 1
    if scene.maybe():
        scene.db.deploy_without_waiting()
    else:
        scene.db.up()
    scene.db.cli("service", "rollback", scene.db.service)


def rename(scene: Scene) -> None:
    db, before = scene.db, scene.db.name
    db.name = "store" if before == "db" else "db"
    refused = db.up(check=False)
    assert refused.returncode == 1, refused
    if db.is_named:
        db.up(re.findall("--remove-orphans|--prune", refused.stderr)[0])
    else:
        assert scene.volume in refused.stderr
        db.name = before
        db.up()


def scale(scene: Scene) -> None:
    db = scene.db
    db.cli("scale", f"{db.name}=2")
    assert not db.rows(slot=2), "the second replica has the data of the first"
    [second] = {volume["spec"]["annotations"]["name"] for volume in scene.swarm.ask("volume", "ls")["volumes"]} - {
        scene.volume
    }
    if scene.maybe():
        db.cli("scale", "--detach", f"{db.name}=0")
    db.cli("scale", f"{db.name}=1")
    db.cli("volume", "rm", second)


def stop(scene: Scene) -> None:
    scene.db.cli("service", "stop", *["--detach"] * scene.maybe(), scene.db.service)
    scene.db.cli("start", scene.db.name)


def drain(scene: Scene) -> None:
    drained = scene.db.cli("node", "drain", "--wait", scene.node_id, check=False)
    assert drained.returncode, "it reports success, and the database is down"
    scene.db.follow(drained.stderr, "(?:volume move|node drain)", scene.other)
    scene.db.cli("node", "activate", scene.node_id)
    scene.swarm.wait(lambda: "leftover" not in scene.db.cli("volume", "ls").stdout, "the old copy to go", DEADLINE_S)


def cut(scene: Scene) -> None:
    faults.partition(scene.testbed.switch, [[scene.home], [scene.swarm.hosts[0], scene.other]])
    scene.wait_until_down()
    if scene.maybe():  # then the old container has to make way when its node returns
        scene.db.revision += 1
        scene.db.deploy_without_waiting()
    faults.heal(scene.testbed.switch)


def reboot(scene: Scene) -> None:
    scene.home.power_off()
    if scene.maybe():
        scene.wait_until_down()
    scene.home.power_on()


def leave_and_join(scene: Scene) -> None:
    left = scene.home.run(["swarm-cli", "leave", "--yes"])
    assert scene.volume in left.stdout + left.stderr, "it strands the data without a word"
    steps: list[Callable[[], object]] = [scene.join, lambda: scene.db.cli("node", "rm", scene.node_id)]
    for step in scene.chance.sample(steps, 2):
        step()


def remove_node(scene: Scene) -> None:
    db = scene.db
    scene.stop_and_back_up()
    scene.home.power_off()
    scene.wait_until_down()
    db.cli("service", "start", "--detach", db.service)
    removed = db.cli("node", "rm", scene.node_id)
    assert scene.volume in removed.stderr, "it strands the data without a word"
    db.follow(db.reason_to_wait(), "volume restore", scene.other)
    db.check()
    scene.home.power_on()
    leave = ["swarm-cli", "leave", "--force", "--yes"]
    scene.swarm.wait(lambda: bool(scene.home.run(leave)), "the removed machine to leave", DEADLINE_S)
    scene.join()
    update(scene)
    db.check()  # the outdated copy is back in the cluster, and must not be used
    scene.delete_from_disk(scene.home)


def lose_volume(scene: Scene) -> None:
    scene.stop_and_back_up()
    scene.delete_from_disk(scene.home)
    scene.db.cli("service", "start", "--detach", scene.db.service)
    scene.db.follow(scene.db.reason_to_wait(), "volume restore", scene.home)


STEPS = (deploy, update, rollback, rename, scale, stop, drain, cut, reboot, leave_and_join, remove_node, lose_volume)


@pytest.mark.timeout(1800 * ROUNDS)
@pytest.mark.parametrize("volume", ["named", "anonymous"])
def test_no_row_is_lost(swarm: Swarm, testbed: Testbed, tmp_path: Path, volume: str) -> None:
    chance, db = random.Random(SEED), CountedRows(swarm, tmp_path, is_named=volume == "named")
    print(f"SOAK_SEED={SEED}")
    db.up()
    db.check()
    for _ in range(ROUNDS):
        for step in chance.sample(STEPS, len(STEPS)):
            print(step.__name__, end=": ", flush=True)
            step(Scene(db, testbed, chance))
            swarm.wait_ready(timeout_s=DEADLINE_S)
            db.up()
            print(db.check(), "rows")
    db.cli("down", "--volumes")
    assert not swarm.ask("volume", "ls").get("volumes")
    swarm.wait(
        lambda: not any(host.engine.request("GET", "/volumes")["Volumes"] for host in swarm.hosts),
        "the engines to have no volume left",
        DEADLINE_S,
    )
