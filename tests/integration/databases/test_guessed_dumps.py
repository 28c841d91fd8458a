"""A dump that nobody has asked for says when the volume has more, and changes nothing in it."""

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


def warning_with(server, name, text):
    """Return what a dump says while a file of the volume has more text."""
    file = server.data / name
    before = file.read_text() if file.exists() else None
    file.write_text((before or "") + text)
    server.dump()
    if before is None:
        file.unlink()
    else:
        file.write_text(before)
    return server.said


def set_up_like_the_image(server):
    rules = server.data / "pg_hba.conf"
    rules.write_text(rules.read_text().replace("md5", "trust") + "host all all all scram-sha-256\n")
    settings = server.data / "postgresql.conf"
    settings.write_text(settings.read_text().replace("\npassword_encryption", "\n#password_encryption"))


@pytest.mark.parametrize("shell", SHELLS)
def test_postgres_names_edited_settings_and_other_files(shell):
    with test_postgres.Postgres(shell) as server, as_volume(server):
        set_up_like_the_image(server)
        server.start()
        server.dump()
        assert server.said == ""
        edits = {"pg_hba.conf": "host all app all reject\n", "postgresql.conf": "work_mem = 9MB\n", "server.key": "key"}
        for name, text in edits.items():
            assert f"such as {server.data / name}" in warning_with(server, name, text)


@pytest.mark.parametrize("shell", SHELLS)
def test_mariadb_names_other_files_and_tables_without_transactions(shell):
    with test_mysql.Mariadb(shell) as server:
        server.start()
        server.set_up(PASSWORD)
        with as_volume(server):
            server.sql("CREATE DATABASE shop; CREATE TABLE shop.orders (id int)")
            server.dump()
            assert server.said == ""
            assert "export.csv" in warning_with(server, "export.csv", "1")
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
