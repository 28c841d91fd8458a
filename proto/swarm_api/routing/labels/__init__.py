"""Routes from the labels and variables that Traefik, caddy-docker-proxy and nginx-proxy read.

Nothing is served that the original would have refused: what may restrict access, and is not understood, closes a route.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from swarm_api.routing.labels.options import LabelRoute, has_router_labels

if TYPE_CHECKING:
    from swarm_api.routing.labels.read import LabelRoutes, read_labels

__all__ = ["LabelRoute", "LabelRoutes", "has_router_labels", "read_labels"]


def __getattr__(name: str) -> object:
    """Import the readers when they are used: a client only asks whether there are labels, and would start slower."""
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module(f"{__name__}.read"), name)
