"""The command `scripts/package`."""

import argparse
import os
import platform
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from swarm_cli.main import cli
from swarm_cli.packaging import deb
from swarm_cli.packaging.environment import PROCESSORS
from swarm_cli.packaging.installation import Installation
from swarm_cli.packaging.programs import BuildError

from distribution import compiled_maps, image
from distribution.page import PageError
from distribution.wheel import Wheel
from testbed.errors import TestbedError
from testbed.layout import CHECKOUT
from testbed.process import run

_DESCRIPTION = """\
Builds what people install (docs/start/install.md), and prints the files' names. It needs no Docker and no emulator.

  wheel   for pip
  deb     one package for Debian 12 and 13 and Ubuntu 24.04 and 26.04, with all Python packages in it
  image   a container image, for `docker load`
"""


def _build_deb(installation: Installation, architecture: str, work: Path) -> Path:
    compiled = compiled_maps.files_for(installation, architecture, work / "compiled")
    return deb.build(installation, architecture, work, cli, compiled)


_BUILDERS: dict[str, Callable[..., Path]] = {"deb": _build_deb, "image": image.build}
_KINDS = ("wheel", *_BUILDERS)


def main() -> None:
    options = _options()
    os.umask(0o022)
    options.output.mkdir(parents=True, exist_ok=True)
    architecture = options.arch or ("arm64" if platform.machine() == PROCESSORS["arm64"] else "amd64")
    with tempfile.TemporaryDirectory() as work:
        wheel = Wheel.build(options.source.absolute(), Path(work))
        installation = wheel.installation
        for kind in dict.fromkeys(options.kinds or _KINDS):
            file = wheel.file if kind == "wheel" else _BUILDERS[kind](installation, architecture, Path(work, kind))
            run(["cp", file, options.output])
            print(options.output / file.name, flush=True)


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="scripts/package", description=_DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("kinds", nargs="*", metavar="KIND", help="what to build (default: all three)")
    parser.add_argument("--arch", choices=PROCESSORS, help="for which processor (default: this machine's)")
    parser.add_argument("--output", type=Path, default=Path("dist"), metavar="FOLDER", help="where to (default: dist)")
    parser.add_argument("--source", type=Path, default=CHECKOUT, metavar="FOLDER", help="take the programs from there")
    options = parser.parse_args()
    if unknown := [kind for kind in options.kinds if kind not in _KINDS]:
        parser.error(f"{unknown[0]} cannot be built: give {', '.join(_KINDS)}, or nothing for all")
    return options


try:
    main()
except (BuildError, PageError, TestbedError, OSError) as error:
    sys.exit(f"package: {error}")
