"""Restores a dump of dump.py from standard input. With two arguments, it loads one database under a new name.

Each database is filled under a scratch name, while clients keep the present ones. One transaction then exchanges all
of them, and sets the roles, rights and settings. So a restore that fails or is cut short changes nothing.
"""

import json
import os
import re
import secrets
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain, groupby
from pathlib import Path

import psycopg2
from dump import SCRATCH, START, definition_of, query

OWN = f"{SCRATCH}{secrets.token_hex(4)}_"  # two loads at once may fail, but never take each other's databases
DESK = f"{OWN}desk"  # a session cannot rename the database that it is connected to
ARCHIVE = b"PGDMP"  # earlier versions of this example stored only `app`, as an archive of pg_dump
_PSQL = ["psql", "--no-psqlrc", "--quiet", "--output=/dev/null", "--set=ON_ERROR_STOP=1", "--set=VERBOSITY=terse"]
_NAME = r'(?:\w+|(?:"[^"]*")+)'
_CREATE_DATABASE = re.compile(rf"^CREATE DATABASE {_NAME} (WITH TEMPLATE = .*);$", re.MULTILINE)
_CREATE_ROLE = re.compile(rf"^CREATE ROLE ({_NAME});$", re.MULTILINE)
_GRANTEE = re.compile(rf"(?:ALTER|GRANT|CREATE POLICY) .* TO ({_NAME}(?:, {_NAME})*)(?:;| WITH | USING )".encode())
_EMPTY_SEARCH_PATH = b"SELECT pg_catalog.set_config('search_path', '', false);\n"
_APP = "CREATE DATABASE app WITH TEMPLATE = template0;\nALTER DATABASE app OWNER TO app;\n"


class Restore:
    """What has been prepared on the server, and what is left to do in the last transaction."""

    def __init__(self) -> None:
        self.scratch_names: dict[str, str] = {}  # by the names in the dump
        self.statements: list[str] = []
        self.created_roles: list[str] = []

    def add_roles(self, quoted_names: Iterable[str]) -> None:
        """Create those that are missing, because objects need their owners. They cannot log in yet."""
        for name in quoted_names:
            if name != "PUBLIC" and query("SELECT WHERE to_regrole(%s) IS NULL", name):
                query(f"CREATE ROLE {name}")
                self.created_roles.append(name)

    def add_database(self, name: str, definition: str, contents: Iterable[bytes]) -> None:
        scratch = self.scratch_names[name] = f"{OWN}new_{len(self.scratch_names)}"
        query(f"CREATE DATABASE {scratch} {_CREATE_DATABASE.findall(definition)[0]}")
        query(f"REVOKE CONNECT ON DATABASE {scratch} FROM PUBLIC")
        with subprocess.Popen([*_PSQL, scratch], stdin=subprocess.PIPE) as psql:
            assert psql.stdin
            psql.stdin.writelines(contents)
        if psql.returncode:
            sys.exit(f"The database {name} could not be loaded, so nothing was restored.")
        query("ANALYZE", database=scratch)
        self.statements.append(f"GRANT CONNECT ON DATABASE {quoted(name)} TO PUBLIC;")  # as a new database has it
        self.statements.append(without_connects(_CREATE_DATABASE.sub("", definition, count=1)))

    def exchange(self, replaced: list[str]) -> None:
        """Put the new databases in the place of these. Connections wait for the renaming, and open ones are ended."""
        renames = [(name, f"{OWN}old_{number}") for number, name in enumerate(replaced)]
        renames += [(scratch, name) for name, scratch in self.scratch_names.items()]
        script = [f"ALTER DATABASE {quoted(old)} RENAME TO {quoted(new)};" for old, new in renames]
        ids = [oid for (oid,) in query("SELECT oid FROM pg_database WHERE datname = ANY(%s)", replaced)]
        with os.fdopen(os.memfd_create("script"), "w+") as file:  # in memory, because it holds hashes of passwords
            file.write("\n".join([*script, *self.statements]))
            file.seek(0)
            psql = subprocess.Popen([*_PSQL, "--single-transaction", "--file=-", DESK], stdin=file)
        while psql.poll() is None:
            query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datid = ANY(%s)", ids, database=DESK)
            with suppress(subprocess.TimeoutExpired):
                psql.wait(0.1)
        if psql.returncode:
            sys.exit("The loaded databases could not take the place of the present ones.")
        self.created_roles.clear()

    def clean_up(self) -> None:
        drop_scratch_databases()
        for name in self.created_roles:
            query(f"DROP ROLE {name}")


def main(names: list[str]) -> None:
    start = b"".join(os.read(0, 1) for _ in ARCHIVE)  # unbuffered, because pg_restore may have to read the rest
    if start != ARCHIVE:
        start += sys.stdin.buffer.readline(200)
    is_in_parts = start.startswith(START) and start.endswith(b"\n")
    if start != ARCHIVE and not is_in_parts:
        sys.exit("This is no dump of this example; load it with the 'load' of its time, or with psql.")
    if names and names[1] in database_names():
        sys.exit(f"The database {names[1]} exists already; choose another name, or drop it.")
    restore = Restore()
    drop_scratch_databases()
    try:
        query(f"CREATE DATABASE {DESK} TEMPLATE template0")
        if names:
            copy_one(restore, start, *names)
        elif start == ARCHIVE:
            add_archive(restore)
            restore.exchange([name for name in database_names() if name == "app"])
        else:
            restore_all(restore, start)
    finally:
        restore.clean_up()


