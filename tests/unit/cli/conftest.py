"""swarm-cli in this process, against a cluster in this process."""

import os
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
from swarm_cli import main, session
from swarm_cli.actions import wait

from tests.unit.served_cluster import ServedCluster, Server


@dataclass(frozen=True)
class Result:
    """What one command line did."""

    code: int
    out: str
    err: str


Run = Callable[..., Result]
Program = Callable[[str, str], None]


@pytest.fixture(autouse=True)
def own_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A machine of the test's own: nothing of this one's nodes, contexts and variables is seen."""
    for name in [name for name in os.environ if name.startswith(("SWARM_", "RAFTSWARM_", "COMPOSE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path / "config"))
    monkeypatch.setenv("RAFTSWARM_STATE_DIR", str(tmp_path / "state"))
    monkeypatch.setenv("RAFTSWARM_RUN_DIR", str(tmp_path / "run"))
    monkeypatch.setattr(wait, "STABLE_S", 0.0)


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[ServedCluster]:
    """A cluster of one node, the manager n1, at <run>/manager.sock."""
    (tmp_path / "run").mkdir()
    served = ServedCluster()
    server = Server(served, f"unix:{tmp_path}/run/manager.sock")
    yield served
    server.stop()


@pytest.fixture
def swarm(capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Run:
    """Run a command line: `swarm("node", "ls")`."""

    def run(*arguments: str) -> Result:
        capsys.readouterr()
        monkeypatch.setattr(session, "_STARTED_S", time.monotonic())  # else little of its time is left to the command
        code = main.run(list(arguments))
        captured = capsys.readouterr()
        return Result(code, captured.out, captured.err)

    return run


@pytest.fixture
def program(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Program:
    """Puts a script in the place of a program."""
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")

    def write(name: str, script: str) -> None:
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)

    return write


@pytest.fixture
def patient_client(monkeypatch):
    """The simulated cluster rolls a release out within the call that writes it, which takes a busy machine seconds."""
    usual = session.Session.client.fget

    def client(run):
        made = usual(run)
        made.connection.first_budget_s = made.connection._budget_s = 60
        return made

    monkeypatch.setattr(session.Session, "client", property(client))
