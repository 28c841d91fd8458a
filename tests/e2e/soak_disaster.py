"""examples/shop loses a node, and then its whole cluster at a random moment: `scripts/soak disaster`.

`SOAK_SEED` is the first seed and `SOAK_ROUNDS` the number of seeds. Each round goes on in the cluster that the one
before has restored, unless that failed. The sources are deleted after the first deploy, and new machines have only
stand-ins for the shop's public images. The engines, not the managers, say which rows and files there are.
"""

import os
import random
import shutil
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from testbed.cluster import Testbed, in_parallel
from testbed.host import Host
from testbed.swarm import Swarm
from tests.e2e.week.customer import Customer
from tests.e2e.week.premises import DEADLINE_S, PUBLIC_IMAGES, RECEIPTS, Premises, name_public_images
from tests.e2e.week.shop import EXAMPLE, login

SEED = int(os.environ.get("SOAK_SEED") or random.randrange(10**6))
ROUNDS = int(os.environ.get("SOAK_ROUNDS") or 1)
LONGEST_BACKUP_S = 6.0  # the first takes longer only because it waits for the images
MOMENTS = ("after a backup", "during a backup", "after a restore", "during a restore", "during a move")
#: The command that prints what each service has, by the name of its data.
READINGS = {
    "shop_data": ("db", "psql -At -c 'select * from orders order by id'"),
    RECEIPTS: ("receipts", "cd /receipts && sha256sum *"),
}


