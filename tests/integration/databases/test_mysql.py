"""`x-backup: mysql` against Debian's MariaDB, under the program names of MariaDB 11, and conda-forge's MySQL."""

import pytest
from swarm_api.specs_pb2 import BackupPolicy

from tests.integration.databases.programs import from_conda_forge, from_debian, libraries
from tests.integration.databases.server import PASSWORD, Server

pytestmark = pytest.mark.timeout(600)  # the first run downloads the server

SHOP = """
CREATE DATABASE `-an ``odd`` *one` CHARACTER SET latin1;
CREATE DATABASE shop CHARACTER SET utf8mb4;
USE shop;
CREATE TABLE orders (id int PRIMARY KEY, note text, picture blob);
INSERT INTO orders VALUES (1, 'é😀', x'00ff0a0d'), (2, '\n-- Dump completed\n', NULL);
CREATE VIEW numbers AS SELECT id FROM orders;
CREATE TRIGGER trimmed BEFORE INSERT ON orders FOR EACH ROW SET NEW.note = TRIM(NEW.note);
CREATE PROCEDURE total() SELECT count(*) FROM orders;
CREATE EVENT tidy ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM orders;
CREATE USER app IDENTIFIED BY 'theirs', reports IDENTIFIED BY 'theirs';
GRANT ALL ON shop.* TO app;
CREATE ROLE staff;
GRANT SELECT ON shop.numbers TO staff;
GRANT staff TO reports;
"""
MIGRATION = """
USE shop;
CREATE TABLE notes (id int, FOREIGN KEY (id) REFERENCES orders (id));
INSERT INTO notes VALUES (1);
DELETE FROM orders WHERE id = 2;
"""
SHOP_CONTENT = """
USE shop; SHOW TABLES; SELECT id, hex(note), hex(picture) FROM orders; SELECT * FROM numbers; CALL total();
SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'shop';
SELECT event_name FROM information_schema.events;
"""
CONTENT = SHOP_CONTENT + "SHOW DATABASES; SELECT user, host FROM mysql.user ORDER BY 1, 2; SHOW GRANTS FOR reports;"


class MysqlFamily(Server):
    database = BackupPolicy.DATABASE_MYSQL
    password = ""

    def start(self, *options):
        self.file(".my.cnf", f"[client]\nsocket={self.folder}/socket")
        super().start(f"--socket={self.folder}/socket", f"--port={self.port}", "--bind-address=127.0.0.1", *options)

    def is_ready(self):
        return not self.run(self.client, "-uroot", env={"MYSQL_PWD": self.password}, check=False).returncode

    def sql(self, script, user="root", password=None):
        command = [self.client, f"-u{user}", "-N", "--default-character-set=utf8mb4"]
        return self.run(*command, stdin=script.encode(), env={"MYSQL_PWD": password or self.password}).stdout

    def set_up(self, password):
        """Do what the image does with new data. The health check's password differs between servers too."""
        literal = password.replace("\\", "\\\\").replace("'", "''")
        self.sql(f"CREATE USER healthcheck@localhost IDENTIFIED BY '{self.port}'")
        self.sql(f"ALTER USER root@localhost IDENTIFIED BY '{literal}'")
        self.password = password
        self.env = {f"{self.prefix}_ROOT_PASSWORD_FILE": self.file("password", password)} if password else {}


class Mariadb(MysqlFamily):
    client, dumper, prefix = "mariadb", "mariadb-dump", "MARIADB"

    def __init__(self, shell="dash"):
        root = from_debian("mariadb-server-core", "mariadb-client-core", alone="mariadb-client")  # which asks for Perl
        super().__init__(shell, root.glob("usr/*bin/mariadb*"), libraries(root))
        self.options = ["--no-defaults", f"--basedir={root}/usr", f"--datadir={self.data}", "--innodb-log-file-size=4M"]
        setup = ["--auth-root-authentication-method=normal", "--skip-test-db", "--cross-bootstrap"]
        self.run(root / "usr/bin/mariadb-install-db", *self.options, *setup, env={"PATH": "/usr/bin:/bin"})

    def command_line(self):
        return ["mariadbd", *self.options]


