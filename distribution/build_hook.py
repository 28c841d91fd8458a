"""Has hatchling add the web page, and what a client needs to build the Debian package of itself."""

import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

sys.path.insert(0, str(Path(__file__).parents[1]))  # hatchling loads this file by its path

from distribution import page

_DOCUMENTS = ("requirements.lock", "README.md", "CHANGELOG.md", "LICENSE", "docs/**/*", "examples/**/*")
_GENERATED = {"__pycache__", "node_modules"}


class PageHook(BuildHookInterface):  # type: ignore[type-arg]
    """Builds the page. A source archive must have it, so that installing from one needs no Node.js.

    A wheel may lack it, because pip builds one on every machine that installs from git. `scripts/package` checks that
    its wheel has the page.
    """

    def dependencies(self) -> list[str]:
        """Ask for Node.js if the page has to be built and this machine cannot."""
        return [] if page.is_current(Path(self.root)) else page.node_requirements()

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if self.target_name == "wheel" and version != "editable":
            build_data["extra_metadata"].update(_documents(Path(self.root)))
        try:
            page.build(Path(self.root))
        except (page.PageError, OSError) as error:
            if self.target_name == "sdist":
                sys.exit(f"The web page could not be built: {error}")
            self.app.display_warning(f"Raftswarm is built without its web page: {error}")
        else:
            build_data["artifacts"].append(f"/{page.OUTPUT}/")


def _documents(root: Path) -> dict[str, str]:
    """Return the files that swarm_cli.packaging reads, each with its name in the wheel's metadata."""
    names = (file.relative_to(root) for pattern in _DOCUMENTS for file in root.glob(pattern) if file.is_file())
    return {str(root / name): name.as_posix() for name in names if _GENERATED.isdisjoint(name.parts)}
