"""A command whose user is gone ends, and no other process notices more than after its natural end on a plain engine.

There, process 1 gets no orphan, and no line of a script runs before the line above it has finished.
"""

import asyncio
import json
import os
import re
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest
from swarm_worker import procfs
from swarm_worker.core.backup_commands import with_end_mark
from swarm_worker.rpc import held_processes
from swarm_worker.rpc.hang_up import hang_up, mark

pytestmark = pytest.mark.rest

# Stands in for the engine and for process 1. It prints the command's pid, then how it ended and what it left.
_PROCESS_ONE = """
import ctypes, json, os, subprocess, sys

PR_SET_CHILD_SUBREAPER = 36
assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
pipe = subprocess.PIPE
command = subprocess.Popen(["env", "--default-signal", *sys.argv[1:]], stdin=pipe, stdout=pipe, start_new_session=True)
command.stdout.readline()
print(command.pid, flush=True)
code, orphans = command.wait(), []
try:
    while pid := os.waitpid(-1, os.WNOHANG)[0]:
        orphans.append("dead")
    orphans.append("running")
except ChildProcessError:
    pass
print(json.dumps([code, orphans]))
"""
_HANGS = "sh -c 'echo begun; exec sleep 100'"
_SCRIPTS = [
    _HANGS,
    f"{_HANGS} | cat | cat",
    f"({_HANGS}; : > next) | cat",
    f"sleep 100 & {_HANGS}",
    f"{_HANGS} & wait",
    f"while :; do {_HANGS}; : > next; done",
    f"timeout 100 {_HANGS}",
    f"setsid -w {_HANGS}",
    f"set -m; {_HANGS} | cat",
]


def start(command: list[str], folder: Path) -> tuple[subprocess.Popen[str], Path]:
    """Return process 1, and the file of its command."""
    words = [sys.executable, "-S", "-c", _PROCESS_ONE, *command]
    process_one = subprocess.Popen(words, stdout=subprocess.PIPE, text=True, cwd=folder)
    return process_one, mark(folder, int(process_one.stdout.readline()))


async def ended(command: list[str], folder: Path, grace_s: float = 60) -> tuple[int, list[str]]:
    """Hang the command up, and return its exit code and its orphans."""
    process_one, file = start(command, folder)
    await hang_up(file, grace_s)
    assert not file.exists()
    return json.loads(process_one.communicate(timeout=60)[0])


@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("script", _SCRIPTS)
async def test_a_script_leaves_no_orphan_and_does_not_go_on(tmp_path: Path, shell: str, script: str) -> None:
    code, orphans = await ended([shell, "-c", f"{script}; : > next"], tmp_path)
    assert orphans == []
    assert not (tmp_path / "next").exists()
    assert code == -signal.SIGHUP


async def test_a_dump_that_ignores_the_signal_is_killed_without_orphans(tmp_path: Path) -> None:
    dump = with_end_mark(["sh", "-c", f"trap '' HUP; {_HANGS} | cat; : > next"], "end")
    code, orphans = await ended(dump, tmp_path, grace_s=0.1)
    assert orphans == []
    assert not (tmp_path / "next").exists()
    assert code == -signal.SIGKILL


async def test_a_script_may_clean_up(tmp_path: Path) -> None:
    script = f"trap 'touch cleaned; exit 3' HUP; {_HANGS}; : > next"
    assert await ended(["sh", "-c", script], tmp_path) == [3, []]
    assert (tmp_path / "cleaned").exists()


async def test_a_script_with_a_nohup_job_is_left_whole(tmp_path: Path) -> None:
    process_one, file = start(["sh", "-c", f"nohup {_HANGS} 2> log | cat & wait"], tmp_path)
    script = int(file.stem)
    pipe = procfs.children_by_parent()[script]
    await hang_up(file)
    living = [pid for pid in (script, *pipe) if not procfs.has_ended(pid)]
    os.killpg(script, signal.SIGKILL)
    process_one.communicate(timeout=60)
    assert len(living) == 3


@pytest.mark.parametrize("process_one_is", [b"postgres", b"tini"])
async def test_a_parent_that_does_not_reap_stays_only_next_to_postgres(tmp_path, monkeypatch, process_one_is) -> None:
    monkeypatch.setattr(procfs, "name_of_process_one", lambda _: process_one_is)
    script = "sh -c 'sleep 1; echo begun; exec sleep 100' & exec sleep 100"
    process_one, file = start(["sh", "-c", script], tmp_path)
    await hang_up(file)
    has_ended = procfs.has_ended(int(file.stem))
    if not has_ended:
        os.kill(int(file.stem), signal.SIGKILL)
    process_one.communicate(timeout=60)
    assert has_ended == (process_one_is != b"postgres")


async def test_a_daemon_runs_on(tmp_path: Path) -> None:
    daemon = "setsid sh -c 'echo $$ > pid; echo begun; exec sleep 100' 2> log"
    _, orphans = await ended(["sh", "-c", f"{daemon} & wait"], tmp_path)
    os.kill(int((tmp_path / "pid").read_text()), signal.SIGKILL)
    assert orphans == ["running"]


@pytest.mark.parametrize("shell", ["sh", "bash"])
def test_a_shell_stays_with_its_jobs_in_the_background(tmp_path: Path, shell: str) -> None:
    ours, terminal = os.openpty()
    command = ["env", "--default-signal", "setsid", "--ctty", shell, "-i"]
    with (
        subprocess.Popen(command, stdin=terminal, stdout=terminal, stderr=terminal) as process,
        os.fdopen(ours) as output,
    ):
        os.write(ours, b"sleep 100 | cat & sh -c 'echo pid=$$; exec sleep 100'\n")
        foreground = next(int(found[1]) for line in output if (found := re.search(r"pid=(\d+)", line)))
        jobs = set(procfs.children_by_parent()[process.pid]) - {foreground}
        asyncio.run(hang_up(mark(tmp_path, process.pid)))
        living = {pid for pid in (process.pid, foreground, *jobs) if not procfs.has_ended(pid)}
        for pid in living:
            with suppress(ProcessLookupError):  # `cat` ends with the job that feeds it
                os.kill(pid, signal.SIGKILL)
    os.close(terminal)
    assert len(jobs) == 2
    assert living == {process.pid, *jobs}


async def test_where_nothing_can_be_held_children_still_end_first(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(held_processes, "_ptrace", lambda *_: False)
    _, orphans = await ended(["sh", "-c", f"{_HANGS} | cat && :"], tmp_path)
    assert orphans == []


async def test_a_later_process_with_the_commands_number_is_left_alone(tmp_path: Path) -> None:
    process_one, file = start(["sh", "-c", "echo begun; exec sleep 100"], tmp_path)
    await hang_up(file.rename(f"{file}0"), grace_s=0)
    assert not procfs.has_ended(int(file.stem))
    os.kill(int(file.stem), signal.SIGTERM)
    assert json.loads(process_one.communicate(timeout=60)[0]) == [-signal.SIGTERM, []]


async def test_an_interrupt_reaches_a_script_after_its_children(tmp_path: Path) -> None:
    process_one, file = start(["sh", "-c", f"trap 'exit 9' INT; sleep 100 & {_HANGS}; : > next"], tmp_path)
    await hang_up(file, 60, interrupts=True)
    assert json.loads(process_one.communicate(timeout=60)[0]) == [9, []]
    assert not (tmp_path / "next").exists()
