"""Has hatchling put the web page into wheels and source archives."""

import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

sys.path.insert(0, str(Path(__file__).parents[1]))  # hatchling loads this file by its path

from distribution import page


class PageHook(BuildHookInterface):  # type: ignore[type-arg]
    """Builds the page. A source archive must have it, so that installing from one needs no Node.js.

    A wheel may lack it, because pip builds one on every machine that installs from git. `scripts/package` checks that
    its wheel has the page.
    """

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        try:
            page.build(Path(self.root))
        except (page.PageError, OSError) as error:
            if self.target_name == "sdist":
                sys.exit(f"The web page could not be built: {error}")
            self.app.display_warning(f"Raftswarm is built without its web page: {error}")
        else:
            build_data["artifacts"].append(f"/{page.OUTPUT}/")
