"""Production's backup goes into staging, into a new volume and into a scratch database, on a real engine."""

import json
import time
from dataclasses import dataclass

import pytest

from testbed.images import archive, installed
from testbed.swarm import Swarm
from tests.e2e.applications.images import IMAGES

pytestmark = [pytest.mark.soak, pytest.mark.timeout(900)]

DEADLINE_S = 240


@dataclass(frozen=True)
class Engine:
    """A kind of database. In its texts, STACK is the name of a stack, which is also in its accounts and databases."""

    word: str
    service: dict[str, object]
    path: str
    client: str  # logs in over the network as the application does, with $PASSWORD, and runs "$1"
    set_up: str
    write: str  # stores three rows with the NOTE
    read: str
    read_fetched: str  # loads the file /tmp/dump elsewhere, and reads that


POSTGRES = Engine(
    word="postgres",
    service={
        "image": "postgres:latest",
        "environment": {"POSTGRES_USER": "STACK", "POSTGRES_PASSWORD": "STACK-word", "POSTGRES_DB": "STACK_shop"},
    },
    path="/var/lib/postgresql/data",
    client='PGPASSWORD=$PASSWORD psql -h "$(hostname)" -U STACK_app -qAtc "$1" STACK_shop',
    set_up="""pg_isready -h 127.0.0.1 && psql -U STACK STACK_shop -c "CREATE USER STACK_app PASSWORD 'STACK-word';
        CREATE TABLE orders (id serial, note text); ALTER TABLE orders OWNER TO STACK_app" """,
    write="INSERT INTO orders (note) SELECT 'NOTE' FROM generate_series(1, 3)",
    read="SELECT note FROM orders ORDER BY id",
    read_fetched="""createdb -U STACK old && psql -U STACK old </tmp/dump >/dev/null &&
        psql -U STACK old -qAtc 'SELECT note FROM orders ORDER BY id'""",
)
MARIADB = Engine(
    word="mariadb",
    service={
        "image": "mariadb:11",
        "environment": {
            "MYSQL_ROOT_PASSWORD": "STACK-root",
            "MYSQL_USER": "app",
            "MYSQL_PASSWORD": "STACK-word",
            "MYSQL_DATABASE": "STACK_shop",
        },
    },
    path="/var/lib/mysql",
    client='MYSQL_PWD=$PASSWORD mariadb -h 127.0.0.1 -u app -Ne "$1" STACK_shop',
    set_up="""MYSQL_PWD=STACK-word mariadb -h 127.0.0.1 -u app STACK_shop -e "
        CREATE TABLE orders (id serial, note text); CREATE VIEW notes AS SELECT id, note FROM orders" """,
    write="INSERT INTO orders (note) VALUES ('NOTE'), ('NOTE'), ('NOTE')",
    read="SELECT note FROM notes ORDER BY id",
    read_fetched="""export MYSQL_PWD=STACK-root
        mariadb -uroot -e 'CREATE DATABASE old' && mariadb -uroot old </tmp/dump &&
        mariadb -uroot old -Ne 'SELECT note FROM orders ORDER BY id'""",
)
REDIS = Engine(
    word="redis",
    service={
        "image": "rnn-redis:1",
        "user": "root",
        "command": ["redis-server", "--dir", "/data", "--appendonly", "yes", "--requirepass", "STACK-word"],
    },
    path="/data",
    client='REDISCLI_AUTH=$PASSWORD redis-cli -h "$(hostname)" $1',
    set_up="REDISCLI_AUTH=STACK-word redis-cli ping | grep PONG",
    write="RPUSH orders NOTE NOTE NOTE",
    read="LRANGE orders 0 -1",
    read_fetched="""redis-server --port 7000 --dir /tmp --dbfilename dump --daemonize yes >/dev/null
        until redis-cli -p 7000 ping 2>&1 | grep -q PONG; do sleep 1; done; redis-cli -p 7000 LRANGE orders 0 -1""",
)