def restore_all(restore: Restore, start: bytes) -> None:
    roles = add_parts(restore, start)
    restore.statements.insert(0, Path("roles.sql").read_text().replace("-- DUMP", _CREATE_ROLE.sub("", roles)))
    closed = {name for (name,) in query("SELECT datname FROM pg_database WHERE NOT datallowconn")}
    spared = closed - restore.scratch_names.keys()  # no dump can have them
    restore.exchange([name for name in database_names() if name not in spared])
    drop_scratch_databases()
    newer = "SELECT quote_ident(rolname) FROM pg_roles WHERE oid >= 16384 AND rolname !~ '^postgres_ha_'"
    for name in {name for (name,) in query(newer)} - set(_CREATE_ROLE.findall(roles)):
        with suppress(psycopg2.errors.DependentObjectsStillExist):  # in a database that was spared
            query(f"DROP OWNED BY {name}; DROP ROLE {name}")


def copy_one(restore: Restore, start: bytes, name: str, new_name: str) -> None:
    """Load a database next to the present one, for the same owner."""
    if start != ARCHIVE:
        add_parts(restore, start, only=name)
    elif name == "app":
        add_archive(restore)
    if name not in restore.scratch_names:
        sys.exit(f"The dump has no database {name}.")
    owners = query("SELECT datdba::regrole FROM pg_database WHERE datname = %s", name) or [("postgres",)]
    restore.scratch_names = {new_name: restore.scratch_names[name]}
    restore.statements = [f"ALTER DATABASE {quoted(new_name)} OWNER TO {owners[0][0]};"]
    restore.exchange([])


def add_parts(restore: Restore, start: bytes, only: str | None = None) -> str:
    """Load the databases of a dump, or only one. Return the SQL of its roles."""
    roles = name = definition = ""
    for facts, lines in parts(start):
        if facts["part"] == "roles":
            roles = b"".join(lines).decode()
            restore.add_roles(_CREATE_ROLE.findall(roles))
        elif facts["part"] == "definition":
            name, definition = facts["database"], b"".join(lines).decode()
        elif facts["part"] == "end":
            return roles
        elif only in (None, name):
            restore.add_database(name, definition, with_search_path(lines, facts["search_path"]))
    sys.exit("The dump is cut short, so nothing was restored; choose another backup.")


def parts(start: bytes) -> Iterator[tuple[dict[str, str], Iterator[bytes]]]:
    """Yield what each part's first line says, and all its lines."""
    mark = start.partition(b"{")[0]
    heading = start

    def heading_of(line: bytes) -> bytes:
        nonlocal heading
        if line.startswith(mark) and line.endswith(b"\n"):
            heading = line
        return heading

    for line, lines in groupby(chain([start], sys.stdin.buffer), heading_of):
        yield json.loads(line.removeprefix(mark)), lines


def with_search_path(lines: Iterator[bytes], search_path: str) -> Iterator[bytes]:
    for line in lines:
        if line == _EMPTY_SEARCH_PATH:
            yield f"SET search_path = {search_path};\n".encode()
            break
        yield line
    yield from lines


def add_archive(restore: Restore) -> None:
    """Load an archive, which has neither roles nor settings. `app` keeps its present ones."""
    definition = definition_of("app") if "app" in database_names() else _APP
    command = ["sh", "-c", f"{{ printf {ARCHIVE.decode()}; cat; }} | pg_restore --no-tablespaces --file=-"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as pg_restore:
        assert pg_restore.stdout
        restore.add_database("app", definition, with_roles(restore, pg_restore.stdout))
    if pg_restore.returncode:
        sys.exit("The dump is damaged, so nothing was restored; choose another backup.")


def with_roles(restore: Restore, lines: Iterable[bytes]) -> Iterator[bytes]:
    """Pass each line on once the roles that it names exist."""
    is_row = False
    seen = set()
    for line in lines:
        if is_row:
            is_row = line != b"\\.\n"
        elif line.startswith(b"COPY ") and line.endswith(b" FROM stdin;\n"):
            is_row = True
        elif (found := _GRANTEE.match(line)) and found[1] not in seen:
            seen.add(found[1])
            restore.add_roles(re.findall(_NAME, found[1].decode()))
        yield line


def drop_scratch_databases() -> None:
    for (name,) in query("SELECT datname FROM pg_database WHERE starts_with(datname, %s)", SCRATCH):
        subscribed = "SELECT subname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE datname = %s"
        for (subscription,) in query(subscribed, name):  # without its slot, one is dropped without its publisher
            for step in ("ALTER {} DISABLE", "ALTER {} SET (slot_name = NONE)", "DROP {}"):
                query(step.format(f"SUBSCRIPTION {quoted(subscription)}"), database=name)
        if query("SELECT FROM pg_database WHERE datname = %s AND datistemplate", name):
            query(f"ALTER DATABASE {quoted(name)} IS_TEMPLATE false")
        query(f"DROP DATABASE {quoted(name)} (FORCE)")


def database_names() -> list[str]:
    others = "SELECT datname FROM pg_database WHERE datname <> 'template0' AND NOT starts_with(datname, %s)"
    return [name for (name,) in query(others, SCRATCH)]


def without_connects(script: str) -> str:
    return re.sub(r"(?m)^\\(connect|encoding) .*", "", script)


def quoted(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except (subprocess.CalledProcessError, BrokenPipeError):
        sys.exit("The dump could not be loaded, so nothing was restored.")  # the program has said why
    except psycopg2.Error as error:
        sys.exit(str(error).strip())