class Mysql(MysqlFamily):
    client, dumper, prefix = "mysql", "mysqldump", "MYSQL"

    def __init__(self, shell="bash"):
        super().__init__(shell, from_conda_forge("mysql-server", "mysql-client").glob("bin/mysql*"))
        self.run(*self.command_line(), "--initialize-insecure")

    def command_line(self):
        return ["mysqld", "--no-defaults", f"--datadir={self.data}", "--loose-mysqlx=OFF"]


@pytest.fixture(
    scope="module",
    params=[
        pytest.param((Mariadb, "dash"), id="mariadb"),
        pytest.param((Mariadb, "busybox"), id="mariadb-busybox", marks=pytest.mark.soak),
        pytest.param((Mysql, "bash"), id="oracle", marks=pytest.mark.soak),
    ],
)
def shop(request):
    kind, shell = request.param
    with kind(shell) as server:
        server.start()
        server.set_up(PASSWORD)
        server.sql(SHOP)
        server.backup = server.dump()
        yield server


def test_a_load_undoes_a_migration(shop):
    before = shop.sql(CONTENT)
    shop.sql(MIGRATION + "CREATE DATABASE later; CREATE USER later; GRANT ALL ON shop.* TO reports;")
    shop.load(shop.backup)
    assert shop.sql(CONTENT) == before


def test_a_new_server_without_password_gets_everything_after_its_setup_and_keeps_its_own_logins(shop):
    with type(shop)() as new:
        new.start("--skip-networking")
        new.set_up("")
        new.load_during_setup(shop.backup)
        assert new.sql(CONTENT) == shop.sql(CONTENT)
        assert new.sql("SET ROLE staff; SELECT * FROM shop.numbers", "reports", "theirs") == b"1\n2\n"
        assert new.sql("SELECT 1", "healthcheck", str(new.port)) == b"1\n"


def test_root_does_not_stay_without_password_after_an_interrupted_setup(shop):
    before = shop.sql(CONTENT)
    shop.sql("CREATE USER root@'127.0.0.2'; ALTER USER root@localhost IDENTIFIED BY ''")
    shop.load(shop.backup)
    assert shop.sql(CONTENT) == before
    assert b"Access denied" in shop.run(shop.client, "-uroot", check=False).stderr


def test_the_user_of_the_image_stands_in_for_a_root_with_a_random_password(shop, monkeypatch):
    before = shop.sql(CONTENT)
    variables = {"RANDOM_ROOT_PASSWORD": "yes", "USER": "app", "PASSWORD": "theirs"}
    with monkeypatch.context() as patch:
        patch.setattr(shop, "env", {f"{shop.prefix}_{name}": value for name, value in variables.items()})
        assert "privileges" in shop.failure("dump")  # it may not read root's procedure
        shop.sql("DROP PROCEDURE shop.total")
        shop.sql("USE shop; CREATE PROCEDURE total() SELECT count(*) FROM orders", "app", "theirs")
        shop.sql("SET GLOBAL log_bin_trust_function_creators = 1")  # MySQL's condition for a user's triggers
        dump, said = shop.dump(), shop.said
        shop.sql(MIGRATION)
        shop.load(dump)
    assert shop.sql(CONTENT) == before
    shop.load(dump)  # as root, who could drop the databases that it lacks
    assert shop.sql(CONTENT) == before
    assert "raftswarm-warning: The dump has no accounts" in said
    shop.load(shop.backup)


@pytest.mark.parametrize(
    "arguments", ["shop | gzip", "--databases shop", pytest.param("--all-databases", marks=pytest.mark.soak)]
)
def test_the_dump_of_an_earlier_command_loads_after_a_migration(shop, arguments):
    before = shop.sql(CONTENT)
    dump = shop.run("sh", "-c", f"{shop.dumper} -uroot -R -E {arguments}", env={"MYSQL_PWD": PASSWORD}).stdout
    shop.sql(MIGRATION)
    shop.load(dump)
    assert shop.sql(CONTENT) == before
    assert "raftswarm-warning: Another command" in shop.said


