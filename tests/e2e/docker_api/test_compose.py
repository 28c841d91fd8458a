"""docker compose, pointed at a manager."""

from pathlib import Path

import pytest

from testbed import clients
from testbed.clients import Docker
from testbed.swarm import Swarm
from tests.e2e.docker_api.example import compose_example, containers_by_node, wait_for_workers

pytestmark = pytest.mark.usefixtures("docker")
NOTES = """
services:
  notes:
    build: .
    init: true
    command: httpd -f -h /data
    environment: [EDITION=%d]
    ports: ["8090:80"]
    volumes: ["data:/data", /scratch]
    healthcheck: {test: "nc 127.0.0.1 80 </dev/null", interval: 1s, retries: 60}
  reader:
    image: busybox:local
    command: wget -qO- http://notes/note
    depends_on: {notes: {condition: service_healthy}}
volumes:
  data:
"""


@pytest.mark.parametrize("major", [pytest.param(1, marks=pytest.mark.soak), 2, pytest.param(5, marks=pytest.mark.soak)])
def test_the_example_runs_on_four_machines(swarm: Swarm, docker: Docker, major: int) -> None:
    compose = compose_example(docker.host, major)
    compose("up", "-d")
    first = set(compose("ps", "-q").split())
    assert len(first) == 8
    assert sum(map(bool, containers_by_node(swarm))) > 1
    assert "8080->80/tcp" in compose("ps", "front")
    wait_for_workers(swarm, swarm.hosts, 5)

    assert "Ready to accept connections" in compose("logs", "redis")
    assert compose("exec", "-T", "redis", "redis-cli", stdin="set colour green\n") == "OK"
    assert compose("run", "--rm", "-T", "redis", "redis-cli", "-h", "redis", "get", "colour") == "green"

    compose("up", "-d")
    assert set(compose("ps", "-q").split()) == first
    compose("scale", "worker=6")
    wait_for_workers(swarm, swarm.hosts, 6)

    compose("down", "-v")
    swarm.wait(lambda: not any(containers_by_node(swarm)), "the end of all containers", 60)
    assert "rnn_rnn" not in docker("network", "ls")


@pytest.mark.soak
@pytest.mark.parametrize("major", [1, 2, 5])
def test_a_built_project_keeps_its_data_until_down_with_volumes(docker: Docker, tmp_path: Path, major: int) -> None:
    file = tmp_path / "docker-compose.yml"
    file.write_text(NOTES % 1)
    (tmp_path / "Dockerfile").write_text("FROM busybox:local\nRUN mkdir /data && echo built > /data/note\n")
    project = f"notes{major}"
    compose = Docker(docker.host, clients.compose(major), ("-f", file, "-p", project))
    shell = ("exec", "-T", "notes", "sh", "-c")
    compose("up", "-d", "notes")
    assert compose("run", "--rm", "-T", "reader") == "built"
    compose(*shell, "echo named > /data/note; echo anonymous > /scratch/note; echo layer > /note")
    compose("stop")
    compose("start", "notes")
    assert compose(*shell, "cat /note") == "layer"

    file.write_text(NOTES % 2)
    compose("up", "-d", "notes")
    assert compose(*shell, "echo $EDITION $(cat /data/note /scratch/note)") == "2 named anonymous"

    compose("down")
    assert "| named" in compose("up", "--no-color", "--exit-code-from", "reader")
    compose("down", "-v", "--rmi", "local")
    assert project not in docker("volume", "ls") + docker("network", "ls") + docker("images")
