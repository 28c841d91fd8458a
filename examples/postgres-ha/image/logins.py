"""Makes the passwords in etcd and PostgreSQL follow their secrets. Each member sets them when it starts.

All secrets may change in one deploy, and then none of them opens a server. So each member also has a login of its own
in both, with a random password in its volume. It creates that login while the secrets still work.
"""

import os
import secrets
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http import HTTPStatus
from itertools import count
from pathlib import Path
from urllib.error import HTTPError

import psycopg2
from member import OTHER_SLOTS, SLOT, call, hex_password, password
from psycopg2.extensions import connection, encrypt_password

OWN_NAME = f"postgres_ha_{SLOT}"
ARE_SET = Path("/dev/shm/passwords-are-set")  # ready.sql waits for it
_OWN_PASSWORD = Path("/data/own_password")
_SECRETS = {"app": "app", "postgres": "superuser", "replicator": "replication"}


class NotYetError(Exception):
    """No server lets this member set the passwords at the moment."""


def main() -> None:
    """Run next to Patroni, because this member may have to become the primary first."""
    keep_trying(set_in_postgres)
    ARE_SET.touch()
    while True:  # an etcd that has lost all its data no longer knows this member
        time.sleep(60)
        with suppress(NotYetError, OSError):
            _admit_to_etcd(_etcd_url())


def keep_trying(step: Callable[[], None]) -> None:
    for attempt in count(1):
        try:
            step()
        except (NotYetError, OSError, psycopg2.Error) as error:
            if attempt % 30 == 0:  # a short wait is usual
                print(f"The passwords are not set yet: {error}", flush=True)
            time.sleep(1)
        else:
            return


def own_password() -> str:
    if not _OWN_PASSWORD.exists():
        draft = _OWN_PASSWORD.with_suffix(".draft")
        draft.write_text(secrets.token_hex(32))
        with draft.open() as file:
            os.fsync(file)
        draft.rename(_OWN_PASSWORD)
    return _OWN_PASSWORD.read_text()


def set_in_etcd() -> None:
    url = _etcd_url()
    token = _admit_to_etcd(url)
    if not _etcd_token(url, "root", hex_password("etcd")):
        call(f"{url}/user/changepw", {"name": "root", "password": hex_password("etcd")}, token)


def _etcd_url() -> str:
    for slot in (SLOT, *OTHER_SLOTS):
        with suppress(OSError):
            if call(f"http://{slot}.etcd:2379/health")["health"] == "true":
                return f"http://{slot}.etcd:2379/v3/auth"
    raise NotYetError("etcd does not answer.")


def _admit_to_etcd(url: str) -> str:
    """Return a token of this member's own login, which is created if it is missing."""
    if token := _etcd_token(url, OWN_NAME, own_password()):
        return token
    token = _etcd_token(url, "root", hex_password("etcd"))
    if not token:
        raise NotYetError("etcd refuses ETCD_PASSWORD. Deploy the earlier one, and change it once all members run.")
    if OWN_NAME not in call(f"{url}/user/list", {}, token)["users"]:
        call(f"{url}/user/add", {"name": OWN_NAME, "password": secrets.token_hex(32)}, token)
    call(f"{url}/user/grant", {"user": OWN_NAME, "role": "root"}, token)
    call(f"{url}/user/changepw", {"name": OWN_NAME, "password": own_password()}, token)  # last: it shows completion
    return token


def _etcd_token(url: str, name: str, secret: str) -> str | None:
    try:
        return str(call(f"{url}/authenticate", {"name": name, "password": secret})["token"])
    except HTTPError as error:
        if error.code != HTTPStatus.BAD_REQUEST:
            raise
        return None


def set_in_postgres() -> None:
    passwords = {role: password(secret) for role, secret in _SECRETS.items()}
    passwords[OWN_NAME] = own_password()
    with closing(_connect_to_primary()) as primary, primary, primary.cursor() as cursor:
        # No standby may be able to confirm this before it has the effect. The other members repeat it.
        cursor.execute("SET synchronous_commit = local; SET TRANSACTION READ WRITE")
        cursor.execute("SELECT rolname FROM pg_roles")
        existing = {name for (name,) in cursor}
        if OWN_NAME not in existing:
            cursor.execute(f"CREATE ROLE {OWN_NAME} LOGIN SUPERUSER")
        for role in sorted(passwords.keys() & {*existing, OWN_NAME}):
            hashed = encrypt_password(passwords[role], role, primary, "scram-sha-256")  # statements may be logged
            cursor.execute(f"ALTER ROLE {role} PASSWORD %s", [hashed])


def _connect_to_primary() -> connection:
    """Ask each member by itself: libpq gives up at the first one that refuses, and a standby may have old passwords."""
    ways = [("/run/postgresql", "postgres", "")]
    for slot in OTHER_SLOTS:
        ways += [(f"{slot}.db", OWN_NAME, own_password()), (f"{slot}.db", "postgres", password("superuser"))]
    for host, user, secret in ways:
        with suppress(psycopg2.OperationalError):
            options = "dbname=postgres target_session_attrs=primary connect_timeout=2 tcp_user_timeout=10000"
            return psycopg2.connect(options, host=host, user=user, password=secret, keepalives_idle=5)
    raise NotYetError("no primary answers, or it refuses SUPERUSER_PASSWORD. If that is new, deploy the earlier one.")


if __name__ == "__main__":
    main()
