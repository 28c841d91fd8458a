"""`x-backup: postgres` against Debian's PostgreSQL, which asks for a password even on its socket."""

import gzip
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from swarm_api.specs_pb2 import BackupPolicy
from swarm_manager.core.backups.recipes import PARTIAL_LOAD

from tests.integration.databases.programs import from_debian, libraries
from tests.integration.databases.server import PASSWORD, Server

pytestmark = pytest.mark.timeout(600)  # the first run downloads the server

SHOP = r"""
CREATE ROLE reports LOGIN PASSWORD 'theirs';
CREATE ROLE "Shop Staff" ROLE reports;
CREATE DATABASE shop;
ALTER DATABASE postgres SET work_mem = '7MB';
CREATE DATABASE "an 'odd' one" OWNER reports;
\c shop
CREATE TABLE orders (note text PRIMARY KEY);
INSERT INTO orders VALUES ('é😀'), ('DROP ROLE reports;'), ('-- PostgreSQL database cluster dump complete');
INSERT INTO orders SELECT generate_series(1, 1000);
ALTER TABLE orders OWNER TO "Shop Staff";
GRANT SELECT ON orders TO reports, PUBLIC;
CREATE POLICY own ON orders TO reports USING (true);
CREATE FUNCTION open() RETURNS void LANGUAGE sql AS '
GRANT ALL ON orders TO reports;
';
"""
MIGRATION = r"""
\c shop
CREATE TABLE notes (note text REFERENCES orders);
DELETE FROM orders WHERE note > '2';
"""


class Postgres(Server):
    database = BackupPolicy.DATABASE_POSTGRES
    stop_signal = signal.SIGINT

    def __init__(self, shell, password=PASSWORD):
        root = from_debian("postgresql-15")
        super().__init__(shell, root.glob("usr/lib/postgresql/15/bin/*"), libraries(root))
        secret = self.file("password", password)
        self.env = {
            "PGDATA": str(self.data),
            "POSTGRES_USER_FILE": self.file("user", "The Boss"),
            "POSTGRES_PASSWORD_FILE": secret,
            "POSTGRES_DB": "shop",
            "PGHOST": str(self.folder / "meant-for-another-service"),
        }
        self.login = {"PGHOST": str(self.folder), "PGPORT": str(self.port), "PGUSER": "The Boss"}
        self.login["PGPASSWORD"] = PASSWORD
        self.run("initdb", "-U", "The Boss", "--pwfile", secret, "--auth=md5", "-EUTF8", "--no-sync", self.data)

    def command_line(self):
        return ["postgres", "-F", "-h", "127.0.0.1", "-p", str(self.port), "-k", self.folder, "--jit=off"]

    def is_ready(self):
        return not self.run("pg_isready", env=self.login, check=False).returncode

    def sql(self, script):
        return self.run("psql", "-qAtv", "ON_ERROR_STOP=1", "postgres", stdin=script.encode(), env=self.login).stdout

    def output(self, command):
        return self.run("sh", "-c", command, env=self.login).stdout

    def content(self, command="pg_dumpall"):
        return [line for line in self.output(command).splitlines() if b"restrict " not in line]


@pytest.fixture(scope="module", params=["dash", pytest.param("busybox", marks=pytest.mark.soak)])
def shop(request):
    with Postgres(request.param) as server:
        server.start()
        server.sql(SHOP)
        server.backup = server.dump()
        yield server


def test_a_load_undoes_a_migration(shop):
    before = shop.content()
    shop.sql(MIGRATION + "CREATE ROLE later; CREATE DATABASE later OWNER later; ALTER ROLE reports SUPERUSER;")
    shop.load(shop.backup)
    assert shop.content() == before


def test_a_load_ends_a_session_that_comes_back_as_that_of_pg_cron_does(shop):
    finished = shop.folder / "finished"
    session = f"DO $$BEGIN WHILE pg_stat_file('{finished}', true) IS NULL LOOP PERFORM pg_sleep(0.1); END LOOP; END$$"
    with ThreadPoolExecutor() as pool:
        loading = pool.submit(shop.load, shop.backup)
        loading.add_done_callback(lambda _: finished.touch())
        while not loading.done():
            shop.run("psql", "-c", session, "postgres", env=shop.login, check=False)
    loading.result()
    assert shop.sql("\\c shop\nSELECT count(*) FROM orders") == b"1003\n"


