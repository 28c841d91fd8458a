"""Runs the blocks of the pages on backups and restores as printed, with PostgreSQL, restic and an S3 server.

n1 is the manager, and n2 has the data at first. n3 is outside the cluster: it has the target, and is the spare machine.
"""

import re
import shutil

import pytest

from testbed.clients import garage
from testbed.errors import TestbedError
from testbed.s3 import S3Server
from testbed.swarm import Swarm
from tests.e2e.manual_reader import DEADLINE_S, Reader

BACK_UP, RESTORE = "use/backups.md", "use/restore.md"
BACK_UP_DETAILS, RESTORE_DETAILS = "reference/backups.md", "reference/restore.md"
IMAGES = ["shop-db:local", "busybox:local"]
ROWS = [str(number) for number in range(1, 1001)]
PHOTO = "a photo\n"
#: This cluster has neither ssh nor sites. soak_ssh.py removes and adds machines, and soak_install.py runs `doctor`.
#: test_staging_restores.py restores into a second stack.
RUN_ELSEWHERE = [
    "swarm-cli cluster remove admin@n2 --force\nswarm-cli cluster add admin@n4 --role manager\n",
    "swarm-cli backups restore shop_data --into staging_data",
    "swarm-cli doctor",
]
STAND_INS = """\
services:
  db:
    image: shop-db:local
    pull_policy: never
    environment: {POSTGRES_PASSWORD_FILE: /etc/hostname}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 3m}
  web: {image: "busybox:local", pull_policy: never, command: sleep 1d, init: true}
"""


def in_task(host, service, *command):
    """Run a command by the host's engine, once the service has a container there that is not starting."""
    listing = ["docker", "ps", "-q", f"-fname=shop_{service}.1", "-fhealth=healthy", "-fhealth=none"]
    Swarm([host]).wait(lambda: bool(host.run(listing).stdout), f"{service} on {host.name}", DEADLINE_S)
    return host.run(["docker", "exec", host.run(listing).stdout.strip(), *command]).stdout


def sql(host, statement):
    return in_task(host, "db", "psql", "-U", "postgres", "-Atc", statement).split()


def assert_has_the_data(host):
    assert sql(host, "select id from orders order by id") == ROWS
    assert in_task(host, "web", "cat", "/uploads/photos/1.jpg") == PHOTO


def migrate_badly(host):
    sql(host, "create table notes (id int references orders); delete from orders where id > 10")