def test_the_history_of_versioned_tables_comes_back_or_the_dump_warns(shop):
    if not isinstance(shop, Mariadb):
        pytest.skip("MySQL has no versioned tables")
    history = "SELECT cents, row_start, row_end FROM shop.prices FOR SYSTEM_TIME ALL ORDER BY 1"
    shop.sql("""USE shop; CREATE TABLE prices (cents int) WITH SYSTEM VERSIONING;
        INSERT INTO prices VALUES (1); UPDATE prices SET cents = 2; UPDATE prices SET cents = 3;""")
    before = shop.sql(history)
    dump = shop.dump()
    assert "raftswarm-warning" not in shop.said
    shop.load(dump)
    assert shop.sql(history) == before
    assert len(before.splitlines()) == 3

    shop.sql("""CREATE TABLE shop.ledger (cents int, since bigint unsigned AS ROW START,
        until bigint unsigned AS ROW END, PERIOD FOR SYSTEM_TIME (since, until)) WITH SYSTEM VERSIONING;
        INSERT INTO shop.ledger (cents) VALUES (7);""")
    dump = shop.dump()
    assert "raftswarm-warning: The dump lacks the history" in shop.said
    shop.load(dump)
    assert shop.sql("SELECT cents FROM shop.ledger") == b"7\n"
    shop.load(shop.backup)


REFUSED_OBJECTS = """
USE shop;
CREATE TABLE carts (id int, gone int);
CREATE TRIGGER stale BEFORE INSERT ON carts FOR EACH ROW SET NEW.gone = 1;
ALTER TABLE carts DROP COLUMN gone;
CREATE VIEW answer AS SELECT abs(42) AS n;
CREATE EVENT sweep ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM carts;
"""


def test_the_rows_come_back_without_the_objects_that_the_server_refuses(shop):
    content = "USE shop; SELECT id, hex(note) FROM orders; SELECT * FROM numbers; CALL total(); SHOW EVENTS"
    shop.sql(REFUSED_OBJECTS)
    before = shop.sql(content)
    dump = shop.dump().replace(b"abs(42)", b"abs()").replace(b"NEW.gone = 1", b"NEW.gone = 1 -- why")
    shop.load(dump)
    assert shop.sql(content) == before
    assert "raftswarm-warning: The database lacks TRIGGER stale, VIEW answer.\n" in shop.said
    assert "Column count" in shop.failure("load", dump.replace(b"(2,'", b"(2,3,'"))
    assert shop.failure("load", dump.replace(b"NEW.gone = 1", b"NEW.gone = '"))
    shop.load(shop.backup)


def test_a_dump_warns_of_the_columns_that_it_rounds(shop):
    shop.sql("CREATE TABLE shop.places (east double, height float(9, 2), north float)")
    shop.dump()
    assert "raftswarm-warning: The dump rounds FLOAT columns such as shop.places.north " in shop.said
    shop.sql("DROP TABLE shop.places")


def test_data_outside_the_volumes_are_dumped_with_a_warning_and_not_loaded(shop, monkeypatch):
    shop.assert_needs_its_data_on_a_mount(monkeypatch)


def test_a_bad_dump_fails(shop):
    assert "is no dump of MySQL" in shop.failure("load", b"PGDMP")
    assert "cut short" in shop.failure("load", shop.backup[: shop.backup.index(b"LOCK TABLES `orders`")])
    assert "Column count" in shop.failure("load", shop.backup.replace(b"(2,'", b"(2,3,'hush"))
    shop.load(shop.backup)


@pytest.mark.soak
def test_a_wrong_password_of_root_makes_no_partial_dump(shop, monkeypatch):
    monkeypatch.setattr(shop, "env", {"MYSQL_ROOT_PASSWORD": "hush", "MYSQL_USER": "app", "MYSQL_PASSWORD": "theirs"})
    assert "set MYSQL_ROOT_PASSWORD" in shop.failure("dump")
