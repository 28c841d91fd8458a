"""What a release runs."""

import os
import shlex
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from distribution.release import marked_tests, short_forms
from testbed.layout import CHECKOUT

ARCHITECTURES = ("amd64", "arm64")
#: Left over in a shell, variables that begin like these would change what the tests prove.
CHANGING_TESTS = ("SOAK_", "FUZZ_", "TESTBED_ENGINE", "TESTBED_STORE")
_NOT_INHERITED = (*CHANGING_TESTS, "PYTEST_ADDOPTS", "RAFTSWARM_KEEP")


@dataclass(frozen=True)
class Step:
    """A command whose result is kept. After an interruption, it starts from its beginning."""

    name: str
    command: tuple[str | Path, ...]
    is_pytest: bool = False
    shares_machine: bool = False  #: another step may run alongside


def environment() -> dict[str, str]:
    """Return the variables of every step."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(_NOT_INHERITED)}
    return inherited | {
        "PYTHONHASHSEED": "0",
        "PYTHONUNBUFFERED": "1",
        "RAFTSWARM_PROGRAMS_INSTALLED": "1",  # see tests/programs.py
        "TESTBED_FORK": "0",  # every program starts as it does for a user
    }


def checks() -> Iterator[Step]:
    yield Step("check install line", (sys.executable, "-m", "distribution.release.install_line"))


def builds(version: str, files: Path) -> Iterator[Step]:
    """Yield the steps that fill the folder `files`."""
    yield Step("build wheel", ("scripts/package", "wheel", "--output", files))
    for architecture in ARCHITECTURES:
        for kind in ("deb", "image"):
            command = ("scripts/package", kind, "--arch", architecture, "--output", files)
            yield Step(f"build {kind} {architecture}", command)
    manual = f"raftswarm-{version}-manual"
    script = '"$1" -m mkdocs build --site-dir "$2/$3" && tar -czf "$4/$3.tar.gz" -C "$2" "$3"'
    yield Step("build manual", ("sh", "-c", script, "sh", sys.executable, files.parent, manual, files))


def preparations() -> Iterator[Step]:
    yield Step("prepare images", ("scripts/testbed", "images"))
    yield Step("prepare programs", (sys.executable, "-m", "tests.prepare"))


def soaks() -> Iterator[Step]:
    """Yield the short form of each soak, and the steps for all tests marked `soak`."""
    for name, line in short_forms.ALONE.items():
        yield _soak(name, line, shares_machine=False)
    for name, line in (marked_tests.lines(CHECKOUT) | short_forms.SIDE_BY_SIDE).items():
        yield _soak(name, line, shares_machine=True)


def _soak(name: str, line: str, *, shares_machine: bool) -> Step:
    is_pytest = name.split()[0] not in short_forms.WITHOUT_PYTEST
    return Step(f"soak {name}", ("env", *shlex.split(line)), is_pytest, shares_machine)
