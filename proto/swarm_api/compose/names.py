"""Full names: `web` of the stack `shop` is `shop_web` in the cluster.

Names that the file sets with `name:`, and those of `external` objects, are used as they are.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from swarm_api.compose.load import Project
from swarm_api.naming import name_in_stack

DEFAULT_NETWORK = "default"


@dataclass(frozen=True, slots=True)
class Names:
    """The full names of a stack's objects, by their short names in the compose file."""

    stack: str
    networks: Mapping[str, str]
    volumes: Mapping[str, str]
    secrets: Mapping[str, str]
    configs: Mapping[str, str]

    def service(self, short: str) -> str:
        """A service's full name."""
        return name_in_stack(self.stack, short)


def names_of(project: Project, stack: str) -> Names:
    """The names of a project that is deployed as `stack`."""

    def full_names(kind: str) -> dict[str, str]:
        return {
            short: _full_name(kind, short, definition, stack) for short, definition in project.section(kind).items()
        }

    networks = {DEFAULT_NETWORK: name_in_stack(stack, DEFAULT_NETWORK)} | full_names("networks")
    return Names(stack, networks, full_names("volumes"), full_names("secrets"), full_names("configs"))


def built_image(stack: str, short: str) -> str:
    """The image of a service that has `build` and no `image`."""
    return f"{stack}-{short}".lower()


def _full_name(kind: str, short: str, definition: Mapping[str, Any], stack: str) -> str:
    external = definition.get("external")
    if isinstance(external, dict) and external.get("name"):
        return str(external["name"])
    if definition.get("name"):
        return str(definition["name"])
    if external:
        return short
    return f"{stack}_{short}" if kind == "volumes" else name_in_stack(stack, short)  # engines take any length
