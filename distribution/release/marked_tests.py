"""The steps for the tests marked `soak`, which CI leaves out. They follow from the tests, so none can be forgotten."""

import shlex
import sys
from pathlib import Path

_PYTEST = (sys.executable, "-m", "pytest", "-v")


def lines(clone: Path) -> dict[str, str]:
    """Return the name of each step with its line of the shell.

    An end-to-end file that names the mark runs whole, because its tests may build on the ones before them. One more
    step has pytest find the marked tests in all other files, also those that get the mark from a fixture or an import.
    """
    folder = clone / "tests/e2e"
    files = sorted(file for file in folder.rglob("test_*.py") if "mark.soak" in file.read_text())
    ignored = [f"--ignore={file.relative_to(clone)}" for file in files]
    steps = {"slow others": shlex.join([*_PYTEST, "-m", "soak", "tests", *ignored])}  # the longest, so the first
    for file in files:
        name = file.relative_to(folder).with_name(file.stem.removeprefix("test_"))
        steps[f"slow {name}"] = shlex.join([*_PYTEST, str(file.relative_to(clone))])
    return steps
