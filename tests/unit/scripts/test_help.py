"""Every script answers --help in a new clone, and installs nothing."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from testbed.layout import CHECKOUT

pytestmark = pytest.mark.long

FILES = [*CHECKOUT.glob("scripts/*"), *CHECKOUT.glob("scripts/setup.d/*"), CHECKOUT / ".ci/run"]
SCRIPTS = sorted(str(file.relative_to(CHECKOUT)) for file in FILES if file.is_file() and os.access(file, os.X_OK))
WITH_WORDS = [
    *(f"scripts/soak {name} --help" for name in ("python", "containerd", "data", "network", "traefik", "week")),
    "scripts/setup python --help",
    "scripts/test rest -x -h",
    "scripts/package deb --help",
    "scripts/engine fetch --help",
    "python3 scripts/check_words.py --help",
]


class NewClone:
    """A clone without .venv, on a machine whose Python has no packages and whose installers only note their calls."""

    def __init__(self, home: Path) -> None:
        self.home, self.folder = home, home / "a clone"
        for name in ("scripts", ".ci", "testbed"):
            shutil.copytree(CHECKOUT / name, self.folder / name, ignore=shutil.ignore_patterns("__pycache__"))
        for name in ("tests", "bench", "distribution"):
            (self.folder / name).symlink_to(CHECKOUT / name)
        (home / "bin").mkdir()
        self.add_program("python3", f'exec "{Path(sys.executable).resolve()}" -BS "$@"')
        for installer in ("apt-get", "sudo", "npm", "micromamba"):
            self.add_program(installer, f'touch "{home}/{installer} was called"; exit 1')

    def add_program(self, name: str, script: str) -> None:
        (self.home / "bin" / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.home / "bin" / name).chmod(0o755)

    def ask(self, line: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a line, and check that it leaves no file behind."""
        variables |= {"PATH": f"{self.home}/bin:{os.environ['PATH']}", "HOME": str(self.home), "PIP_NO_INDEX": "1"}
        variables["RAFTSWARM_CACHE"] = str(self.home / "cache")
        before = set(self.home.rglob("*"))
        done = subprocess.run(line.split(), cwd=self.folder, env=variables, capture_output=True, text=True, check=False)
        assert set(self.home.rglob("*")) == before
        return done


@pytest.fixture(scope="module")
def clone(tmp_path_factory):
    return NewClone(tmp_path_factory.mktemp("home"))


@pytest.mark.parametrize("line", [*(f"{script} --help" for script in SCRIPTS), *WITH_WORDS])
def test_a_script_answers_and_installs_nothing(clone, line):
    done = clone.ask(line)
    if line != "scripts/simulate --help":  # it reads the choices of its options from the installed product
        assert done.returncode == 0, done.stderr
        assert done.stdout.strip()


def test_the_demo_answers_without_a_recent_python(tmp_path):
    clone = NewClone(tmp_path)
    clone.add_program("python3", "exit 1")
    assert "Python 3.11" in clone.ask("scripts/demo --help").stdout


def test_after_the_set_up_the_answer_has_the_options(clone):
    assert (
        "--accept-skips"
        in clone.ask("scripts/release -h", RAFTSWARM_VENV=sys.prefix, PYTHONDONTWRITEBYTECODE="1").stdout
    )
