"""The programs that a build runs: this Python, and the uv that is installed in it."""

import functools
import os
import re
import subprocess
import sys
from pathlib import Path

from swarm_cli.errors import CliError

_QUOTED_CHARACTERS = 600


class BuildError(CliError):
    """A package could not be built. The text is the cause, as a part of a sentence."""


def run_python(*words: str | Path) -> str:
    """Run this Python, which imports nothing from the working folder. Return its output, or raise BuildError."""
    command = [sys.executable, "-P", *words]
    done = subprocess.run(command, input="", capture_output=True, errors="replace", check=False)
    if done.returncode != 0:
        said = " ".join((done.stderr or done.stdout).split()).removeprefix("error: ")
        if len(said) > _QUOTED_CHARACTERS:
            said = f"{said[: _QUOTED_CHARACTERS // 2]} ... {said[-_QUOTED_CHARACTERS // 2 :]}"
        raise BuildError(said or f"Python ended with code {done.returncode}")
    return done.stdout


def run_uv(folder: Path, *words: str | Path) -> None:
    """Run uv in `folder`, where the settings of the user's current project do not apply. Raises BuildError."""
    options = ("--quiet", "--color=never", "--python", sys.executable, "--directory", folder)
    run_python("-m", "uv", *words, *options, *index_options())


@functools.cache
def index_options() -> list[str]:
    """Return uv's options for the mirror in pip's configuration, which uv does not read."""
    if "UV_DEFAULT_INDEX" in os.environ:
        return []
    try:
        mirrors = re.findall(r"\.index-url='(.*)'", run_python("-m", "pip", "config", "list"))
    except BuildError:  # what uv has installed has no pip
        return []
    return ["--default-index", mirrors[-1]] if mirrors else []
