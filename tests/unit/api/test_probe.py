"""Looking at addresses without gRPC."""

import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.probe import ProbeOutcome, probe, quickest

from tests.ports import free_port
from tests.unit.api.conftest import Authority, Start

pytestmark = pytest.mark.long


def deadline(seconds: float = 3.0) -> float:
    return time.monotonic() + seconds


@pytest.fixture
def greeter() -> Iterator[str]:
    """A server that talks, but no TLS (as an SSH server does)."""
    listener = socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            try:
                connection, _ = listener.accept()
            except OSError:
                return
            with connection:
                connection.sendall(b"SSH-2.0-OpenSSH_9.2\r\n")
                connection.recv(100)

    thread = threading.Thread(target=accept, daemon=True)
    thread.start()
    yield f"127.0.0.1:{listener.getsockname()[1]}"
    listener.shutdown(socket.SHUT_RDWR)
    listener.close()
    thread.join(2)


def test_the_address_that_accepts_wins_over_those_that_refuse_and_those_that_do_not_exist() -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        addresses = ["no-such-host.invalid:1", f"127.0.0.1:{free_port()}", f"127.0.0.1:{listener.getsockname()[1]}"]
        assert quickest(addresses, deadline()).number == 2


def test_a_silent_address_does_not_hold_up_the_next_one() -> None:
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_server(("127.0.0.1", 0)) as good:
        waiting = []
        for _ in range(4):  # fill the backlog: the kernel drops further connections without a word
            connection = socket.socket()
            connection.setblocking(False)
            connection.connect_ex(full.getsockname())
            waiting.append(connection)
        addresses = [f"127.0.0.1:{full.getsockname()[1]}", f"127.0.0.1:{good.getsockname()[1]}"]
        assert quickest(addresses, deadline()).number == 1
        for connection in waiting:
            connection.close()


def test_no_one_accepts() -> None:
    assert quickest([f"127.0.0.1:{free_port()}"], deadline()) is None


def test_a_manager_answers(authority: Authority, start: Start) -> None:
    manager = start()
    assert probe(Endpoint(manager.address, authority.credentials()), 3).outcome is ProbeOutcome.ANSWERS


def test_on_a_system_without_memory_files(authority: Authority, start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("swarm_api.files._key_file.sys", SimpleNamespace(platform="darwin"))
    assert probe(Endpoint(start().address, authority.credentials()), 3).outcome is ProbeOutcome.ANSWERS


def test_nothing_listens(authority: Authority) -> None:
    found = probe(Endpoint(f"127.0.0.1:{free_port()}", authority.credentials()), 3)
    assert found.outcome is ProbeOutcome.REFUSED
    assert not found.outcome.is_final


def test_something_else_listens(authority: Authority, greeter: str) -> None:
    found = probe(Endpoint(greeter, authority.credentials()), 3)
    assert found.outcome is ProbeOutcome.NO_TLS
    assert found.outcome.is_final


def test_a_manager_of_another_cluster_is_not_ours(authority: Authority, start: Start) -> None:
    manager = start(of=Authority("cluster2"))
    assert probe(Endpoint(manager.address, authority.credentials()), 3).outcome is ProbeOutcome.OTHER_CLUSTER


def test_a_manager_refuses_a_foreign_certificate(authority: Authority, start: Start) -> None:
    manager = start()
    foreign = Authority("cluster2").credentials()
    mixed = Credentials(authority.credentials().ca_pem, foreign.certificate_pem, foreign.key_pem)
    assert probe(Endpoint(manager.address, mixed), 3).outcome is ProbeOutcome.CERTIFICATE_REFUSED


def test_a_damaged_certificate_is_reported(authority: Authority, start: Start) -> None:
    manager = start()
    damaged = Credentials(authority.credentials().ca_pem, b"no PEM", b"no PEM")
    found = probe(Endpoint(manager.address, damaged), 3)
    assert (found.outcome, "cannot be read" in found.detail) == (ProbeOutcome.CERTIFICATE_REFUSED, True)


def test_an_unknown_host(authority: Authority) -> None:
    found = probe(Endpoint("no-such-host.invalid:2377", authority.credentials()), 3)
    assert found.outcome is ProbeOutcome.UNKNOWN_HOST


def test_a_local_socket_that_is_not_there(tmp_path: Path) -> None:
    assert probe(Endpoint(f"unix:{tmp_path}/manager.sock"), 3).outcome is ProbeOutcome.REFUSED
