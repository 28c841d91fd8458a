"""examples/postgres-ha: its README, and lost machines and disks. Run it with `scripts/soak postgres`.

The tests share one cluster, and each goes on where the last has ended. `scripts/bench postgres` has the passing faults.
"""

import re
import time

import pytest

from testbed.cluster import in_parallel
from testbed.postgres_ha import EXAMPLE, WAIT_S, PostgresHa, container, containers, inside, sql
from testbed.s3 import S3Server

pytestmark = pytest.mark.timeout(1800)


@pytest.fixture(scope="module")
def example(testbed, tmp_path_factory):
    testbed.renew(4)
    made = PostgresHa(testbed, tmp_path_factory.mktemp("pg"))
    made.prepare()
    server = S3Server(made.spare)
    server.create()
    made.swarm.cli("backup-target", "add", "offsite", server.url, *server.flags())
    (made.folder / ".env").write_text("RECREATE_AFTER=1m\n")
    return made


def shell(example, line):
    host = next(host for host in example.swarm.managers if host.powered())
    done = host.run(["env", "-C", example.folder, "sh", "-c", line], check=False, timeout_s=2 * WAIT_S)
    print(f"$ {line}\n{done.stdout}{done.stderr}")
    assert done.returncode == 0
    return done.stdout


def assert_no_row_is_lost(example):
    example.wait_whole()
    example.wait_for_write(time.time())
    assert set(example.acknowledged()) <= example.stored()


def test_the_commands_of_the_readme(example):
    for line in re.findall(r"(?m)^    (.+)", (EXAMPLE / "README.md").read_text()):
        command, _, expected = line.partition("    # ")
        assert expected in shell(example, command)


def test_each_server_asks_for_a_login(example):
    host = example.primary()
    assert sql(host, "select rolsuper from pg_roles where rolname = 'app'") == "f"
    for command, refusal in (
        ("psql -wh primary", "no password supplied"),
        ("etcdctl --endpoints 1.etcd:2379 get /service/pg/leader", "user name is empty"),
        ("busybox wget -O- --post-data {} http://1.db:8008/reload", "401"),
    ):
        assert refusal in inside(host, "pg_db", "sh", "-c", f"{command} 2>&1 || true")


def test_all_machines_lose_power(example):
    example.start_writer()
    in_parallel(lambda host: host.power_off(), example.swarm.managers)
    in_parallel(example.testbed.power_on, example.swarm.managers)
    assert_no_row_is_lost(example)


def test_empty_members_wait_while_the_others_are_silent(example):
    """Slot 1, which founded both clusters, loses its files."""
    members = [(host, service) for host in example.swarm.managers for service in ("pg_db", "pg_etcd")]
    founders = [(host, service) for host, service in members if containers(host, f"{service}.1")]
    others = [(host, container(host, service)) for host, service in members if (host, service) not in founders]
    for host, other in others:
        host.run(["docker", "pause", other])
    for host, service in founders:
        inside(host, service, "sh", "-c", "mv /data/* /data/.lost")
        host.run(["docker", "kill", container(host, service)], check=False)

    def are_waiting():
        logs = (host.run(["docker", "logs", container(host, service)]).stdout for host, service in founders)
        return all("has no data" in log for log in logs)

    example.swarm.wait(are_waiting, "two empty members", WAIT_S)
    time.sleep(30)  # longer than it takes them to ask all others
    assert [inside(host, service, "ls", "/data") for host, service in founders] == ["", ""]
    for host, other in others:
        host.run(["docker", "unpause", other])
    assert_no_row_is_lost(example)


def test_the_machine_that_takes_the_backups_is_lost_for_good(example):
    (name,) = set(re.findall(r"pg_data +(n\d)", shell(example, "swarm-cli backups ls")))
    example.set_availability(example.spare, "active")
    example.testbed.host(name).power_off()
    assert_no_row_is_lost(example)
    assert example.spare in example.roles().values()


def test_a_restore_gives_all_members_the_rows_of_the_backup(example):
    example.swarm.cli("service", "rm", "writer")
    example.swarm.wait(lambda: not containers(example.spare, "writer"), "the writer's end", WAIT_S)
    query = "select id from written order by id"
    rows = sql(example.primary(), query)
    shell(example, "swarm-cli backups run pg_data && swarm-cli backups test pg_data")
    sql(example.primary(), "update written set id = -id")
    shell(example, "swarm-cli backups restore --yes pg_data")

    def are_restored():
        return [sql(host, query) for host in example.roles().values()] == [rows] * 3

    example.swarm.wait(are_restored, "the same rows on three members", WAIT_S)
    assert re.search(r"pg_data .* ok\b", shell(example, "swarm-cli backups ls"))
