"""Bad requests to Docker's API, and clients, nodes and leaders that vanish."""

import contextlib
import json
import socket
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from testbed.clients import CLUSTER_SOCKET, DEBIAN_DOCKER, Docker
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.swarm import Swarm
from tests.e2e.docker_api.example import compose_example, wait_for_workers

IMAGE = "busybox:local"
UPGRADE = ("Connection: Upgrade", "Upgrade: tcp")


@contextlib.contextmanager
def posted(host: Host, path: str, *headers: str) -> Iterator[socket.socket]:
    """Send the head of a request to a manager's socket."""
    init = host.init()
    assert init is not None
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(120)
        connection.connect(f"/proc/{init.pid}/root{CLUSTER_SOCKET}")
        lines = (f"POST {path} HTTP/1.1", "Host: docker", "Content-Type: application/json", *headers, "", "")
        connection.sendall("\r\n".join(lines).encode())
        yield connection


def read_until(connection: socket.socket, wanted: bytes) -> None:
    received = b""
    while wanted not in received:
        chunk = connection.recv(4096)
        assert chunk, received
        received += chunk


@contextlib.contextmanager
def powered_off(testbed: Testbed, swarm: Swarm, host: Host) -> Iterator[None]:
    host.power_off()
    try:
        yield
    finally:
        testbed.power_on(host)
        swarm.wait_ready()
        if host in swarm.managers:  # its worker can be ready before its manager serves Docker's API
            swarm.wait(lambda: Docker(host).attempt("ps").returncode == 0, f"Docker's API on {host.name}", 60)


def test_bodies_that_are_cut_short_or_endless_create_nothing(docker: Docker) -> None:
    body = json.dumps({"Image": IMAGE}).encode()
    with posted(docker.host, "/containers/create?name=broken", f"Content-Length: {len(body) + 1}") as connection:
        connection.sendall(body)
    with posted(docker.host, "/containers/create?name=broken", "Transfer-Encoding: chunked") as connection:
        with contextlib.suppress(ConnectionError):
            connection.sendall(b"ffffffff\r\n" + body + b" " * 3 * 2**20)
        read_until(connection, b" 413 ")
    assert "broken" not in docker("ps", "-a")


def test_unknown_versions_and_fields_are_named(docker: Docker) -> None:
    body = json.dumps({"Image": IMAGE, "HostConfig": {"Teleport": True}}).encode()
    with posted(docker.host, "/v1.99/containers/create") as connection:
        read_until(connection, b"1.99 is too new")
    with posted(docker.host, "/containers/create", f"Content-Length: {len(body)}") as connection:
        connection.sendall(body)
        read_until(connection, b"HostConfig.Teleport")


def test_the_policy_holds(docker: Docker) -> None:
    for option in ("--privileged", "--pid=host", "--network=host", "--cap-add=SYS_ADMIN", "--volume=/run/raftswarm:/a"):
        assert "policy" in docker.attempt("create", "--name=refused", option, IMAGE).stderr, option
    assert "refused" not in docker("ps", "-a")


def test_one_of_the_clients_that_create_one_name_gets_it(swarm: Swarm, docker: Docker) -> None:
    with ThreadPoolExecutor(6) as pool:
        attempts = list(pool.map(lambda host: Docker(host).attempt("create", "--name=one", IMAGE), swarm.managers * 2))
    assert sum("already in use" in attempt.stderr for attempt in attempts) == 5
    created = [attempt.stdout.strip() for attempt in attempts if attempt.returncode == 0]
    assert created == [docker("inspect", "--format={{.Id}}", "one")]


@pytest.mark.soak
def test_a_user_reaches_no_container_of_another_namespace(swarm: Swarm, docker: Docker, tmp_path: Path) -> None:
    host, archive = docker.host, tmp_path / "bob.tar"
    other = docker("run", "-d", "--name=bank_db", "-v", "bank_data:/data", IMAGE, "sleep", "600")
    swarm.cli("user", "create", "bob", "--role", "deployer", "--namespace", "shop")
    swarm.cli("cluster", "update", "--docker-port", "2376")
    swarm.cli("context", "create", "bob", "--user", "bob", host=host)
    swarm.cli("context", "export", "bob", archive, "--docker", host=host)
    swarm.cli("context", "rm", "bob", host=host)
    host.run([DEBIAN_DOCKER, "--config", tmp_path, "context", "import", "bob", archive])
    bob = replace(docker, options=("--config", tmp_path, "--context", "bob"))
    swarm.wait(lambda: bob.attempt("version").returncode == 0, "the port", 60)
    assert bob("run", "--name=shop_job", IMAGE, "echo", "mine") == "mine"
    assert bob("ps", "-a", "--format={{.Names}}") == "shop_job"
    for command in (
        *(f"{verb} {other}" for verb in ("inspect", "logs", "top", "export", "stop", "kill", "pause")),
        f"exec {other} true",
        f"cp {other}:/etc/passwd -",
        f"rename {other} shop_db",
        "rename shop_job bank_job",
        f"create --name=shop_a --volumes-from={other} {IMAGE}",
        f"create --name=shop_b --network=container:{other} {IMAGE}",
        f"create --name=shop_c --volume=bank_data:/data {IMAGE}",
    ):
        assert bob.attempt(*command.split()).returncode != 0, command
    assert docker("inspect", "--format={{.State.Status}}", "bank_db") == "running"


@pytest.mark.soak
def test_a_container_outlasts_its_client_and_a_stream_ends_with_its_node(
    testbed: Testbed, swarm: Swarm, docker: Docker
) -> None:
    docker("run", "-di", "--name=echo", "-e", "constraint:node==n4", IMAGE, "cat")
    for is_last in (False, True):
        with posted(docker.host, "/containers/echo/attach?stream=1&stdin=1&stdout=1", *UPGRADE) as connection:
            read_until(connection, b"\r\n\r\n")
            connection.sendall(b"hello\n")
            read_until(connection, b"hello\n")
            if is_last:
                with powered_off(testbed, swarm, swarm.hosts[3]), connection.makefile("rb") as rest:
                    assert b"n4" in rest.read()


@pytest.mark.soak
def test_another_manager_starts_what_the_dead_leader_created(testbed: Testbed, swarm: Swarm, docker: Docker) -> None:
    leader = swarm.leader()
    survivor = Docker(next(host for host in swarm.managers if host is not leader))
    container = Docker(leader)("create", "-e", "constraint:node==n4", IMAGE, "echo", "once")
    with powered_off(testbed, swarm, leader):
        assert survivor("start", "--attach", container) == "once"
    assert docker("logs", container) == "once"


@pytest.mark.soak
@pytest.mark.usefixtures("docker")
def test_compose_goes_on_at_another_manager(testbed: Testbed, swarm: Swarm) -> None:
    leader = swarm.leader()
    survivors = [host for host in swarm.hosts if host is not leader]
    compose_example(leader)("up", "-d")
    compose = compose_example(survivors[0])
    leader.kill("swarm-manager")
    compose("scale", "worker=6")
    wait_for_workers(swarm, swarm.hosts, 6)
    with powered_off(testbed, swarm, leader):
        swarm.wait_ready(3)
        compose("up", "-d")
        wait_for_workers(swarm, survivors, 5)
        compose("down", "-v")
        assert not compose("ps", "-aq")
