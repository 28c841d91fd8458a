"""Imports that are put off until a module is used."""

import subprocess
import sys
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest
from swarm_cli.deferred_imports import deferred

from tests.unit.served_cluster import ServedCluster


@pytest.fixture
def runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A file that gets an x each time that the module `slow` is run."""
    file = tmp_path / "runs"
    file.touch()
    (tmp_path / "slow.py").write_text(f"with open({str(file)!r}, 'a') as file: file.write('x')\nANSWER = 42\n")
    monkeypatch.syspath_prepend(tmp_path)
    yield file
    sys.modules.pop("slow", None)


def test_a_module_is_run_once_when_it_is_used(runs: Path) -> None:
    with deferred("slow"):
        slow = import_module("slow")
        assert runs.read_text() == ""
        assert (slow.ANSWER, import_module("slow").ANSWER) == (42, 42)
    assert (slow.ANSWER, import_module("slow").ANSWER, runs.read_text()) == (42, 42, "x")


def test_afterwards_imports_give_the_module_itself_and_stand_ins_still_lead_to_it(runs: Path) -> None:
    with deferred("slow"):
        stand_in = import_module("slow")
    slow = import_module("slow")
    assert runs.read_text() == "x"
    with deferred("slow"):
        assert import_module("slow") is slow
    assert (stand_in.ANSWER, runs.read_text()) == (42, "x")


@pytest.mark.parametrize("command", [("exec", "web", "true"), ("cp", "web:/file", ".")])
def test_commands_into_containers_import_nothing_that_is_slow_and_unused(
    cluster: ServedCluster, command: tuple[str, ...]
) -> None:
    code = (
        "import os, sys\nfrom swarm_cli import main\n"
        "os._exit = lambda _: print(*(name for name, one in sys.modules.items() if '__file__' in vars(one)))\n"
        "main.main()"
    )
    done = subprocess.run([sys.executable, "-c", code, *command], capture_output=True, text=True, check=True)
    imported = set(done.stdout.split())
    assert "swarm_api.containers_pb2_grpc" in imported
    assert "Unexpected" not in done.stderr
    assert not imported & {"asyncio", "grpc.aio", "ssl", "tomllib", "google.protobuf.internal.python_message"}
    assert not imported & {f"swarm_api.client.{part}" for part in ("convergence", "images", "log_merge", "volumes")}
