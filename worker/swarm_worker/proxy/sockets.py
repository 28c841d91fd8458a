"""Commands to HAProxy's control sockets."""

import socket
from pathlib import Path

ADMIN_SOCKET = "admin.sock"  # of the process that accepts connections now
MASTER_SOCKET = "master.sock"  # of the master, which also passes commands to the processes from before a reload
_TIMEOUT_S = 5.0


class ProxyError(Exception):
    """The proxy does not work as it should. The message is a sentence for people."""


def ask(path: Path, command: str) -> str:
    """Send one command and return its answer. This blocks, and raises ProxyError."""
    try:
        with socket.socket(socket.AF_UNIX) as connection, connection.makefile("rb") as answer:
            connection.settimeout(_TIMEOUT_S)
            connection.connect(str(path))
            connection.sendall(f"{command}\n".encode())
            connection.shutdown(socket.SHUT_WR)  # the master would wait for more
            return answer.read().decode(errors="replace")
    except OSError as error:
        raise ProxyError(f"HAProxy does not answer on {path}: {error.strerror or error}.") from error
