"""What the recipes find on real servers: what a dump would lose, change or replace."""

import io
import subprocess
from contextlib import contextmanager

import pytest
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.spec._server_dumps import FOREIGN_DUMP
from swarm_worker.rpc.foreign_dumps import with_databases

from tests.integration.databases import test_mysql, test_postgres, test_redis
from tests.integration.databases.server import PASSWORD

pytestmark = pytest.mark.timeout(600)  # the first run downloads the servers

SHELLS = ["busybox", pytest.param("dash", marks=pytest.mark.soak)]


@contextmanager
def as_volume(server):
    """Make the server's data folder a mount, of which nobody has said what it holds."""
    subprocess.run(["mount", "--bind", server.data, server.data], check=True)
    server.env |= {"SWARM_GUESSED_DATABASE": "1", "SWARM_MOUNTS": str(server.data)}
    try:
        yield
    finally:
        subprocess.run(["umount", "--lazy", server.data], check=True)


@pytest.mark.parametrize("shell", SHELLS)
def test_mariadb_names_tables_without_transactions(shell):
    with test_mysql.Mariadb(shell) as server:
        server.start()
        server.set_up(PASSWORD)
        with as_volume(server):
            server.sql("CREATE DATABASE shop; CREATE TABLE shop.orders (id int)")
            server.dump()
            assert server.said == ""
            server.sql("CREATE TABLE shop.items (id int) ENGINE = MyISAM")
            server.dump()
            assert "shop.items may not match" in server.said


@pytest.mark.parametrize("shell", SHELLS)
def test_redis_names_its_accounts_and_a_cache_stays_without_a_file(shell):
    with test_redis.Redis("redis", shell) as server:
        server.run("sh", "-c", ": >accounts")
        server.data.mkdir()
        server.data.chmod(0o777)
        with as_volume(server):
            server.serve("--dir", str(server.data), "--save", "")
            assert "saves nothing" in server.failure("dump")
            assert not list(server.data.iterdir())
            server.ask('CONFIG SET save "60 1"\n')
            for _ in range(2):
                server.dump()
                assert server.said == ""
            server.stop()
            server.serve("--dir", str(server.data), "--aclfile", str(server.folder / "accounts"))
            server.dump()
            assert "accounts" in server.said


@pytest.mark.soak
def test_the_dump_of_another_service_replaces_no_database_or_volume_that_was_not_named():
    with test_postgres.Postgres("dash") as server:
        server.start()
        server.sql("CREATE DATABASE shop;\n\\c shop\nCREATE TABLE orders AS SELECT 1")
        dump = server.dump()
        server.sql("DROP DATABASE shop; CREATE DATABASE stage; CREATE DATABASE tool;")
        server.sql("\\c tool\nCREATE TABLE charts AS SELECT 7")
        told = with_databases(TaskCommand(env=[FOREIGN_DUMP]), io.BytesIO(dump))
        server.env |= dict(variable.split("=", 1) for variable in told.env) | {"POSTGRES_DB": "stage"}
        with as_volume(server):
            server.env["SWARM_NAMED_VOLUME"] = str(server.tools)
            assert "not in this volume" in server.failure("load", dump)
            server.env["SWARM_NAMED_VOLUME"] = str(server.data)
            server.load(dump)
        assert server.sql("\\c tool\nTABLE charts;\n\\c stage\nTABLE orders") == b"7\n1\n"


@pytest.mark.soak
def test_the_databases_of_a_dump_with_several_keep_their_names():
    with test_postgres.Postgres("dash") as server:
        server.start()
        for name in ("shop", "tool"):
            server.sql(f"CREATE DATABASE {name};\n\\c {name}\nCREATE TABLE names AS SELECT '{name}'")
        dump = server.dump()
        server.sql("DROP DATABASE tool; CREATE DATABASE stage;")
        told = with_databases(TaskCommand(env=[FOREIGN_DUMP]), io.BytesIO(dump))
        server.env |= dict(variable.split("=", 1) for variable in told.env) | {"POSTGRES_DB": "stage"}
        assert "cannot be matched" in server.failure("load", dump)
        server.sql("DROP DATABASE stage")
        server.env["POSTGRES_DB"] = "postgres"
        server.load(dump)
        assert server.sql("SELECT to_regclass('names') IS NULL;\n\\c tool\nTABLE names") == b"t\ntool\n"