@pytest.fixture(scope="module")
def swarm(testbed):
    made = Swarm(testbed.renew(1, ["rnn-redis:1"]), managers=1)
    host = made.hosts[0]
    images = [IMAGES[name].build(name) for name in ("postgres:latest", "mariadb:11")]
    layers = {digest: installed.layer_file(digest) for image in images for digest in image.layers}
    archive.write_archive(host.folder / "images.tar", images, layers)
    host.engine.load(host.folder / "images.tar")
    made.form()
    (target := host.folder / "target").mkdir()
    (passphrase := host.folder / "passphrase").write_text("a long passphrase")
    made.cli("backups", "target", "add", "shared", str(target), "--passphrase-file", str(passphrase))
    return made


class Stack:
    """A database with the accounts and names of the stack `settings`."""

    def __init__(self, swarm, engine, name, volume, settings=""):
        self.swarm, self.engine, self.host = swarm, engine, swarm.hosts[0]
        self.name, self.settings = f"{name}{engine.word}", settings or name
        self.volume = f"{self.name}_data"
        service = engine.service | {"pull_policy": "never", "volumes": [f"data:{engine.path}", "logs:/logs"]}
        text = json.dumps({"services": {"db": service}, "volumes": {"data": volume, "logs": {}}})
        self.file = self.host.folder / f"{self.name}.yaml"
        self.file.write_text(text.replace("STACK", self.settings))
        self.compose("up")

    def compose(self, *words):
        self.swarm.cli("-p", self.name, "-f", str(self.file), *words, timeout_s=DEADLINE_S)

    def container(self):
        return self.host.run(["docker", "ps", "-qf", f"name={self.name}[-_]db"]).stdout.strip()

    def run(self, script, *arguments):
        command = ["sh", "-c", script.replace("STACK", self.settings), "sh", *arguments]
        return self.host.run(["docker", "exec", self.container(), *command], check=False)

    def ask(self, query, password="STACK-word"):
        return self.run(f"PASSWORD={password}; {self.engine.client}", query).stdout.split()

    def fill(self, value):
        self.swarm.wait(lambda: self.run(self.engine.set_up).returncode == 0, "the server", DEADLINE_S)
        self.write(value)

    def write(self, value):
        self.ask(self.engine.write.replace("NOTE", value))

    def assert_rows(self, *values):
        expected, deadline = [value for value in values for _ in range(3)], time.monotonic() + 60
        while self.ask(self.engine.read) != expected and time.monotonic() < deadline:
            time.sleep(0.5)
        assert self.ask(self.engine.read) == expected


@pytest.mark.parametrize("engine", [POSTGRES, MARIADB, REDIS], ids=lambda engine: engine.word)
def test_the_rows_agree_everywhere_and_production_is_untouched(swarm, engine):
    def backups(*words):
        done = swarm.cli("backups", *words, timeout_s=DEADLINE_S)
        return done.stdout + done.stderr

    production = Stack(swarm, engine, "live", {"x-backup": {"database": engine.word, "test": "never"}})
    staging = Stack(swarm, engine, "stage", {"x-backup": False})
    production.fill("saved")
    staging.fill("made-up")
    backups("run", production.volume)
    production.write("later")
    container = production.container()

    said = backups("restore", production.volume, "--into", staging.volume, "--yes")
    staging.assert_rows("saved")
    assert "saved" not in staging.ask(engine.read, password="live-word")
    staging.write("tried")
    staging.assert_rows("saved", "tried")
    old_files = said.partition("kept on the node in ")[2].partition(";")[0]
    assert staging.host.run(["grep", "-rl", "made-up", old_files]).stdout
    staging.compose("down", "-v")

    backups("restore", production.volume, "--as", f"copy{engine.word}_data")
    copy = Stack(swarm, engine, "copy", {}, settings="live")
    copy.assert_rows("saved")
    copy.compose("down", "-v")

    fetched = production.host.folder / f"{engine.word}.dump"
    backups("get", production.volume, "dump", str(fetched))
    production.host.run(["docker", "cp", str(fetched), f"{container}:/tmp/dump"])
    assert production.run(engine.read_fetched).stdout.split() == ["saved"] * 3

    production.assert_rows("saved", "later")
    assert production.container() == container
    production.compose("down", "-v")
