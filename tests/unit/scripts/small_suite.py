"""A repository with the real scripts/test, .ci/run and settings of pytest, and with tests that note their runs."""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from testbed.layout import CHECKOUT

_REAL = ("scripts", ".ci", "tests/suite")
_REAL_FILES = ("pyproject.toml", ".gitignore", "tests/__init__.py", "tests/conftest.py", "tests/seeds.py")
_STAND_INS = ("setup", "check", "demo", "testbed", "setup.d/obstacle")
_HEAD = """\
import os, pathlib, pytest

@pytest.fixture(autouse=True)
def note(request):
    with open("../runs", "a") as runs:
        print(request.node.nodeid, file=runs)

"""


class SmallSuite:
    def __init__(self, home: Path) -> None:
        self.home, self.folder = home, home / "a clone"
        for name in _REAL:
            shutil.copytree(CHECKOUT / name, self.folder / name)
        for name in _REAL_FILES:
            shutil.copy(CHECKOUT / name, self.folder / name)
        for name in _STAND_INS:
            (self.folder / "scripts" / name).write_text("#!/bin/sh\n")
        for name in ("tests/e2e", "tests/integration"):
            (self.folder / name).mkdir()
        (self.folder / "tests/prepare.py").touch()
        shutil.copytree(CHECKOUT / "testbed", self.folder / "testbed")
        shutil.copytree(CHECKOUT / "distribution", self.folder / "distribution")
        self.variables = {
            "PATH": os.environ["PATH"],
            "PYTEST_DEBUG_TEMPROOT": str(home),
            "RAFTSWARM_CACHE": str(home / "cache"),
            "RAFTSWARM_TEST_PROCESSES": "0",
            "RAFTSWARM_VENV": sys.prefix,
        }

    def write(self, name: str, source: str) -> None:
        file = self.folder / "tests" / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(_HEAD + source)

    def commit(self) -> None:
        for line in ("init", "add .", "-c user.name=Ada -c user.email=ada@example.com commit --allow-empty -m next"):
            assert self.run(f"git {line}").returncode == 0

    def run(self, line: str, **variables: str) -> subprocess.CompletedProcess[str]:
        (self.home / "runs").write_text("")
        variables = self.variables | variables
        return subprocess.run(
            shlex.split(line), cwd=self.folder, env=variables, capture_output=True, text=True, check=False
        )

    def files_of_last_run(self) -> list[str]:
        """Return their names in the order of their starts: `a` for test_a.py."""
        paths = [Path(nodeid.partition("::")[0]) for nodeid in (self.home / "runs").read_text().split()]
        return list(dict.fromkeys(path.stem.removeprefix("test_") for path in paths))
