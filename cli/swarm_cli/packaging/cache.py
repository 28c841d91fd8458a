"""The packages that this client builds of itself. One build of each version is kept, to go back to."""

import os
import shutil
import tempfile
from pathlib import Path

import click

from swarm_cli.errors import CliError
from swarm_cli.packaging import deb
from swarm_cli.packaging.installation import Installation
from swarm_cli.packaging.programs import BuildError
from swarm_cli.render.machine_progress import MachineProgress
from swarm_cli.render.output import echo, warn

INSTALL_LINE = 'uv tool install . --python 3.13 --no-build --no-binary-package "raftswarm pysyncobj"'
_HERE = "this computer"


def file_of(installation: Installation, architecture: str) -> Path:
    """Return where the package is once it is built."""
    return _folder() / "packages" / installation.digest / deb.file_name(installation.version, architecture)


def provide(installation: Installation, architecture: str, cli: click.Command) -> None:
    """Build the package unless it is there. Raises CliError, and then leaves no part of it."""
    if not installation.has_page:
        warn(
            "These machines get no web page, because it could not be built when swarm-cli was installed; "
            f"'{INSTALL_LINE} --reinstall --verbose' in the clone tries again, and shows why."
        )
    file = file_of(installation, architecture)
    try:
        if not file.exists():
            echo(f"Building {file.name}; its dependencies are downloaded once.", err=True)
            _build(installation, architecture, cli, file)
    except BuildError as error:
        raise CliError(
            f"{file.name} cannot be built ({error}); check that this computer reaches PyPI, or name a package with "
            "--package. No machine was changed."
        ) from error
    except OSError as error:
        raise CliError(
            f"{file.name} cannot be built in {_folder()} ({error}); set XDG_CACHE_HOME to a folder with room that you "
            "may write to, or name a package with --package. No machine was changed."
        ) from error


def _build(installation: Installation, architecture: str, cli: click.Command, file: Path) -> None:
    _folder().mkdir(mode=0o700, parents=True, exist_ok=True)  # root will run what is in it
    with tempfile.TemporaryDirectory(dir=_folder()) as work:
        with MachineProgress({_HERE: 1}) as progress, progress.step(_HERE, "build the package") as say:
            built = deb.build(installation, architecture, Path(work), cli, say=say)
        file.parent.mkdir(parents=True, exist_ok=True)
        built.replace(file)
    for folder in file.parents[1].iterdir():
        has_this_version = any(folder.glob(deb.file_name(installation.version, "*")))
        if has_this_version and folder != file.parent:
            shutil.rmtree(folder, ignore_errors=True)


def _folder() -> Path:
    return Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache").absolute() / "raftswarm"
