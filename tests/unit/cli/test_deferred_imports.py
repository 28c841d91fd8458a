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
    source = f"with open({str(file)!r}, 'a') as file: file.write('x')\nANSWER = 42\ndef answer(): return ANSWER\n"
    (tmp_path / "slow.py").write_text(source)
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


@pytest.mark.parametrize(
    "use",
    [
        "from slow import *; assert ANSWER == 42",
        "import slow; assert 'ANSWER' in dir(slow)",
        "import slow; assert vars(slow)['ANSWER'] == 42",
        "import slow; assert slow.__loader__",
        "import slow; slow.ANSWER = 7; assert slow.answer() == 7",
        "import slow; del slow.ANSWER; assert not hasattr(slow, 'ANSWER')",
        "import importlib.util; assert importlib.util.find_spec('slow')",
    ],
)
@pytest.mark.usefixtures("runs")
def test_a_library_can_do_with_a_stand_in_what_it_does_with_a_module(use: str) -> None:
    with deferred("slow"):
        exec(use, {})


@pytest.mark.long
@pytest.mark.parametrize("command", [("exec", "web", "true"), ("cp", "web:/file", ".")])
def test_commands_into_containers_import_nothing_that_is_slow_and_unused(
    cluster: ServedCluster, command: tuple[str, ...]
) -> None:
    code = (
        "import os, sys\nfrom swarm_cli import main\n"
        "os._exit = lambda _: print(*(name for name, one in sys.modules.items() if type(one) is type(os)))\n"
        "main.main()"
    )
    done = subprocess.run([sys.executable, "-c", code, *command], capture_output=True, text=True, check=True)
    imported = set(done.stdout.split())
    assert "swarm_api.containers_pb2_grpc" in imported
    assert "Unexpected" not in done.stderr
    assert not imported & {"asyncio", "grpc.aio", "ssl", "tomllib", "google.protobuf.internal.python_message"}
    assert not imported & {f"swarm_api.client.{part}" for part in ("convergence", "images", "log_merge", "volumes")}


@pytest.mark.long
def test_loading_a_command_does_not_import_asyncio() -> None:
    """It takes a quarter of the time of `node ls`."""
    code = (
        "import sys\nfrom swarm_cli.main import ENTRIES, cli\n"
        "for name in ENTRIES: cli.get_command(None, name)\n"
        "print(*sys.modules)"
    )
    imported = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout.split()
    assert "grpc" in imported
    assert not [name for name in imported if name.startswith(("asyncio", "grpc.aio"))]
