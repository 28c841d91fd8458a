"""The dump of one real server is loaded into another, which keeps its accounts and its names."""

import io

import pytest
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.spec._server_dumps import FOREIGN_DUMP
from swarm_worker.rpc.foreign_dumps import with_databases

from tests.integration.databases import test_mysql, test_postgres
from tests.integration.databases.server import PASSWORD

pytestmark = [pytest.mark.soak, pytest.mark.timeout(600)]  # the first run downloads the servers

SHELLS = ["dash", "busybox"]
POSTGRES_STAGING = r"""
CREATE ROLE reports LOGIN PASSWORD 'ours';
CREATE ROLE reader LOGIN PASSWORD 'ours';
CREATE ROLE app LOGIN PASSWORD 'ours';
CREATE DATABASE stage OWNER app;
CREATE DATABASE "an 'odd' one";
CREATE DATABASE scratch;
\c stage
SET ROLE app;
CREATE TABLE orders (note text);
CREATE TABLE tried (note text);
GRANT SELECT ON orders, tried TO reader;
"""


def expect_foreign(server, dump):
    told = with_databases(TaskCommand(env=[FOREIGN_DUMP]), io.BytesIO(dump))
    server.env |= dict(variable.split("=", 1) for variable in told.env)


@pytest.mark.parametrize("shell", SHELLS)
def test_postgres_keeps_its_roles_and_their_rights(shell):
    with test_postgres.Postgres(shell) as production:
        production.start()
        production.sql(test_postgres.SHOP + "CREATE ROLE other LOGIN SUPERUSER PASSWORD 'theirs';")
        production.sql("\\c shop\nREVOKE ALL ON orders FROM PUBLIC; REVOKE ALL ON DATABASE shop FROM PUBLIC")
        dump = production.dump()
    with test_postgres.Postgres(shell) as staging:

        def ask(user, password, query="SELECT count(*) FROM orders"):
            login = staging.login | {"PGUSER": user, "PGPASSWORD": password}
            return staging.run("psql", "-qAtc", query, "stage", env=login, check=False).stdout.strip()

        staging.start()
        expect_foreign(staging, dump)
        staging.sql(POSTGRES_STAGING + "RESET ROLE; GRANT CONNECT ON DATABASE stage TO reader, reports;")
        staging.sql("\\c scratch\nCREATE TABLE notes AS SELECT 7")
        staging.env["POSTGRES_DB"] = "gone"
        assert "cannot be matched" in staging.failure("load", dump)
        staging.env["POSTGRES_DB"] = "stage"
        for _ in range(2):
            staging.load(dump)
            assert [ask(user, "ours") for user in ("app", "reader", "reports")] == [b"1003"] * 3
        assert [ask(user, "theirs") for user in ("reports", "other")] == [b"", b""]
        assert ask("app", "ours", "ALTER TABLE orders ADD later int; SELECT to_regclass('tried') IS NULL") == b"t"
        assert ask("reader", "ours", "DELETE FROM orders RETURNING 1") == b""
        assert staging.sql("\\c scratch\nSELECT * FROM notes") == b"7\n"


@pytest.mark.parametrize("shell", SHELLS)
def test_mariadb_keeps_its_accounts_and_the_name_of_its_database(shell):
    with test_mysql.Mariadb(shell) as production:
        production.start()
        production.set_up(PASSWORD)
        production.sql(test_mysql.SHOP + "CREATE DATABASE stage;")
        production.sql(
            "USE shop; CREATE SEQUENCE ids; CREATE TABLE numbered (id int DEFAULT nextval(ids));"
            "CREATE DEFINER = reports TRIGGER shop.named BEFORE UPDATE ON `shop`.orders FOR EACH ROW SET @seen = 1;"
        )
        dump = production.dump()
    with test_mysql.Mariadb(shell) as staging:
        staging.start()
        staging.set_up("another")
        expect_foreign(staging, dump)
        staging.sql("CREATE DATABASE stage; CREATE DATABASE second; CREATE USER app IDENTIFIED BY 'ours';")
        staging.sql("GRANT ALL ON stage.* TO app")
        accounts = staging.sql("SELECT * FROM mysql.global_priv")
        assert "cannot be matched" in staging.failure("load", dump)
        staging.env["MARIADB_DATABASE"] = "stage"
        for _ in range(2):
            staging.load(dump)
            assert not staging.said
            used = (
                "USE stage; UPDATE orders SET id = id; INSERT INTO numbered () VALUES (); SELECT count(*) FROM numbers"
            )
            assert staging.sql(used, "app", "ours") == b"2\n"
        assert staging.sql("SELECT * FROM mysql.global_priv") == accounts
