"""What a release runs. Test files are found, not listed, so a new one joins by itself."""

import os
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from distribution.release import ReleaseError

ARCHITECTURES = ("amd64", "arm64")
DATA_MODES = ("releases", "backups", "containers", "plain", "stacks", "replicas", "budgets")
#: Arguments that shorten a file soak_NAME.py. The other files play each of their cases once.
_SHORTENED = {"kernels": ("-k", "bookworm or not test_networks")}
#: Variables that do the same. `hour` plays its least number of rounds.
_SMALLER = {"distance": ("SOAK_MINUTES=2",), "fleet": ("SOAK_NODES=16",), "hour": ("SOAK_MINUTES=1",)}
#: Left over in a shell, variables that begin like these would change what the tests prove.
_NOT_INHERITED = ("PYTEST_ADDOPTS", "SOAK_", "FUZZ_", "TESTBED_ENGINE", "TESTBED_STORE", "RAFTSWARM_KEEP")


@dataclass(frozen=True)
class Step:
    """A command whose result is kept. After an interruption, it starts from its beginning."""

    name: str
    command: tuple[str | Path, ...]
    is_pytest: bool = False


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


def slow_tests(checkout: Path) -> Iterator[Step]:
    """Yield a step for each file that has a test marked `soak`.

    The whole file runs, because such a test may build on the ones before it.
    """
    pytest = (sys.executable, "-m", "pytest", "-p", "no:cacheprovider")  # which would write into the clone
    collect = (*pytest, "--collect-only", "-q", "-m", "soak", "tests")
    done = subprocess.run(collect, cwd=checkout, env=environment(), capture_output=True, text=True, check=False)
    listing, _, remarks = done.stdout.partition("\n\n")
    files = dict.fromkeys(line.partition("::")[0] for line in listing.splitlines() if "::" in line)
    if done.returncode or not files:
        raise ReleaseError(f"pytest cannot list the tests marked soak:\n{remarks or listing}{done.stderr}")
    for file in files:
        yield Step(file, (*pytest, "-v", file), is_pytest=True)


def soaks(checkout: Path) -> Iterator[Step]:
    """Yield the short form of each soak. Seeds are fixed, so that a second try meets what failed in the first."""
    soak = "scripts/soak"
    yield Step("soak data", (soak, "data", "--seeds", "200"))
    for mode in DATA_MODES:
        yield Step(f"soak data {mode}", (soak, "data", "--seeds", "200", f"--{mode}"))
    yield Step("soak traefik", (soak, "traefik", "--seed", "1", "--rounds", "100"))
    yield Step("soak network", (soak, "network", "--seconds", "0"))  # each fault once
    yield Step("soak python", (soak, "python", "-n", "2", "--dist", "loadfile"), is_pytest=True)
    yield Step("soak containerd", (soak, "containerd"), is_pytest=True)
    for file in sorted(checkout.glob("tests/e2e/soak_*.py")):
        name = file.stem.removeprefix("soak_")
        seeded = () if name == "oracle" else ("env", "SOAK_SEED=1")  # the oracle has a fixed list of its own
        command = (*seeded, *_SMALLER.get(name, ()), soak, name, *_SHORTENED.get(name, ()))
        yield Step(f"soak {name}", command, is_pytest=True)
