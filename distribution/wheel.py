"""The wheel, which the Debian package and the image are made of."""

from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Self

from swarm_cli.packaging.installation import Installation
from swarm_cli.packaging.programs import run_uv

from distribution import page


@dataclass(frozen=True)
class Wheel:
    """Our wheel, as a file and installed without its dependencies."""

    file: Path
    installation: Installation

    @classmethod
    def build(cls, source: Path, folder: Path) -> Self:
        """Build a checkout into `folder`. Raises PageError if the wheel would lack the web page."""
        needs_page = (source / page.SOURCES).exists()  # releases before 0.3 have none
        if needs_page:
            page.build(source)
        run_uv(source, "build", "--wheel", "--build-constraints", "requirements-dev.lock", "--out-dir", folder)
        file, installed = next(folder.glob("*.whl")), folder / "installed"
        run_uv(source, "pip", "install", "--no-deps", "--no-cache", "--target", installed, file)
        installation = Installation(metadata.Distribution.at(next(installed.glob("*.dist-info"))), source)
        if needs_page and not installation.has_page:
            raise page.PageError(f"{file.name} lacks the web page; check the build hook in pyproject.toml")
        return cls(file, installation)
