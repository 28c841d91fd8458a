"""Set-ups wait for each other. The real scripts run, with stand-ins for apt and for the part that fills the clone."""

import contextlib
import os
import shutil
import signal
import subprocess
from pathlib import Path

import pytest

from testbed.layout import CHECKOUT
from tests.programs import needs

pytestmark = [needs("flock"), pytest.mark.long]

#: Says that it has begun, and works until it reads a line.
WORK = "echo working >&3; read -r _"


def write_program(path: Path, script: str) -> None:
    path.write_text(f"#!/bin/bash\n{script}\n")
    path.chmod(0o755)


@pytest.fixture
def make_clone(tmp_path):
    def make(name: str, fill: str = WORK) -> Path:
        scripts = shutil.copytree(CHECKOUT / "scripts", tmp_path / name / "scripts")
        write_program(scripts / "setup.d/fill-clone", fill)
        shared = scripts / "setup.d/shared.sh"
        shared.write_text(shared.read_text().replace("/var/cache/raftswarm", str(tmp_path / "cache")))
        return scripts

    return make


@pytest.fixture
def start(tmp_path):
    (tmp_path / "bin").mkdir()
    write_program(tmp_path / "bin/python3", "exit $(grep -c '(3, 14)' <<<\"$*\")")  # one that needs no compiler
    write_program(tmp_path / "bin/apt-get", f"[[ $1 != install || $* == *--simulate* ]] || {{ {WORK}; }}")
    started = []

    def run(*command: str | Path) -> subprocess.Popen[str]:
        process = subprocess.Popen(
            ["bash", "-c", 'exec "$@" 2>&1 3>&1', "bash", *command],
            env=os.environ | {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )
        started.append(process)
        return process

    yield run
    for process in started:
        with process, contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)


def state(process: subprocess.Popen[str]) -> str:
    """Read until the set-up says that it works or waits."""
    return next(word for line in process.stdout for word in ("working", "waiting") if word in line)


def finish(process: subprocess.Popen[str]) -> None:
    process.stdin.write("\n")
    process.stdin.flush()
    assert process.wait() == 0


def test_in_one_clone_the_second_waits_for_the_first(make_clone, start):
    setup = make_clone("a clone") / "setup"
    first = start(setup, "python")
    assert state(first) == "working"
    second = start(setup, "python")
    assert state(second) == "waiting"
    finish(first)
    assert state(second) == "working"
    finish(second)


def test_a_killed_one_holds_up_no_other(make_clone, start):
    setup = make_clone("a") / "setup"
    first = start(setup, "python")
    assert state(first) == "working"
    second = start(setup, "python")
    assert state(second) == "waiting"
    os.killpg(first.pid, signal.SIGKILL)
    assert state(second) == "working"


def test_two_clones_are_filled_side_by_side(make_clone, start):
    assert state(start(make_clone("a") / "setup", "python")) == "working"
    assert state(start(make_clone("b") / "setup", "python")) == "working"


@pytest.mark.parametrize(("script", "argument"), [("setup.d/install-packages", "jq"), ("setup", "python")])
def test_another_clone_waits_while_system_packages_are_installed(make_clone, start, script, argument):
    first = start(make_clone("a") / "setup.d/install-packages", "jq")
    assert state(first) == "working"
    second = start(make_clone("b") / script, argument)
    assert state(second) == "waiting"
    finish(first)
    assert state(second) == "working"
    finish(second)


def test_one_that_another_calls_does_not_wait_for_it(make_clone, start):
    scripts = make_clone("a", fill=f'[ -n "$IS_INNER" ] || IS_INNER=1 exec scripts/setup python; {WORK}')
    outer = start(scripts / "setup", "python")
    assert state(outer) == "working"
    finish(outer)
