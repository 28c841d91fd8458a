"""The docker CLI, pointed at a manager."""

from dataclasses import replace
from pathlib import Path
from uuid import uuid4

import pytest

from testbed import clients
from testbed.clients import Docker
from testbed.swarm import Swarm

IMAGE = "busybox:local"
STACK = """
version: "3.8"
services:
  web:
    image: busybox:local
    init: true
    command: sh -c "cat /run/secrets/word /greeting; exec sleep 600"
    secrets: [word]
    configs: [greeting]
    deploy: {update_config: {monitor: 1s, parallelism: 0}}
secrets:
  word: {file: word}
configs:
  greeting: {file: greeting}
"""


@pytest.fixture(params=["debian", pytest.param("newest", marks=pytest.mark.soak)])
def cli(docker: Docker, request: pytest.FixtureRequest) -> Docker:
    return docker if request.param == "debian" else replace(docker, program=clients.newest_docker())


def test_the_life_of_a_container_on_another_node(swarm: Swarm, cli: Docker, tmp_path: Path) -> None:
    script = "cat /note; exec sleep 600"
    container = cli("create", "--name=first", "--init", "-e", "constraint:node==n4", IMAGE, "sh", "-c", script)
    (tmp_path / "note").write_text("copied\n")
    cli("cp", tmp_path / "note", "first:/note")
    cli("start", "first")
    assert any(script in found["Command"] for found in swarm.hosts[3].engine.containers())
    swarm.wait(lambda: cli("logs", "first") == "copied", "the first line", 60)
    cli("exec", "-i", "first", "tee", "/note", stdin="written\n")
    assert cli.attempt("exec", "first", "sh", "-c", "exit 3").returncode == 3
    assert "sleep 600" in cli("top", "first")
    assert cli("stats", "--no-stream", "--format={{.Name}} {{.PIDs}}", "first") == "first 2"

    cli("rename", "first", "second")
    cli("restart", "second")
    swarm.wait(lambda: cli("logs", "second") == "copied\nwritten", "the lines of both runs", 60)
    cli("kill", "second")
    assert cli("wait", "second") == "137"
    assert cli("inspect", "--format={{.Id}} {{.State.Status}}", "second") == f"{container} exited"
    cli("cp", "second:/note", tmp_path / "back")
    assert (tmp_path / "back").read_text() == "written\n"
    cli("rm", "second")
    assert container not in cli("ps", "-aq", "--no-trunc")


def test_run_gives_both_outputs_and_the_exit_code(cli: Docker) -> None:
    done = cli.attempt("run", "--rm", IMAGE, "sh", "-c", "echo out; echo error >&2; exit 7")
    assert (done.stdout, done.stderr, done.returncode) == ("out\n", "error\n", 7)
    assert cli.attempt("run", "--rm", IMAGE, "no-such-program").returncode == 127


@pytest.mark.soak
def test_affinities_and_volumes_bring_containers_together(swarm: Swarm, docker: Docker) -> None:
    for options in (["--name=anchor", "-v", "shared:/data"], ["-e", "affinity:container==anchor"], ["-v", "shared:/a"]):
        docker("run", "-d", "--label=together", *options, IMAGE, "sleep", "600")
    assert sorted(len(host.engine.containers(label="together")) for host in swarm.hosts) == [0, 0, 0, 3]


def test_a_stack_is_deployed_entered_scaled_and_removed(swarm: Swarm, cli: Docker, tmp_path: Path) -> None:
    stack = f"cave-{uuid4().hex[:6]}"
    service = f"{stack}_web"
    for name, text in {"stack.yml": STACK, "word": "open ", "greeting": "sesame\n"}.items():
        (tmp_path / name).write_text(text)
    assert cli("node", "ls", "--format={{.Hostname}}").split() == ["n1", "n2", "n3", "n4"]
    cli("stack", "deploy", "--resolve-image=never", "-c", tmp_path / "stack.yml", stack)
    cli("service", "scale", f"{service}=2")
    assert cli("stack", "ps", "--format={{.CurrentState}}", stack).count("Running") == 2
    swarm.wait(lambda: cli("service", "logs", service).count("open sesame") == 2, "the logs of both tasks", 60)
    tasks = cli("ps", "-q", f"--filter=label=com.docker.swarm.service.name={service}").split()
    assert [cli("exec", task, "cat", "/greeting") for task in tasks] == ["sesame"] * 2
    cli("stack", "rm", stack)
    assert stack not in cli("stack", "ls") + cli("secret", "ls") + cli("config", "ls")
