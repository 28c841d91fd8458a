"""examples/postgres-ha on four hosts: its members on the three managers, and an application that writes on n4."""

from __future__ import annotations

import json
import shutil
import time
from pathlib import Path

from testbed.cluster import Testbed, in_parallel
from testbed.errors import HostUnavailable
from testbed.host import Host
from testbed.images import trixie
from testbed.layout import CHECKOUT
from testbed.swarm import Swarm

EXAMPLE = CHECKOUT / "examples" / "postgres-ha"
LOGINS = ("app", "superuser", "replication", "etcd", "patroni")
WAIT_S = 300
_TASKS = 8
_ODD_PASSWORD = r""" a'b"c\d:e$f #%@é€ """ * 5

# Prints each row that was acknowledged, with the time. It connects as the example's README advises.
_WRITER = """
import time, psycopg2
options = "connect_timeout=2 tcp_user_timeout=5000 keepalives_idle=2 keepalives_interval=1"
password = open("/run/secrets/password").read()
while True:
    try:
        connection = psycopg2.connect("host=primary user=app " + options, password=password)
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute("create table if not exists written (id bigint primary key)")
        while True:
            cursor.execute("insert into written values (%s)", [row := time.time_ns()])
            print(row, time.time(), flush=True)
            time.sleep(0.05)
    except psycopg2.Error:
        time.sleep(0.1)
"""

# Clients with libpq's default settings. Half of them keep their connection, and half open one for each row.
DEFAULT_CLIENTS = 8
_DEFAULT_CLIENTS = f"""
import os, threading, time, psycopg2
password = open("/run/secrets/password").read()
def write(number):
    connection = None
    while True:
        try:
            connection = connection or psycopg2.connect("host=primary user=app", password=password)
            connection.autocommit = True
            row = time.time_ns() // 10 * 10 + number
            connection.cursor().execute("insert into written values (%s)", [row])
            os.write(1, b"%d %f\\n" % (row, time.time()))
            connection = connection if number % 2 else None
        except psycopg2.Error:
            connection = None
        time.sleep(0.4)
for number in range({DEFAULT_CLIENTS}):
    threading.Thread(target=write, args=[number]).start()
    time.sleep(0.05)
"""


class PostgresHa:
    """A copy of the example in `folder`. What it reports of members and rows comes from their containers."""

    def __init__(self, testbed: Testbed, folder: Path) -> None:
        self.testbed = testbed
        self.folder = folder
        self.swarm = Swarm(testbed.hosts)
        self.spare = self.swarm.hosts[3]

    def prepare(self) -> None:
        """Form the cluster, with the spare node paused, and copy the example."""
        base = trixie.archive_for(EXAMPLE / "image" / "Dockerfile")
        in_parallel(lambda host: host.engine.load(base), self.swarm.hosts)
        self.swarm.form()
        self.set_availability(self.spare, "pause")
        shutil.copytree(EXAMPLE, self.folder, dirs_exist_ok=True)

    def up(self) -> None:
        """Deploy with passwords that need every kind of quoting."""
        passwords = [f"{login.upper()}_PASSWORD={login}{_ODD_PASSWORD}" for login in LOGINS]
        self.swarm.hosts[0].run(
            ["env", "-C", self.folder, *passwords, "swarm-cli", "up", "--build"], timeout_s=2 * WAIT_S
        )

    def start_writer(self) -> None:
        self._start_client("writer", _WRITER)

    def start_default_clients(self) -> None:
        """Start them after the writer, which makes their table."""
        self._start_client("defaults", _DEFAULT_CLIENTS)

    def hanging_clients(self, patience_s: float = 30) -> int:
        """Return how many of the default clients get no row acknowledged from now on."""
        since_s = time.time()
        while True:
            answered = {row % 10 for row in self.acknowledged(since_s, "defaults")}
            if len(answered) == DEFAULT_CLIENTS or time.time() > since_s + patience_s:
                return DEFAULT_CLIENTS - len(answered)
            time.sleep(1)

    def remove_client(self, name: str) -> None:
        self.swarm.cli("service", "rm", name)
        self.swarm.wait(lambda: not containers(self.spare, name), f"the end of {name}", WAIT_S)

    def _start_client(self, name: str, program: str) -> None:
        self.set_availability(self.spare, "active")
        flags = [f"--name={name}", "--network=pg_front", "--secret=source=pg_app_password,target=password", "--init"]
        flags.append(f"--constraint=node.hostname=={self.spare.name}")
        self.swarm.cli("service", "create", *flags, trixie.NAME, "python3", "-c", program)
        self.set_availability(self.spare, "pause")
        self.swarm.wait(lambda: bool(self.acknowledged(client=name)), "the first row", WAIT_S)

    def set_availability(self, host: Host, availability: str) -> None:
        self.swarm.cli("node", "update", "--availability", availability, host.name)

    def acknowledged(self, since_s: float = 0, client: str = "writer") -> dict[int, float]:
        """Return when each row was acknowledged."""
        log = self.spare.run(["docker", "logs", f"--since={since_s:f}", container(self.spare, client)]).stdout
        return {int(row): float(time_s) for row, time_s in map(str.split, log.splitlines())}

    def wait_for_write(self, since_s: float) -> None:
        self.swarm.wait(lambda: bool(self.acknowledged(since_s)), "an acknowledged row", WAIT_S)

    def stored(self) -> set[int]:
        """Return the rows that the primary has."""
        return set(map(int, sql(self.primary(), "select id from written").split()))

    def roles(self) -> dict[str, Host]:
        """Return the hosts of `primary`, `synchronous` and `asynchronous`, as far as there are such members."""
        found = {}
        for host in self.swarm.hosts:
            if host.powered() and containers(host, "pg_db"):
                status = json.loads(inside(host, "pg_db", "busybox", "wget", "-qO-", "http://127.0.0.1:8008/patroni"))
                if status.get("role") == "primary":
                    found["primary"] = host
                elif status.get("replication_state") == "streaming":
                    found["synchronous" if status.get("sync_standby") else "asynchronous"] = host
        return found

    def primary(self) -> Host:
        return self.roles()["primary"]

    def wait_whole(self) -> None:
        """Wait until all members of etcd and PostgreSQL work, and the managers know it."""

        def is_whole() -> bool:
            hosts = [host for host in self.swarm.hosts if host.powered()]
            members = [found for host in hosts for name in ("pg_db", "pg_etcd") for found in containers(host, name)]
            healthy = sum("(healthy)" in member["Status"] for member in members)
            return healthy == 6 and len(self.roles()) == 3 and self.swarm.running("pg") == _TASKS

        self.swarm.wait(is_whole, "three working members", WAIT_S)


def containers(host: Host, service: str) -> list[dict[str, str]]:
    running = host.engine.request("GET", "/containers/json")
    return [found for found in running if found["Names"][0].startswith(f"/{service}.")]


def container(host: Host, service: str) -> str:
    for found in containers(host, service):
        return found["Id"]
    raise HostUnavailable(f"{host.name} runs no container of {service}")


def inside(host: Host, service: str, *command: str) -> str:
    return host.run(["docker", "exec", container(host, service), *command]).stdout


def sql(host: Host, statement: str) -> str:
    return inside(host, "pg_db", "psql", "-Atc", statement, "app").strip()
