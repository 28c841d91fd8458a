"""What members of etcd and of PostgreSQL share: their passwords, calls to etcd, and how one without data begins."""

import hashlib
import json
import os
import socket
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

SLOT = int(os.environ["SLOT"])
if SLOT > 3:  # it could become the primary, where the proxies and backups would not find it
    sys.exit("This example works with three members; scale the service back to 3.")
OTHER_SLOTS = [slot for slot in (1, 2, 3) if slot != SLOT]
_EMPTY_PORTS = {"etcd": 7001, "db": 7002}  # open only while a member waits without data


def password(name: str) -> str:
    """Read the secret NAME_password."""
    lines = Path(f"/run/secrets/{name}_password").read_text().splitlines()
    if len(lines) != 1 or not lines[0]:
        sys.exit(f"The secret {name}_password must be one line of text.")
    return lines[0]


def hex_password(name: str) -> str:
    """Return the secret's SHA-256, because etcd takes only short passwords, and Patroni's API only ASCII."""
    return hashlib.sha256(password(name).encode()).hexdigest()


def call(url: str, body: dict[str, Any] | None = None, token: str = "") -> Any:
    """Call the JSON API of etcd."""
    data = None if body is None else json.dumps(body).encode()
    headers = {"Authorization": token} if token else {}
    with urlopen(Request(url, data, headers), timeout=10) as answer:
        return json.load(answer)


def wait_to_found_or_join(service: str, can_join: Callable[[], bool]) -> bool:
    """Wait as a member without data. Return True if it must found the cluster, and False once it can join.

    Only slot 1 founds, and only when both others say that they are empty too. A member that is silent may have data.
    """
    print("This member has no data. It waits for a working cluster, or until all three are empty.", flush=True)
    with socket.create_server(("", _EMPTY_PORTS[service])) as listener:
        listener.setblocking(False)
        while not can_join():
            if SLOT == 1 and all(_is_empty(service, slot) for slot in OTHER_SLOTS):
                return True
            time.sleep(1)
            with suppress(BlockingIOError):
                while True:
                    listener.accept()[0].close()
    return False


def _is_empty(service: str, slot: int) -> bool:
    try:
        socket.create_connection((f"{slot}.{service}", _EMPTY_PORTS[service]), timeout=2).close()
    except OSError:
        return False
    return True
