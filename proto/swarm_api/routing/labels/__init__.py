"""Routes from the labels and variables that Traefik, caddy-docker-proxy and nginx-proxy read.

Nothing is served that the original would have refused: what may restrict access, and is not understood, closes a route.
"""

from swarm_api.routing.labels.options import LabelRoute, has_router_labels
from swarm_api.routing.labels.read import LabelRoutes, read_labels

__all__ = ["LabelRoute", "LabelRoutes", "has_router_labels", "read_labels"]
