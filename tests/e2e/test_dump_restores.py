"""Dumps come back whole or not at all, on real engines. n1 is the manager, and n2 has the data."""

import pytest

from testbed.images.catalogue import POSTGRES_IMAGE
from testbed.swarm import Swarm

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

DEADLINE_S = 180
# The load empties the table, and then does what the file /gate/script says.
_DATABASE = """\
services:
  db:
    image: postgres:local
    environment: {PATH: &path "/usr/lib/postgresql/15/bin:/usr/local/bin:/usr/bin:/bin"}
    healthcheck: {test: pg_isready -h 127.0.0.1, interval: 1s, start_period: 2m}
    volumes: ["data:/data", "notes:/notes", "/var/lib/gate:/gate:ro"]
    secrets: [word]
    deploy: {placement: {constraints: [node.hostname==n2]}}
  client:
    image: postgres:local
    init: true
    environment: {PGCONNECT_TIMEOUT: 2, PATH: *path}
    command: [sh, -c, "while sleep 0.2; do psql -h db -Atc 'select count(*) from rows' >>/seen 2>/dev/null; done"]
secrets:
  word: {file: passphrase}
volumes:
  notes:
  data:
    x-backup:
      dump: pg_dump -h /tmp --data-only -t rows
      load: >-
        psql -h db -c 'truncate rows' && cat /run/secrets/word >>/notes/loads && sh /gate/script &&
        psql -h db -v ON_ERROR_STOP=1
"""
_BUILT = """\
services:
  store:
    build: .
    init: true
    user: "1000"
    command: sleep 1d
    volumes:
      - data:/data
      - type: bind
        source: /var/lib/store
        target: /folder
        bind: {create_host_path: true}
        x-backup: {dump: cat /folder/f, load: cat >/folder/f}
      - type: bind
        source: /var/lib/disk
        target: /disk
        bind: {create_host_path: true}
        x-backup: {dump: cat /disk/f, load: cat >/disk/f}
volumes:
  data: {x-backup: {dump: cat /data/f, load: cat >/data/f}}
"""
_MOUNT_DISK = "mount --mkdir -t tmpfs -o mode=755 disk /var/lib/disk && mkdir /var/lib/disk/lost+found"


class App:
    """A stack on a cluster with a target."""

    def __init__(self, testbed, image):
        self.swarm = Swarm(testbed.renew(2, [image]), managers=1)
        self.swarm.form()
        self.manager, self.node = self.swarm.hosts
        self.cli("cluster", "update", "--node-down-after", "20s")
        self.folder = self.manager.folder / "app"
        self.folder.mkdir()
        (target := self.manager.folder / "target").mkdir()
        (passphrase := self.folder / "passphrase").write_text("a long passphrase")
        self.cli("backup-target", "add", "shared", str(target), "--passphrase-file", str(passphrase))

    def cli(self, *words, check=True):
        done = self.swarm.cli(*words, timeout_s=DEADLINE_S, check=check)
        return done.stdout + done.stderr

    def up(self, text):
        (self.folder / "compose.yaml").write_text(text)
        self.cli("-p", "app", "-f", str(self.folder / "compose.yaml"), "up")

    def on_node(self, script):
        return self.node.run(["sh", "-c", script]).stdout

    def inside(self, service, script):
        return self.swarm.cli("exec", "-T", f"app_{service}.1", "sh", "-c", script).stdout.strip()

    def until(self, probe, what):
        self.swarm.wait(probe, what, DEADLINE_S)

    def prints(self, service, script, expected):
        self.until(lambda: self.inside(service, script).split() == expected.split(), f"{script}: {expected}")

    def has_rows(self, table, count):
        self.prints("client", f"psql -h db -Atc 'select count(*) from {table}'", str(count))

    def leftovers(self):
        root = "$(docker info -f '{{.DockerRootDir}}')"
        return self.on_node(f"docker ps -aqf name=raftswarm; find {root} -maxdepth 3 -name 'restoring.*'").split()

    def hang_in_load(self):
        self.on_node("echo sleep 600 >/var/lib/gate/script")
        self.cli("backups", "restore", "app_data", "--yes", "-d")
        self.until(lambda: "sleep 600" in self.on_node("ps -eo args"), "the load")