def test_a_new_server_with_another_password_gets_everything_after_its_setup(shop):
    with Postgres("dash", password="another") as new:
        new.start("-h", "")
        new.load_during_setup(shop.backup)
        assert new.content() == shop.content()
        assert new.sql("\\c shop\nSELECT count(*) FROM orders") == b"1003\n"


@pytest.mark.parametrize(
    "command",
    [
        "pg_dump --format=custom --compress=0 shop",
        "pg_dump --clean shop | gzip",
        pytest.param("pg_dump --format=tar shop", marks=pytest.mark.soak),
        pytest.param("pg_dump --create shop", marks=pytest.mark.soak),
        pytest.param("pg_dumpall", marks=pytest.mark.soak),
        pytest.param("pg_dumpall --clean | gzip", marks=pytest.mark.soak),
    ],
)
def test_the_dump_of_an_earlier_command_loads_after_a_migration_and_without_its_roles(shop, command, monkeypatch):
    monkeypatch.setitem(shop.env, "PGDATABASE", "shop")
    before, dump = shop.content("pg_dump shop"), shop.output(command)
    shop.sql(MIGRATION + 'ALTER ROLE reports RENAME TO one; ALTER ROLE "Shop Staff" RENAME TO two;')
    shop.load(dump)
    assert shop.content("pg_dump shop") == before
    assert ("raftswarm-warning: Another command" in shop.said) == ("pg_dumpall" not in command)
    shop.load(shop.backup)


def test_the_archive_of_the_default_database_loads_after_a_migration(shop):
    shop.sql("CREATE TABLE rows (id int PRIMARY KEY); INSERT INTO rows VALUES (1);")
    archive = shop.output("pg_dump --format=custom --compress=0 postgres")
    shop.sql("CREATE TABLE notes (id int REFERENCES rows); DELETE FROM rows;")
    shop.load(archive)
    assert shop.sql("SELECT id, to_regclass('notes') FROM rows; DROP TABLE rows;") == b"1|\n"


NEEDS_A_PATH = r"""
CREATE DATABASE places;
ALTER DATABASE places SET search_path = own, public;
\c places
CREATE SCHEMA "Other tools";
CREATE SCHEMA own;
CREATE EXTENSION unaccent SCHEMA "Other tools";
CREATE EXTENSION earthdistance SCHEMA public CASCADE;
SET search_path = own, public, "Other tools";
CREATE FUNCTION own.suffix() RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT '!'$$;
CREATE FUNCTION public.suffix() RETURNS text IMMUTABLE LANGUAGE sql AS $$SELECT '?'$$;
CREATE FUNCTION plain(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT unaccent($1) || suffix()';
CREATE TABLE towns (name text CHECK (plain(name) > ''), north float, key text GENERATED ALWAYS AS (plain(name)) STORED);
INSERT INTO towns VALUES ('Genève', 46.2);
CREATE INDEX ON towns (plain(name));
CREATE INDEX ON towns USING gist (ll_to_earth(north, 0));
CREATE MATERIALIZED VIEW keys AS SELECT plain(name) FROM towns;
"""


@pytest.mark.parametrize("command", ["", pytest.param("pg_dump --format=custom places", marks=pytest.mark.soak)])
def test_functions_that_need_the_search_path_load_with_the_same_results(shop, command):
    shop.sql(NEEDS_A_PATH)
    before = shop.content()
    dump = shop.output(command) if command else shop.dump()
    shop.sql("DROP DATABASE places")
    shop.load(dump)
    assert shop.content() == before
    rows = shop.sql('\\c places\nSET search_path = own, public, "Other tools"; SELECT key FROM towns; TABLE keys')
    assert rows == b"Geneve!\nGeneve!\n"
    shop.sql("DROP DATABASE places")


