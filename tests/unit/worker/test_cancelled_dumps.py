"""A dump that is given up leaves no orphan, which PostgreSQL as process 1 would take for a crash of its own."""

import subprocess
import sys

import pytest

_AS_PROCESS_ONE = """
import asyncio, contextlib, ctypes, os, sys
from pathlib import Path
from subprocess import PIPE, Popen
from swarm_worker.core.backup_commands import with_end_mark
from swarm_worker.rpc.hang_up import hang_up, mark

PR_SET_CHILD_SUBREAPER = 36
assert ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == 0
dump = Popen(with_end_mark(["sh", "-c", sys.argv[2]], "end"), stdin=PIPE, stdout=PIPE, start_new_session=True)
dump.stdout.readline()
asyncio.run(hang_up(mark(Path(sys.argv[1]), dump.pid), grace_s=0.1))
dump.wait()
with contextlib.suppress(ChildProcessError):
    print("orphan", os.wait())
"""
_HANGS = "sh -c 'echo begun; exec sleep 100'"


def orphans_of(script, folder):
    return subprocess.check_output([sys.executable, "-c", _AS_PROCESS_ONE, folder, script], text=True, timeout=60)


@pytest.mark.parametrize("script", [f"{_HANGS} && true", f"({_HANGS} && true) | cat"])
def test_each_process_is_reaped_by_its_own_parent(script, tmp_path):
    assert orphans_of(script, tmp_path) == ""


def test_a_dump_that_ignores_the_signal_is_killed_without_orphans(tmp_path):
    assert orphans_of(f"trap '' HUP; {_HANGS} && true", tmp_path) == ""