class Drill:
    """A manager n1, and a worker n2 with the data: the receipts by its name, the database by its label."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        self.premises = Premises(testbed, folder, nodes=2, managers=1)
        self.swarm: Swarm = self.premises.swarm
        self.manager, self.worker = self.premises.hosts
        self.backed_up: list[dict[str, str]] = []  # the last backup, and one that may have ended unseen
        self.took_s: dict[str, float] = {}
        self.cli("node", "update", "--label-add", "db=yes", "n2")
        self._deploy(shutil.copytree(EXAMPLE, folder / "shop"))
        self.customer = Customer(self.premises)

    def cli(self, *words: str | Path) -> float:
        """Run a command, and return the seconds that it took."""
        began = time.monotonic()
        done = self.swarm.cli(*words, timeout_s=3 * DEADLINE_S)
        took_s = time.monotonic() - began
        print(f"{time.strftime('%X')} {took_s:3.0f} s $ swarm-cli", *words)
        if words[0] == "backups":
            print(done.stdout + done.stderr, end="")
        return took_s

    def _deploy(self, sources: Path) -> None:
        (sources / ".env").write_text(f"RECEIPTS={RECEIPTS}\nDB_PASSWORD=hush\nSIGNING_KEY=k\nSTAFF='{login('a')}'\n")
        file = sources / "compose.yaml"
        quiet_hour = (time.gmtime().tm_hour - 1) % 24  # the drill must know the last backup
        project = yaml.safe_load(file.read_text().replace("@hourly", f"0 {quiet_hour} * * *"))
        for service, constraint in (("db", "node.labels.db == yes"), ("receipts", "node.hostname == n2")):
            project["services"][service]["deploy"] = {"placement": {"constraints": [constraint]}}
        file.write_text(yaml.safe_dump(project))
        self.cli("-f", file, "up", "--build", "--timeout", str(2 * DEADLINE_S))
        shutil.rmtree(sources)

    def contents(self) -> dict[str, str]:
        return {name: self.premises.only(service).run("sh", "-c", line) for name, (service, line) in READINGS.items()}

    def order(self, count: int) -> None:
        for _ in range(count):
            self.swarm.wait(lambda: bool(self.customer.order(self.manager)), "an order", DEADLINE_S)

    def back_up(self, chance: random.Random) -> None:
        self.order(chance.randint(5, 20))
        self.backed_up = [self.contents()]
        assert all(self.customer.orders[-1].id in text for text in self.backed_up[0].values())
        took_s = self.cli("backups", "run")
        self.took_s["backup"] = min(took_s, LONGEST_BACKUP_S)

    def judge(self) -> None:
        for name, text in self.contents().items():
            assert text in [backup[name] for backup in self.backed_up], f"{name} is not as it was backed up"
            print(f"{time.strftime('%X')} {name}: all {len(text.splitlines())} entries")

    def lose_the_node(self) -> None:
        self.worker.power_off()
        self.cli("node", "rm", "--force", "n2")
        self._replace([self.worker])
        self.swarm.form()
        self.cli("node", "update", "--label-add", "db=yes", "n2")
        self.took_s["restore"] = self.cli("backups", "restore", "--all", "--yes")

    def lose_the_cluster(self, moment: str, chance: random.Random) -> None:
        with ThreadPoolExecutor(1) as pool:
            backup, window_s = None, 1.0
            if moment == "after a backup":
                self.back_up(chance)
            elif moment == "during a backup":
                self.order(chance.randint(5, 20))
                self.backed_up.append(self.contents())
                backup, window_s = pool.submit(self.cli, "backups", "run"), self.took_s["backup"]
            elif moment == "during a restore":
                self.cli("backups", "restore", "--yes", "--detach", chance.choice(sorted(READINGS)))
                window_s = self.took_s["restore"] / 2
            elif moment == "during a move":
                self.cli("node", "update", "--label-add", "db=yes", "n1")
                self.cli("volume", "move", "--detach", "shop_data", "n1")
                window_s = 5.0
            if moment in ("during a restore", "during a move"):
                pool.submit(self.cli, "backup-target", "sync")  # as the hourly copy of the state may fall here
            time.sleep(chance.uniform(0, window_s))
            in_parallel(Host.power_off, self.premises.hosts)
        if backup and not backup.exception():
            del self.backed_up[0]

    def restore_the_cluster(self) -> None:
        self._replace(self.premises.hosts)
        source = ("--from", self.premises.target, "--passphrase-file", self.premises.passphrase)
        self.manager.run(["swarm-cli", "restore", *source, "--advertise-addr", self.manager.address])
        self.swarm.form()
        self.cli("backups", "restore", "--all", "--last-good", "--yes")

    def tidy_up(self) -> None:
        """Remove the lost nodes, and have the database where the next round loses it."""
        self.cli("node", "rm", *(node["id"] for node in self.swarm.nodes() if node["status"]["state"] != "ready"))
        if self.premises.only("db").host is self.manager:
            self.cli("volume", "move", "shop_data", "n2")
        self.cli("node", "update", "--label-add", "db=no", "n1")

    def _replace(self, lost: list[Host]) -> None:
        in_parallel(Host.destroy, lost)
        self.premises.testbed.up(len(self.premises.hosts), images=PUBLIC_IMAGES)
        for host in lost:
            name_public_images(host)
            assert "shop-app" not in host.run(["docker", "images"]).stdout


@pytest.fixture(scope="module")
def intact() -> list[Drill]:
    """The previous round, if it held."""
    return []


@pytest.fixture(scope="module")
def passed() -> Iterator[list[int]]:
    seeds: list[int] = []
    yield seeds
    print(f"\nAll rows and files of the last backup: {len(seeds)} of {ROUNDS}")


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("seed", range(SEED, SEED + ROUNDS))
def test_the_shop_comes_back(seed: int, intact: list[Drill], passed: list[int], testbed: Testbed, tmp_path: Path):
    drill = intact.pop() if intact else Drill(testbed, tmp_path)
    chance, moment = random.Random(seed), MOMENTS[seed % len(MOMENTS)]
    print(f"\nSeed {seed}: the cluster is lost {moment}.")
    try:
        drill.back_up(chance)
        drill.lose_the_node()
        drill.judge()
        drill.lose_the_cluster(moment, chance)
        drill.restore_the_cluster()
        drill.judge()
        drill.order(1)
    except Exception:
        print(drill.swarm.describe(30))
        print(drill.swarm.cli("stack", "ps", "--no-trunc", "shop", check=False).stdout)
        raise
    drill.tidy_up()
    passed.append(seed)
    intact.append(drill)
