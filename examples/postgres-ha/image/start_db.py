"""Starts a member of PostgreSQL under Patroni. One without data creates the database, or copies the primary's."""

import os
import shutil
import subprocess
from contextlib import suppress
from pathlib import Path
from urllib.request import urlopen

import logins
import yaml
from member import OTHER_SLOTS, SLOT, hex_password, password, wait_to_found_or_join

DATA = Path("/data/postgres")
SETTINGS = Path(os.environ["PATRONICTL_CONFIG_FILE"])  # in memory, because it holds passwords


def main() -> None:
    os.umask(0o077)
    for name in ("app", "superuser", "replication", "etcd", "patroni"):
        password(name)  # ends the member at once if a secret is malformed
    if os.environ.get("SWARM_TEST_RESTORE"):
        serve_test_restore()
    if not (DATA / "global/pg_control").exists():  # the last file that a copy gets
        if wait_to_found_or_join("db", has_primary):
            create(DATA)
        else:
            shutil.rmtree(DATA, ignore_errors=True)  # Patroni does not resume a copy that broke off
    write_settings()
    logins.keep_trying(logins.set_in_etcd)
    subprocess.Popen(["python3", "logins.py"])
    subprocess.Popen(["python3", "watchdog.py"])
    os.execvp("patroni", ["patroni", SETTINGS])


def serve_test_restore() -> None:
    """Become a single, empty server: `backups test` loads the dump into a container without network."""
    folder = Path("/data/test")
    create(folder)
    logins.ARE_SET.touch()
    os.execvp("postgres", ["postgres", "-D", folder])


def write_settings() -> None:
    settings = yaml.safe_load(Path("patroni.yaml").read_text())
    settings["name"] = f"db{SLOT}"
    settings["etcd3"].update(username=logins.OWN_NAME, password=logins.own_password())
    settings["restapi"]["connect_address"] = f"{SLOT}.db:8008"
    settings["restapi"]["authentication"] = {"username": "patroni", "password": hex_password("patroni")}
    settings["postgresql"]["connect_address"] = f"{SLOT}.db:5432"
    settings["postgresql"]["authentication"] = {
        "superuser": {"username": "postgres", "password": password("superuser")},
        "replication": {"username": "replicator", "password": password("replication")},
    }
    SETTINGS.write_text(yaml.safe_dump(settings))


def has_primary() -> bool:
    for slot in OTHER_SLOTS:
        with suppress(OSError), urlopen(f"http://{slot}.db:8008/primary", timeout=2):
            return True
    return False


def create(folder: Path) -> None:
    """Create the database and its logins. The folder appears only when it is complete."""
    draft = Path("/data/draft")
    shutil.rmtree(draft, ignore_errors=True)
    passwords = {name.upper(): password(name) for name in ("app", "superuser", "replication")}
    environment = {**os.environ, "PGDATA": str(draft)}
    subprocess.run(["initdb", "--data-checksums", "--auth=trust", "--no-instructions"], env=environment, check=True)
    environment["PGPORT"] = "15432"  # or the health check would take this server for the real one
    subprocess.run(["pg_ctl", "start"], env=environment, check=True)
    subprocess.run(["psql", "-qv", "ON_ERROR_STOP=1", "-f", "create.sql"], env=environment | passwords, check=True)
    subprocess.run(["pg_ctl", "stop"], env=environment, check=True)
    draft.rename(folder)


if __name__ == "__main__":
    main()
