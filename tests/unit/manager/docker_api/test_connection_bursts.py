"""Many clients that connect to the socket of Docker's API at once."""

import socket
import tempfile
from contextlib import ExitStack
from pathlib import Path

from swarm_manager.http.docker.endpoint import _listen

CLIENTS = 200


def test_clients_queue_while_the_manager_accepts_none():
    with tempfile.TemporaryDirectory() as folder, ExitStack() as sockets:
        path = Path(folder, "docker.sock")
        _listen(sockets.enter_context(socket.socket(socket.AF_UNIX)), path)
        for _ in range(CLIENTS):
            client = sockets.enter_context(socket.socket(socket.AF_UNIX))
            client.setblocking(False)
            assert client.connect_ex(str(path)) == 0
