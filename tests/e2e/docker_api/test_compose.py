"""docker compose, pointed at a manager."""

from pathlib import Path

import pytest

from testbed import clients
from testbed.clients import Docker
from testbed.cluster import Testbed
from testbed.compose_example import ComposeExample
from testbed.swarm import Swarm
from tests.e2e.docker_api.example import containers_by_node, wait_for_workers
from tests.e2e.docker_api.test_faults import powered_off

pytestmark = [pytest.mark.soak, pytest.mark.usefixtures("docker")]
AWAY = """
x-plain: &plain
  image: busybox:local
  init: true
  command: sh -c 'echo hello; sleep 3000'
  environment: ["constraint:node==~%s"]
services:
  web: *plain
  db: {<<: *plain, restart: always, volumes: ["data:/data"]}
volumes:
  data:
networks:
  default: {ipam: {config: [{subnet: 10.77.0.0/24}]}}
"""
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


@pytest.mark.parametrize("major", [1, 2, 5])
def test_the_example_is_built_runs_on_four_machines_and_outlasts_one(
    testbed: Testbed, swarm: Swarm, docker: Docker, tmp_path: Path, major: int
) -> None:
    example = ComposeExample(testbed, swarm, docker.host, tmp_path, major)
    compose = example.compose
    example.up()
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
    example.scale()
    wait_for_workers(swarm, swarm.hosts, 6)

    example.outlast_power_loss()
    assert "rnn_rnn" not in docker("network", "ls")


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


@pytest.mark.parametrize("major", [2, 5])
def test_commands_do_what_they_can_while_a_node_is_down(testbed, swarm, docker, tmp_path, major):
    lost, file, output = swarm.hosts[-1], tmp_path / "compose.yaml", tmp_path / "output"
    file.write_text(AWAY % lost.name)
    compose = Docker(docker.host, clients.compose(major), ("-f", file, "-p", "away"))
    compose("up", "-d")
    compose("exec", "-T", "db", "touch", "/data/old")
    with powered_off(testbed, swarm, lost):
        logs = compose.attempt("logs")  # the node is not yet known to be down
        assert (logs.returncode, (logs.stdout + logs.stderr).count("cannot be read")) == (0, 2)
        compose("stop")
        docker.host.spawn(compose.argv("up", "web"), output)
        swarm.wait(lambda: output.exists() and "hello" in output.read_text(), "the output on another node", 90)
        assert "starts as soon as it can" in compose.attempt("up", "-d").stderr
        assert compose("ps", "--services", "--status=running") == "web"
        compose("kill")
        compose("down")
        assert "starts as soon as it can" in compose.attempt("up", "-d").stderr
        assert compose("ps", "--services", "--status=running") == "web"
        compose("down", "-v")
        assert "away" not in docker("volume", "ls") + docker("network", "ls") + docker("ps", "-a")
        compose("up", "-d")
        compose("exec", "-T", "db", "touch", "/data/new")
    swarm.wait(lambda: "away_data" not in lost.run(["docker", "volume", "ls"]).stdout, "the old data's deletion", 90)
    assert not lost.engine.containers(label="com.docker.compose.project=away")
    assert compose("exec", "-T", "db", "ls", "/data") == "new"
    compose("down", "-v")