def test_a_client_sees_the_old_rows_or_the_restored_ones_whatever_happens_to_a_load(testbed):
    app = App(testbed, POSTGRES_IMAGE)
    app.on_node("mkdir -p /var/lib/gate; echo sleep 2 >/var/lib/gate/script")
    app.up(_DATABASE)
    app.inside("db", "psql -h /tmp -c 'insert into rows select generate_series(1, 1000)'")
    app.cli("backups", "run", "app_data")
    app.inside("db", "psql -h /tmp -c 'insert into rows values (0); create table other as select 1'")
    app.inside("client", "rm /seen")

    assert "has loaded its dump" in app.cli("backups", "test", "app_data")
    app.on_node("echo 'echo no such role >&2; exit 1' >/var/lib/gate/script")
    assert "no such role" in app.cli("backups", "test", "app_data", check=False)
    assert "no such role" in app.cli("backups", "restore", "app_data", "--yes", check=False)
    app.has_rows("rows", 1001)

    app.hang_in_load()
    assert app.leftovers()
    app.cli("backups", "cancel", "app_data")
    app.has_rows("rows", 1001)
    app.until(lambda: not app.leftovers(), "the end of the cancelled load")
    assert app.inside("db", "ls /notes") == ""

    app.hang_in_load()
    app.on_node("rm /var/lib/gate/script; echo sleep 2 >/var/lib/gate/script")
    app.node.kill("swarm-worker")
    app.swarm.start_daemon(app.node)
    app.has_rows("rows", 1000)
    app.has_rows("other", 1)
    assert app.inside("db", "cat /notes/loads") == "a long passphrase"

    app.inside("db", "echo damaged >/data/pg/PG_VERSION")
    said = app.cli("backups", "restore", "app_data", "--yes")
    kept = said.partition("kept on the node in ")[2].partition(";")[0]
    assert app.on_node(f"cat {kept}/pg/PG_VERSION") == "damaged\n"
    app.has_rows("rows", 1000)
    app.prints("client", "uniq /seen", "1001 1000")
    assert not app.leftovers()


def test_a_new_node_gets_the_built_image_with_its_files_and_owners(testbed):
    app = App(testbed, "busybox:local")
    dockerfile = "FROM busybox:local\nRUN mkdir /data && echo seed >/data/seed && chown 1000 /data\n"
    (app.folder / "Dockerfile").write_text(dockerfile)
    app.on_node("mkdir -p /var/lib/store/old; chown 1000 /var/lib/store")
    app.on_node(f"{_MOUNT_DISK} && chown 1000 /var/lib/disk")
    app.up(_BUILT)
    app.inside("store", "echo saved | tee /data/f /folder/f /disk/f")
    app.cli("backups", "run")
    app.inside("store", "echo later | tee /data/f /folder/f /disk/f /disk/other")
    app.cli("backups", "restore", "/var/lib/store", "--yes")
    app.prints("store", "cat /data/f /folder/f; ls /folder", "later saved f old")
    app.cli("backups", "restore", "/var/lib/disk", "--yes")
    app.prints("store", "cat /disk/f; ls -A /disk", "saved f lost+found other")

    app.swarm = Swarm(testbed.up(3), managers=1)
    app.swarm.form()
    app.swarm.hosts[2].run(["sh", "-c", _MOUNT_DISK])
    app.node.power_off()
    app.swarm.wait_ready(2, DEADLINE_S)
    app.cli("backups", "restore", "--from-node", "n2", "--node", "n3", "--yes")
    app.prints("store", "cat /data/seed /data/f /folder/f", "seed saved saved")
    app.prints("store", "cat /disk/f; ls -A /disk; stat -c %u /disk", "saved f lost+found 1000")
