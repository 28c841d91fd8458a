#!/usr/bin/env python3
"""Write the locks, which have each package with its version and hashes.

requirements.lock is what a release installs: `pip install --require-hashes -r requirements.lock` installs exactly that.
requirements-dev.lock adds what checks and tests need. `scripts/setup` installs what they say, so a new release of a
package changes nothing before someone runs this. `--check` needs no network: it tells whether the locks have every
dependency of pyproject.toml in a version that it allows. `--keep` keeps the locked versions that still fit.
"""

import argparse
import re
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

if __name__ == "__main__" and {"-h", "--help"} & set(sys.argv):  # a new clone lacks the packages below
    print(__doc__)
    sys.exit()

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

ROOT = Path(__file__).resolve().parent.parent
RELEASE = ROOT / "requirements.lock"
DEVELOPMENT = ROOT / "requirements-dev.lock"
_PINNED = re.compile(r"^([A-Za-z0-9._-]+)==([^ ;\\]+)", re.MULTILINE)


def write(*options: str) -> None:
    """Resolve the dependencies for every Python and platform that the project supports."""
    _resolve(RELEASE, *options)
    # The tests run with a release's versions.
    _resolve(DEVELOPMENT, *options, "--extra=dev", f"--constraint={RELEASE.name}")


def _resolve(lock: Path, *options: str) -> None:
    subprocess.run(
        [
            *(sys.executable, "-m", "uv", "pip", "compile", "pyproject.toml", "--universal", "--python-version=3.11"),
            *("--generate-hashes", "--no-emit-index-url", "--quiet", f"--output-file={lock.name}"),
            *("--custom-compile-command=scripts/lock.py", *options),
        ],
        cwd=ROOT,
        check=True,
    )


def problems() -> list[str]:
    """What in the locks does not fit pyproject.toml or each other, a sentence each."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    release, development = _pinned(RELEASE), _pinned(DEVELOPMENT)
    return [
        *_missing(RELEASE, release, project["dependencies"]),
        *_missing(DEVELOPMENT, development, project["dependencies"] + project["optional-dependencies"]["dev"]),
        *(
            f"{name} is {version} in {RELEASE.name}, and {development.get(name, 'missing')} in {DEVELOPMENT.name}"
            for name, version in release.items()
            if development.get(name) != version
        ),
    ]


def _pinned(lock: Path) -> dict[str, str]:
    return {canonicalize_name(name): version for name, version in _PINNED.findall(lock.read_text())}


def _missing(lock: Path, locked: dict[str, str], dependencies: list[str]) -> Iterator[str]:
    for wanted in map(Requirement, dependencies):
        version = locked.get(canonicalize_name(wanted.name))
        if version is None:
            yield f"{lock.name} lacks {wanted.name}"
        elif version not in wanted.specifier:
            yield f"{lock.name} has {wanted.name} {version}, and pyproject.toml wants {wanted.specifier}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--check", action="store_true", help="exit 1 and say what does not fit pyproject.toml")
    parser.add_argument("--keep", action="store_true", help="keep the locked versions that still fit")
    arguments = parser.parse_args()
    if not arguments.check:
        write("--no-upgrade" if arguments.keep else "--upgrade")
    elif found := problems():
        sys.exit(f"lock: {'; '.join(found)}. Run scripts/lock.py and commit the result.")


if __name__ == "__main__":
    main()
