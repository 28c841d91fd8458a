"""Prints the roles and all databases as SQL, with their rights and settings.

It is what pg_dumpall prints, but in parts, so that load.py can fill each database under another name. A part begins
with a comment that holds the dump's random token, which no row can imitate, and a JSON object.
"""

import json
import secrets
import subprocess
import sys
from contextlib import closing
from typing import Any

import psycopg2
from psycopg2.extensions import make_dsn

START = b"-- postgres-ha "
SCRATCH = "postgres_ha_restore_"  # the names of the databases that a restore works in begin so
_PG_DUMP = ["pg_dump", "--no-tablespaces"]  # a folder of one machine is no place for replicated data

# A dump empties search_path, but a function in a constraint or a generated column may need it.
_SEARCH_PATH = """
SELECT concat_ws(',', 'pg_catalog', nullif(nullif(current_setting('search_path'), ''), '""'),
                 string_agg(quote_ident(nspname), ',' ORDER BY nspname <> 'public', oid))
  FROM pg_namespace WHERE nspname !~ '^(pg_|information_schema$)'
"""


def main() -> None:
    token = secrets.token_hex(16)

    def begin(part: str, **facts: str) -> None:
        print(f"{START.decode()}{token} {json.dumps({'part': part, **facts})}", flush=True)

    databases = query(
        "SELECT datname, datallowconn FROM pg_database"
        " WHERE datname <> 'template0' AND datconnlimit <> -2 AND NOT starts_with(datname, %s) ORDER BY 1",
        SCRATCH,
    )  # -2 marks one whose removal broke off
    begin("roles")
    subprocess.run(["pg_dumpall", "--roles-only", "--encoding=UTF8"], check=True)
    for name in (name for name, is_open in databases if is_open):
        begin("definition", database=name)
        print(definition_of(name))
        ((search_path,),) = query(_SEARCH_PATH, database=name)
        begin("contents", search_path=search_path)
        subprocess.run([*_PG_DUMP, make_dsn(dbname=name)], check=True)
    begin("end")
    missing = [f"the database {name!a}, which allows no connections" for name, is_open in databases if not is_open]
    if query("SELECT FROM pg_file_settings WHERE sourcefile ~ '/postgresql.auto.conf$'"):
        missing.append("what ALTER SYSTEM has set, which belongs into patroni.yaml")
    if missing:
        print(f"raftswarm-warning: The dump lacks {'; and '.join(missing)}.", file=sys.stderr)


def definition_of(database: str) -> str:
    """Return the SQL that creates a database with its owner, rights and settings, but empty."""
    no_schema = ["--schema=pg_catalog", "--exclude-schema=pg_catalog"]
    unconverted = "--encoding=SQL_ASCII"  # the names of databases and roles are UTF-8, whatever this one's rows are
    command = [*_PG_DUMP, "--create", unconverted, *no_schema, make_dsn(dbname=database)]
    return subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout.decode(errors="replace")


def query(statement: str, *values: object, database: str = "postgres") -> list[tuple[Any, ...]]:
    with closing(psycopg2.connect(dbname=database, client_encoding="UTF8")) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values or None)
        return cursor.fetchall() if cursor.description is not None else []


if __name__ == "__main__":
    try:
        main()
    except subprocess.CalledProcessError:
        sys.exit(1)  # the program has said why
    except psycopg2.Error as error:
        sys.exit(str(error).strip())
