"""What `backups get` hands out of a dump, loaded by hand next to the live database of a real server."""

import io

import pytest
from swarm_worker.core.sql_dumps.choice import ChoiceError, choose

from tests.integration.databases import test_mysql, test_postgres
from tests.integration.databases.server import PASSWORD

pytestmark = pytest.mark.timeout(600)  # the first run downloads the servers

POSTGRES_TRAPS = r"""
ALTER DATABASE shop SET work_mem = '5MB';
ALTER ROLE reports IN DATABASE shop SET work_mem = '6MB';
COMMENT ON DATABASE shop IS 'it''s
DROP TABLE orders;';
REVOKE CONNECT ON DATABASE shop FROM PUBLIC;
\c shop
INSERT INTO orders VALUES ('\connect shop'), ('\.'), ('it''s'), ('-- Database "shop" dump');
CREATE TABLE "it's $a$ ""large" AS SELECT repeat('x', 1024 * 1024 - 1) || E'\\.' AS text;
CREATE FUNCTION pasted() RETURNS text LANGUAGE sql AS $body$SELECT $$
\connect shop
DROP DATABASE shop;
COPY orders (note) FROM stdin;
$$$body$;
COMMENT ON TABLE orders IS '
ALTER DATABASE shop RESET ALL;
';
SELECT lo_from_bytea(4711, 'a picture');
CREATE SUBSCRIPTION feed CONNECTION 'host=/nowhere' PUBLICATION news WITH (connect = false);
"""
MYSQL_TRAPS = """
USE shop;
ALTER TABLE orders MODIFY picture longblob;
INSERT INTO orders VALUES (3, '\nUSE `shop`;\nDELIMITER ;;\n', repeat('x', 1100000));
CREATE TRIGGER shop.named BEFORE UPDATE ON `shop` . orders FOR EACH ROW SET NEW.note = TRIM(NEW.note);
CREATE EVENT second ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01' DO DELETE FROM shop.orders;
DELIMITER //
CREATE PROCEDURE pasted() SELECT '
USE `shop`;
CREATE DATABASE shop;
'//
DELIMITER ;
ALTER DATABASE shop CHARACTER SET latin1;
"""
SEQUENCE = "USE shop; CREATE SEQUENCE ids; CREATE TABLE numbered (id int DEFAULT nextval(ids));"


def handed_out(dump, database=""):
    choice = choose(io.BufferedReader(io.BytesIO(dump)), database.encode())
    text = b"".join(choice.text(io.BytesIO(dump)))
    assert len(text) == choice.size_bytes
    return text


@pytest.fixture(scope="module")
def postgres():
    with test_postgres.Postgres("dash") as server:
        server.start()
        server.sql(test_postgres.SHOP + "\\c postgres\n" + POSTGRES_TRAPS)
        yield server


@pytest.fixture(
    scope="module",
    params=[
        pytest.param(test_mysql.Mariadb, id="mariadb"),
        pytest.param(test_mysql.Mysql, id="oracle", marks=pytest.mark.soak),
    ],
)
def mysql(request):
    with request.param() as server:
        server.start()
        server.set_up(PASSWORD)
        server.sql(test_mysql.SHOP + MYSQL_TRAPS + (SEQUENCE if request.param is test_mysql.Mariadb else ""))
        yield server


def load_into(postgres, database, text):
    postgres.sql(f"CREATE DATABASE {database}")
    postgres.run("psql", "-qv", "ON_ERROR_STOP=1", database, stdin=text, env=postgres.login)


def test_postgres_fills_the_chosen_database_and_changes_no_other(postgres):
    dump, then = postgres.dump(), postgres.content("pg_dump --no-subscriptions shop")
    postgres.sql("""
        ALTER DATABASE shop RESET ALL; ALTER ROLE reports IN DATABASE shop RESET ALL; ALTER ROLE reports PASSWORD 'new';
        COMMENT ON DATABASE shop IS NULL; GRANT CONNECT ON DATABASE shop TO PUBLIC;
        \\c shop
        INSERT INTO orders VALUES ('today');
    """)
    live = postgres.content()
    load_into(postgres, "yesterday", handed_out(dump))
    assert postgres.content("pg_dump yesterday") == then
    postgres.sql("DROP DATABASE yesterday")
    assert postgres.content() == live


def test_postgres_takes_any_name_when_several_databases_have_tables(postgres):
    names = ["an 'odd' one", "postgres", "Wiki.v2", 'a "b" \\é']
    postgres.sql('CREATE DATABASE "Wiki.v2"; CREATE DATABASE "a ""b"" \\é";')
    for number, name in enumerate(names):
        postgres.run("psql", "-c", f"CREATE TABLE own AS SELECT {number}", env=postgres.login | {"PGDATABASE": name})
    dump = postgres.dump()
    with pytest.raises(ChoiceError, match="--database"):
        handed_out(dump)
    for number, name in enumerate(names):
        load_into(postgres, f"copy{number}", handed_out(dump, name))
        assert postgres.sql(f"\\c copy{number}\nTABLE own") == b"%d\n" % number


def load_by_hand(mysql, database, text):
    mysql.sql(f"CREATE DATABASE {database}")
    mysql.run(mysql.client, "-uroot", database, stdin=text, env={"MYSQL_PWD": mysql.password})


def without_comments(dump):
    return [line for line in dump.splitlines() if not line.startswith(b"--")]


def test_mysql_fills_the_chosen_database_and_changes_no_other(mysql):
    content = "SELECT id, hex(note), crc32(picture) FROM orders; SELECT * FROM numbers; CALL total(); CALL pasted();"
    dump, then = mysql.dump(), mysql.sql(f"USE shop; {content}")
    mysql.sql("""
        USE shop; INSERT INTO orders (id) VALUES (4); DROP TRIGGER named;
        ALTER DATABASE shop CHARACTER SET ascii; ALTER USER app IDENTIFIED BY 'new';
    """)
    live = without_comments(mysql.dump())
    load_by_hand(mysql, "yesterday", handed_out(dump))
    assert mysql.sql(f"USE yesterday; {content}") == then
    programs = mysql.sql("""
        SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = 'yesterday' ORDER BY 1;
        SELECT status FROM information_schema.events WHERE event_schema = 'yesterday';
    """)
    assert programs.split() == [b"named", b"trimmed", b"DISABLED", b"DISABLED"]
    if isinstance(mysql, test_mysql.Mariadb):
        mysql.sql("INSERT INTO yesterday.numbered VALUES ()")
    mysql.sql("DROP DATABASE yesterday")
    assert without_comments(mysql.dump()) == live


def test_mysql_takes_any_name_when_several_databases_have_tables(mysql):
    mysql.sql("CREATE TABLE `-an ``odd`` *one`.own AS SELECT 7 AS number; CREATE DATABASE zoo;")
    dump = mysql.dump()
    with pytest.raises(ChoiceError, match="--database"):
        handed_out(dump)
    load_by_hand(mysql, "copy", handed_out(dump, "-an `odd` *one"))
    assert mysql.sql("USE copy; SHOW TABLES; SELECT * FROM own") == b"own\n7\n"
