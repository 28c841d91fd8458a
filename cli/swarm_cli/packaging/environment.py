"""The virtual environment that the Debian package and the image have.

Nothing is compiled and nothing of the environment is run, so any machine builds it for any processor. One environment
serves several versions of Python: their wheels differ only in extension modules, whose names have the version in them.
"""

import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from swarm_cli.packaging.installation import Installation
from swarm_cli.packaging.programs import run_uv

PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}  # Debian's name: the wheels'
OLDEST_LIBC = "2.36"  # Debian 12's
_HOME = "usr/lib/raftswarm"
_WHEELS_ONLY = ("--only-binary", ":all:", "--no-binary", "pysyncobj")  # it has no wheel, and is plain Python
#: immutables has no wheel for these. Unless `scripts/package` compiles it, they use its slower code in Python.
_WITHOUT_IMMUTABLES = ("3.14",)
_ONLY_FOR_BUILDS = ("uv", "zstandard")  # large, and of no use to a node
_NOT_RUN = (".c", ".cc", ".cpp", ".h", ".pxd", ".pxi", ".pyx", ".pyi", ".pyc")
_LAUNCHER = """\
#!/{home}/bin/python -I
import sys

from {module} import {function}

sys.exit({function}())
"""


def install(
    installation: Installation,
    architecture: str,
    pythons: Sequence[str],
    root: Path,
    say: Callable[[str], None] = lambda _: None,
) -> None:
    """Put our programs and their locked dependencies below `root`, for a /usr/bin/python3 of any of these versions.

    Raises BuildError when a dependency cannot be downloaded for one of them on this processor.
    """
    home = root / _HOME
    packages = site_packages(root, pythons[0])
    packages.mkdir(parents=True)
    for name, file in installation.files().items():
        _add_file(file, name, packages)
    for number, python in enumerate(pythons, 1):
        say(f"getting the dependencies for Python {python} ({number} of {len(pythons)})")
        _add_dependencies(installation.lock, architecture, python, packages)
    for python in pythons[1:]:
        (home / "lib" / f"python{python}").symlink_to(packages.parent.name)
    (home / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")
    link(home / "bin" / "python", "../../../bin/python3")
    for program in installation.wheel.entry_points.select(group="console_scripts"):
        launcher = _LAUNCHER.format(home=_HOME, module=program.module, function=program.attr)
        write(home / "bin" / program.name, launcher, 0o755)
        link(root / "usr/bin" / program.name, f"../../{_HOME}/bin/{program.name}")


def site_packages(root: Path, python: str) -> Path:
    """Where the environment below `root` has the packages for this version of Python."""
    return root / _HOME / "lib" / f"python{python}" / "site-packages"


def write(file: Path, text: str, mode: int = 0o644) -> None:
    """Write a file, with the folders above it."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text, encoding="utf-8")
    file.chmod(mode)


def link(file: Path, target: str) -> None:
    """Make a symbolic link, with the folders above it."""
    file.parent.mkdir(parents=True, exist_ok=True)
    file.symlink_to(target)


def _add_dependencies(lock: Path, architecture: str, python: str, packages: Path) -> None:
    platform = f"{PROCESSORS[architecture]}-manylinux_{OLDEST_LIBC.replace('.', '_')}"
    for_target = ["--python-version", python, "--python-platform", platform, *_WHEELS_ONLY]
    excluded = [*_ONLY_FOR_BUILDS, "immutables"] if python in _WITHOUT_IMMUTABLES else _ONLY_FOR_BUILDS
    with tempfile.TemporaryDirectory(dir=packages.parent) as folder:
        work, target = Path(folder), Path(folder, "target")
        shutil.copyfile(lock, work / "locked.txt")
        write(work / "excluded.txt", "\n".join(excluded))
        wanted = ("--require-hashes", "--requirements", "locked.txt", "--excludes", "excluded.txt")
        run_uv(work, "pip", "install", *for_target, *wanted, "--target", target.name)
        for file in filter(Path.is_file, target.rglob("*")):
            _add_file(file, file.relative_to(target), packages)


def _add_file(file: Path, name: Path, packages: Path) -> None:
    copy = packages / name
    if _is_needed(name) and not copy.exists():
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, copy)


def _is_needed(name: Path) -> bool:
    of_this_machine = name.parts[0] in ("bin", ".lock") or name.name in ("direct_url.json", "uv_cache.json")
    return not of_this_machine and name.suffix not in _NOT_RUN
