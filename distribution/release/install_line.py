"""Checks that the README's install line compiles nothing, by resolving it for each kind of computer.

The client does not use the lock, so a dependency's new release can change the answer. This asks the package index.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarm_cli.packaging.programs import index_options

from distribution.release import ReleaseError

_PLAIN_PYTHON = {"raftswarm", "pysyncobj"}  # these are built from source, without a compiler


@dataclass(frozen=True)
class Computer:
    platform: str  #: as uv names it
    macos: str = ""

    def __str__(self) -> str:
        return f"{self.platform} {self.macos}".strip()


_PROCESSORS = ("x86_64", "aarch64")
COMPUTERS = (
    *(Computer(f"{processor}-manylinux_{libc}") for processor in _PROCESSORS for libc in ("2_28", "2_39")),
    *(Computer(f"{processor}-apple-darwin", f"{major}.0") for processor in _PROCESSORS for major in (13, 14, 15, 26)),
)


def install_line(checkout: Path) -> str:
    """Return the README's command that installs the client."""
    found = re.search(r"(?m)^uv tool install [^#\n]+", (checkout / "README.md").read_text())
    if not found:
        raise ReleaseError("README.md has no line that begins with 'uv tool install'")
    return found[0].strip()


def resolver_options(line: str) -> list[str]:
    """Translate the line for `uv pip compile`. Raises ReleaseError if it lets uv choose a Python or compile."""
    parser = argparse.ArgumentParser(prog="the install line")
    parser.add_argument("folder")
    parser.add_argument("--python")
    parser.add_argument("--no-build", action="store_true")
    parser.add_argument("--no-binary-package", type=str.split, action="extend", default=[])
    given = parser.parse_args(shlex.split(line.removeprefix("uv tool install")))
    if not given.python:
        raise ReleaseError("the install line takes any Python, and a new one lacks wheels: give it --python")
    if not given.no_build or not _PLAIN_PYTHON.issuperset(given.no_binary_package):
        raise ReleaseError("the install line may compile: give it --no-build, and exempt only plain Python")
    from_source = [f"--no-binary={name}" for name in given.no_binary_package]
    return [f"--python-version={given.python}", "--only-binary=:all:", *from_source]


def problems(checkout: Path, computers: Sequence[Computer], index: Sequence[str]) -> Iterator[str]:
    """Yield uv's reason for each computer that cannot install the client. `index` has uv's options for the index."""
    project = tomllib.loads((checkout / "pyproject.toml").read_text())
    requirements = "\n".join([*project["project"]["dependencies"], *project["build-system"]["requires"]])
    options = ("--quiet", "--python", sys.executable, *index, *resolver_options(install_line(checkout)))
    for computer in computers:
        command = [sys.executable, "-m", "uv", "pip", "compile", *options, "--python-platform", computer.platform, "-"]
        variables = os.environ | {"MACOSX_DEPLOYMENT_TARGET": computer.macos}
        done = subprocess.run(command, input=requirements, env=variables, capture_output=True, text=True, check=False)
        if done.returncode:
            yield f"{computer}: {' '.join(done.stderr.split())}"


def main() -> None:
    try:
        found = list(problems(Path(__file__).parents[2], COMPUTERS, index_options()))
    except ReleaseError as error:
        sys.exit(f"release: {error}")
    if found:
        sys.exit("\n".join(found))
    print("The install line needs no compiler on:", *COMPUTERS, sep="\n  ")


if __name__ == "__main__":
    main()
