"""examples/postgres-ha: its update, its README, and lost machines and disks. Run it with `scripts/soak postgres`.

All tests but the first share one cluster, and each goes on where the last has ended. `scripts/bench postgres` has the
passing faults.
"""

import re
import shutil
import time
from pathlib import Path

import pytest

from testbed.cluster import in_parallel
from testbed.layout import CHECKOUT
from testbed.postgres_ha import EXAMPLE, WAIT_S, PostgresHa, container, containers, inside, sql
from testbed.process import run
from testbed.s3 import S3Server

pytestmark = pytest.mark.timeout(1800)

RELEASE_0_4 = "c41fc5061491aeab5f2d240f41b76fd3cea43400"
TO_THE_PRIMARY = 'PGPASSWORD="$(cat /run/secrets/superuser_password)" PGHOST=primary'
SAMPLE = Path(__file__).with_name("postgres_sample.sql")


@pytest.fixture(scope="module")
def example(testbed, tmp_path_factory):
    return on_a_new_cluster(testbed, tmp_path_factory.mktemp("pg"))


def on_a_new_cluster(testbed, folder):
    testbed.renew(4)
    made = PostgresHa(testbed, folder)
    made.prepare()
    server = S3Server(made.spare)
    server.create()
    made.swarm.cli("backup-target", "add", "offsite", server.url, *server.flags())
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


def everything(example):
    """Return what PostgreSQL's own program prints of the whole server."""
    return inside(example.primary(), "pg_db", "sh", "-c", "pg_dumpall --restrict-key=same | cat -v")


def test_a_stack_of_0_4_is_updated_with_its_data_and_its_dump_loads(testbed, tmp_path):
    example = on_a_new_cluster(testbed, tmp_path)
    shutil.rmtree(example.folder / "image")
    archive = example.folder / "old.tar"
    run(["git", "-C", CHECKOUT, "archive", "-o", archive, f"{RELEASE_0_4}:examples/postgres-ha"])
    run(["tar", "-xf", archive, "-C", example.folder])
    example.up()
    sql(example.primary(), "create role by_hand; create table kept as select 1 as id; grant select on kept to by_hand")
    shell(example, "swarm-cli backups run pg_data")
    sql(example.primary(), "insert into kept values (2); alter database app set work_mem = '9MB'")

    shutil.copytree(EXAMPLE, example.folder, dirs_exist_ok=True)
    example.up()
    example.wait_whole()
    assert sql(example.primary(), "select sum(id) from kept") == "3"
    assert "loaded" in shell(example, "swarm-cli backups test pg_data")
    shell(example, "swarm-cli backups restore --yes pg_data")
    assert sql(example.primary(), "select sum(id) from kept") == "1"
    assert sql(example.primary(), "show work_mem") == "9MB"


def test_the_commands_of_the_readme(example):
    (example.folder / ".env").write_text("RECREATE_AFTER=1m\n")
    readme = (EXAMPLE / "README.md").read_text()
    (other_stack,) = re.findall(r"(?s)```yaml\n(.*?)```", readme)
    (example.folder / "shop.yaml").write_text(other_stack)
    for line in re.findall(r"(?m)^    (.+)", readme.replace(other_stack, "")):
        command, _, expected = line.partition("    # ")
        if "STANDBY" in command:
            example.wait_whole()
            slot = inside(example.roles()["asynchronous"], "pg_db", "printenv", "SLOT").strip()
            command = command.replace("STANDBY", f"db{slot}")
        assert expected in shell(example, command)


def test_all_passwords_change_in_one_deploy(example):
    example.up()
    example.wait_whole()
    for role, secret in (("app", "app"), ("postgres", "superuser"), ("replicator", "replication")):
        login = f'PGPASSWORD="$(cat /run/secrets/{secret}_password)" psql -Ath primary -U {role} app'
        assert inside(example.primary(), "pg_db", "sh", "-c", f"{login} -c 'select user'").strip() == role
    root = "root:$(sha256sum /run/secrets/etcd_password | cut -c-64)"
    assert "root" in inside(
        example.primary(), "pg_db", "sh", "-c", f"etcdctl --endpoints 1.etcd:2379 --user {root} user list"
    )


def test_a_restore_brings_back_all_databases_roles_rights_and_settings(example):
    shell(example, f"swarm-cli exec -T db sh -c '{TO_THE_PRIMARY} psql -v ON_ERROR_STOP=1' < {SAMPLE}")
    before = everything(example)
    shell(example, "swarm-cli backups run pg_data && swarm-cli backups test pg_data")
    sql(example.primary(), "create database later")
    sql(example.primary(), "create role later; grant readers to app; alter database app reset all")
    changed = everything(example)
    cut_short = "sh backup.sh dump | head -n -1 | sh backup.sh load 2>&1 || true"
    assert "cut short" in inside(example.primary(), "pg_db", "sh", "-c", cut_short)
    assert everything(example) == changed
    shell(example, "swarm-cli backups restore --yes pg_data")
    example.wait_whole()
    assert everything(example) == before


def test_each_server_asks_for_a_login(example):
    host = example.primary()
    assert sql(host, "select rolsuper from pg_roles where rolname = 'app'") == "f"
    for command, refusal in (
        ("psql -wh primary", "no password supplied"),
        ("etcdctl --endpoints 1.etcd:2379 get /service/pg/leader", "user name is empty"),
        ("busybox wget -O- --post-data {} http://1.db:8008/reload", "401"),
    ):
        assert refusal in inside(host, "pg_db", "sh", "-c", f"{command} 2>&1 || true")


def test_a_hung_primary_is_replaced_and_a_standby_that_lags_is_not(example):
    example.start_writer()
    example.start_default_clients()
    roles = example.roles()
    hung, lagging = container(roles["primary"], "pg_db"), container(roles["asynchronous"], "pg_db")
    inside(roles["asynchronous"], "pg_db", "psql", "-c", "select pg_wal_replay_pause()")
    sql(roles["primary"], "create table bulk as select repeat('x', 1000) from generate_series(1, 80000)")
    inside(roles["primary"], "pg_db", "sh", "-c", "kill -STOP $(head -n 1 /data/postgres/postmaster.pid)")
    example.swarm.wait(lambda: container(roles["primary"], "pg_db") != hung, "a new member", WAIT_S)
    assert container(roles["asynchronous"], "pg_db") == lagging
    inside(roles["asynchronous"], "pg_db", "psql", "-c", "select pg_wal_replay_resume()")
    assert_no_row_is_lost(example)
    assert example.hanging_clients() == 0
    sql(example.primary(), "drop table bulk")
    example.remove_client("defaults")


def test_all_machines_lose_power(example):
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
        inside(host, service, "sh", "-c", "mkdir /data/.lost && mv /data/* /data/.lost")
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
    example.remove_client("writer")
    query = "select id from written order by id"
    rows = sql(example.primary(), query)
    shell(example, "swarm-cli backups run pg_data && swarm-cli backups test pg_data")
    sql(example.primary(), "update written set id = -id")
    shell(example, "swarm-cli backups restore --yes pg_data")

    def are_restored():
        return [sql(host, query) for host in example.roles().values()] == [rows] * 3

    example.swarm.wait(are_restored, "the same rows on three members", WAIT_S)
    assert re.search(r"pg_data .* ok\b", shell(example, "swarm-cli backups ls"))
