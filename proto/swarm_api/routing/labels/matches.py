"""Sets of requests, by host and path."""

import re
from typing import NamedTuple

from swarm_api.routing.hosts import covers
from swarm_api.routing.labels.options import shown
from swarm_api.routing.validation import check_path
from swarm_api.routing_pb2 import Route

_PLAIN_SEGMENTS = re.compile(r"(?:/[A-Za-z0-9_-]{1,64}){1,10}")


class Match(NamedTuple):
    """The requests for a host and a path."""

    host: str = ""  #: empty: any
    path: str = ""
    is_exact: bool = False
    doubt: str = ""  #: why the rule may match only some of these requests

    def includes_path(self, other: "Match") -> bool:
        """Return whether each path of the other match is one of these."""
        return other.is_exact and other.path == self.path if self.is_exact else other.path.startswith(self.path)

    def includes_host(self, host: str) -> bool:
        """Return whether the requests for a host can be among these."""
        return not self.host or covers(self.host, host)

    def restrict(self, route: Route) -> None:
        """Give a route this path."""
        if self.path:
            route.path = self.path
            route.path_match = Route.PATH_MATCH_EXACT if self.is_exact else Route.PATH_MATCH_PREFIX


def path_match(path: str, *, is_exact: bool = False) -> Match:
    """Return the match of a path, or a wider one with a doubt if a route cannot have that path."""
    try:
        check_path(path)
    except ValueError:
        start = _PLAIN_SEGMENTS.match(path)
        return Match(path=start[0] if start else "", doubt=f"the path '{shown(path)}' is not supported")
    return Match(path="" if path == "/" and not is_exact else path, is_exact=is_exact)


def intersection(left: Match, right: Match) -> Match | None:
    """Return the requests that are in both matches, if there are any."""
    orders = ((left, right), (right, left))
    hosts = [inner.host for outer, inner in orders if outer.includes_host(inner.host)]
    paths = [inner for outer, inner in orders if outer.includes_path(inner)]
    return paths[0]._replace(host=hosts[0], doubt=left.doubt or right.doubt) if hosts and paths else None