REFUSED_OBJECTS = """
CREATE TABLE parts AS SELECT 0 AS size;
CREATE FUNCTION share(int) RETURNS int IMMUTABLE LANGUAGE sql AS 'SELECT 1';
CREATE INDEX "by `share'" ON parts (share(size));
CREATE INDEX by_size ON parts (size);
CREATE MATERIALIZED VIEW shares AS SELECT share(size) FROM parts;
CREATE OR REPLACE FUNCTION share(int) RETURNS int IMMUTABLE LANGUAGE sql AS '
-- Name: pasted; Type: INDEX; Schema: public; Owner: -
SELECT 1 / $1';
"""


def test_the_rows_come_back_without_the_objects_that_the_server_refuses(shop, monkeypatch):
    content = "TABLE parts; SELECT 'by_size'::regclass, prosrc FROM pg_proc WHERE proname = 'share';"
    content += "\n\\c shop\nTABLE orders"
    shop.sql(REFUSED_OBJECTS)
    before = shop.sql(content)
    dump = shop.dump()
    shop.load(dump)
    assert shop.sql(content) == before
    assert "raftswarm-warning: The database lacks INDEX by ?share?, MATERIALIZED VIEW DATA shares.\n" in shop.said
    assert f"raftswarm-warning: {PARTIAL_LOAD} ERROR:  division by zero" in shop.said

    monkeypatch.setitem(shop.env, "SWARM_TEST_RESTORE", "1")
    assert "a restore would lack INDEX" in shop.failure("load", dump)
    shop.load(shop.backup)


def test_a_dump_warns_of_the_settings_that_it_lacks(shop):
    shop.sql("ALTER SYSTEM SET max_connections = 77")
    shop.dump()
    assert "raftswarm-warning: The dump lacks what ALTER SYSTEM" in shop.said
    shop.sql("ALTER SYSTEM RESET ALL")
    shop.dump()
    assert shop.said == ""


def test_the_variables_of_clients_do_for_an_image_without_the_official_ones(shop, monkeypatch):
    monkeypatch.setattr(shop, "env", shop.login)
    assert b"CREATE ROLE reports;" in shop.dump()


def test_data_outside_the_volumes_are_dumped_with_a_warning_and_not_loaded(shop, monkeypatch):
    shop.assert_needs_its_data_on_a_mount(monkeypatch)


def test_a_bad_dump_fails(shop):
    archive = shop.output("pg_dump --format=custom shop")
    assert "is no dump of PostgreSQL" in shop.failure("load", gzip.compress(b""))
    assert "set PGDATABASE" in shop.failure("load", shop.output("pg_dump shop"))
    assert "end of file" in shop.failure("load", archive[:-500])
    assert "cut short" in shop.failure("load", shop.backup[: shop.backup.index(b"\n500\n")])
    assert "extra data" in shop.failure("load", shop.backup.replace(b"\n500\n", b"\n500\t1\n"))
    assert "cut short" not in shop.said
    assert "gzip" in shop.failure("load", gzip.compress(shop.backup)[:-8] + bytes(8))
    shop.load(shop.backup)


@pytest.mark.soak
def test_a_wrong_password_is_explained(shop, monkeypatch):
    monkeypatch.setitem(shop.env, "POSTGRES_PASSWORD", "hush, wrong")
    assert "set POSTGRES_USER and POSTGRES_PASSWORD" in shop.failure("dump")


@pytest.fixture(scope="module")
def primary():
    """A server whose synchronous standby is out of reach, as it is for every container that loads a dump."""
    with Postgres("dash") as server:
        server.login["PGOPTIONS"] = "-c synchronous_commit=local"
        server.start("--synchronous-standby-names=standby", "--max-prepared-transactions=2")
        server.sql(SHOP)
        server.backup = server.dump()
        yield server


IN_ODD_DATABASE = "\\c \"an 'odd' one\"\n"
OBSTACLES = {
    "subscription": IN_ODD_DATABASE + "CREATE SUBSCRIPTION feed CONNECTION '' PUBLICATION p WITH (connect = false);",
    "prepared": IN_ODD_DATABASE + "BEGIN; CREATE TABLE half (); PREPARE TRANSACTION 'half';",
    "read-only": "ALTER ROLE CURRENT_USER SET default_transaction_read_only = on;",
}


@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_a_load_needs_no_standby_and_replaces_databases_that_resist(primary, obstacle):
    before = primary.content()
    primary.sql(MIGRATION + OBSTACLES[obstacle])
    primary.load(primary.backup)
    assert primary.content() == before