class Story:
    def __init__(self, testbed):
        self.testbed = testbed
        self.n1, self.n2, self.spare = testbed.renew(3, IMAGES)
        self.swarm = Swarm([self.n1, self.n2], managers=1)
        self.folder = self.spare.folder / "shop"
        self.folder.mkdir()
        self.reader = Reader([BACK_UP, RESTORE, BACK_UP_DETAILS, RESTORE_DETAILS], self.folder)
        self.follow = self.reader.follow

    def add_a_target(self):
        server = S3Server(self.spare)
        server.create()
        self.swarm.form()
        self.swarm.cli("cluster", "update", "--node-down-after", "10s")
        flags = dict(flag.split("=") for flag in server.flags())
        shutil.copy(flags["--secret-key-file"], self.folder / "s3.key")
        # As PowerShell saves it. Plain restic has to read the same passphrase from it.
        (self.folder / "passphrase").write_text("a long passphrase \r\n\r\n", encoding="utf-16")
        self.reader.own_values |= {
            "s3:https://s3.example.com/backups/prod": server.url,
            " KEY_ID": f" {flags['--access-key']}",
            "=KEY_ID": f"={flags['--access-key']}",
            "--at 2d": "--at 1s",
        }
        self.follow(f"{BACK_UP}#add-a-target", self.n1)

    def back_up(self):
        self.reader.save(f"{BACK_UP}#back-up-your-data", "compose.yaml")
        (self.folder / "compose.override.yaml").write_text(STAND_INS)
        self.swarm.cli("node", "update", "--availability", "pause", "n1")
        self.deploy()
        self.swarm.cli("node", "update", "--availability", "active", "n1")
        sql(self.n2, f"create table orders (id int primary key); insert into orders values ({'), ('.join(ROWS)})")
        sql(self.n2, "create role reports; grant select on orders to reports")
        in_task(self.n2, "web", "sh", "-c", "mkdir /uploads/photos; seq 99999 > /uploads/photos/1.jpg")
        listed = self.follow(f"{BACK_UP}#back-up-your-data", self.n1, 1)
        assert re.search(r"^shop_uploads .* ok\b", listed, re.MULTILINE)

        def has_loaded():
            return self.swarm.ask("backups", "ls", "shop_data")[0]["verdict"]["state"] == "ok"

        self.swarm.wait(has_loaded, "the default test of the first dump", DEADLINE_S)

        in_task(self.n2, "web", "sh", "-c", f"printf '{PHOTO}' > /uploads/photos/1.jpg")
        assert "doubtful" in self.swarm.cli("backups", "run", "shop_uploads").stderr
        for section in ("what-ok-means", "settings", "look-after-a-target", "the-clusters-state", "back-up-to-a-file"):
            self.follow(f"{BACK_UP_DETAILS}#{section}", self.n1)

    def lose_a_file(self):
        assert "photos" in self.follow(f"{RESTORE}#a-file", self.n1)
        assert (self.folder / "1.jpg").read_text() == PHOTO

    def read_without_a_cluster(self):
        (status,) = self.swarm.ask("backups", "ls", "shop_uploads")
        self.reader.own_values["volumes/NAME-ID"] = status["series"]["spec"]["repository"]
        self.reader.own_values["SNAPSHOT"] = status["series"]["records"][-1]["snapshot_id"]
        self.follow(f"{RESTORE_DETAILS}#read-backups-without-a-cluster", self.spare)
        assert (self.folder / "photos/1.jpg").read_text() == PHOTO
        self.swarm.cli(
            "backup", "--check", "--passphrase-file", self.folder / "passphrase", self.folder / "stored.backup"
        )

    def rehearse(self):
        self.follow(f"{RESTORE}#test-a-restore", self.n1)
        self.reader.own_values["10.0.0.9"] = self.spare.address
        self.follow(f"{RESTORE_DETAILS}#rehearse", self.spare)
        assert_has_the_data(self.spare)
        self.follow(f"{RESTORE_DETAILS}#rehearse", self.spare, 1)

    def lose_all_managers(self):
        self.replace_n1()
        self.follow(f"{RESTORE_DETAILS}#all-managers", self.n1)
        self.follow(f"{RESTORE_DETAILS}#all-managers", self.n2, 1)
        self.swarm.wait_ready()
        assert_has_the_data(self.n2)
        self.swarm.cli("node", "promote", "n2")

    def lose_rows(self):
        migrate_badly(self.n2)
        self.follow(f"{RESTORE}#a-volumes-data", self.n1)
        self.follow(f"{RESTORE_DETAILS}#archives", self.n1)
        assert_has_the_data(self.n2)
        for volume in ("shop_old", "shop_copy"):
            read = ["docker", "run", "--rm", f"-v{volume}:/v", "busybox:local", "cat", "/v/photos/1.jpg"]
            assert self.n2.run(read).stdout == PHOTO
        self.swarm.cli("volume", "rm", "shop_old", "shop_copy")

    def lose_a_node_and_the_quorum(self):
        def voters():
            return sum(manager["voter"] for manager in self.swarm.ask("info")["managers"])

        self.swarm.wait(lambda: voters() == 2, "two voters", DEADLINE_S)
        self.n2.destroy()
        self.follow(f"{RESTORE_DETAILS}#the-quorum", self.n1)
        self.swarm.wait_ready(1, DEADLINE_S)
        self.follow(f"{RESTORE}#a-node", self.n1)
        self.swarm.cli("node", "rm", "n2")  # soak_ssh.py has the way over ssh
        assert_has_the_data(self.n1)

    def lose_the_cluster(self):
        self.replace_n1()
        assert "swarm-cli join" in self.follow(f"{RESTORE}#the-whole-cluster", self.n1)
        self.follow(f"{RESTORE}#the-whole-cluster", self.n1, 1)
        assert_has_the_data(self.n1)
        assert sql(self.n1, "select has_table_privilege('reports', 'orders', 'select')") == ["t"]

    def use_own_commands(self):
        self.reader.save(f"{BACK_UP_DETAILS}#your-own-commands", "own.yaml")
        self.deploy("own.yaml")
        self.swarm.cli("backups", "run", "shop_data")
        migrate_badly(self.n1)
        self.swarm.cli("backups", "restore", "shop_data", "--yes", timeout_s=DEADLINE_S)
        assert_has_the_data(self.n1)

    def deploy(self, *overrides):
        files = [f"-f{self.folder / name}" for name in ("compose.yaml", "compose.override.yaml", *overrides)]
        self.swarm.cli(*files, "up", timeout_s=DEADLINE_S)

    def replace_n1(self):
        self.n1.destroy()
        self.testbed.up(1, images=IMAGES)
        self.reader.own_values["10.0.0.9"] = self.n1.address


@pytest.mark.timeout(1200)
@pytest.mark.soak
def test_the_data_survive_each_loss_of_the_manual_in_turn(testbed):
    try:
        garage()
    except TestbedError as error:
        pytest.skip(f"there is no S3 server: {error}")
    story = Story(testbed)
    try:
        story.add_a_target()
        story.back_up()
        story.lose_a_file()
        story.read_without_a_cluster()
        story.rehearse()
        story.lose_all_managers()
        story.lose_rows()
        story.lose_a_node_and_the_quorum()
        story.lose_the_cluster()
        story.use_own_commands()
    except Exception:
        print(story.swarm.describe())
        raise
    assert story.reader.left_out == RUN_ELSEWHERE
