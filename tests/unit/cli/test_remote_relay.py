"""The relay to a manager's socket ends quietly, whichever side goes first."""

import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

from swarm_cli.remote import manager


def test_bytes_for_a_relay_that_has_just_ended_are_dropped() -> None:
    relay = subprocess.Popen(["head", "-c", "1"], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    client, caller = socket.socketpair()
    with client, ThreadPoolExecutor(1) as pool:
        answers = pool.submit(manager._from_manager, caller, relay)
        manager._to_manager(Mock(recv=lambda _: answers.result(60) or b"late"), b"x", relay)
        assert client.makefile("rb").read() == b"x"
