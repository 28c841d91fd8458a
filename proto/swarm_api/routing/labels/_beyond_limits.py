"""Closes the hosts of labels that exceed a limit, so that no wider route serves what they may guard."""

import re
from collections.abc import Iterator
from itertools import islice

from swarm_api.routing.labels._neighbours import Neighbours, Reach
from swarm_api.routing.labels.matches import Match
from swarm_api.routing.labels.options import (
    MAX_PRIORITY,
    Label,
    LabelRoute,
    Options,
    valid_hosts,
    with_hosts,
    written_labels,
)
from swarm_api.routing.labels.traefik_middlewares import is_enabled
from swarm_api.routing.labels.traefik_rule import parse_rule
from swarm_api.routing.validation import MAX_ITEMS, MAX_SERVICE_ROUTES
from swarm_api.routing_pb2 import Route
from swarm_api.specs_pb2 import ServiceSpec

_ALL_REQUESTS = Route(priority=MAX_PRIORITY, schemes=Route.SCHEMES_BOTH)
_REASON = "its service's router labels exceed a limit, and may guard it"
_RULE = re.compile(r"traefik\.http\.routers\.[^.]+\.rule")
_HOST_LIST = re.compile(r"caddy(_[0-9]+)?|virtual_host|traefik\.frontend\.rule")
_LISTED_HOST = re.compile(r"(?:^|(?<=[\s,;]))(?:https?://|Host:)?([\w*.-]+)(?![\w*.-]|:\D)")
#: The labels, as NAME=VALUE, that keep no client out.
_HARMLESS = re.compile(
    r"traefik\.(enable=|docker\.|swarm\.|http\.services\.)"
    r"|traefik\.http\.routers\.[^.]+\.((rule|priority|tls|tls\.certresolver)=|service=(?!noop@))"
    r"|traefik\.http\.routers\.[^.]+\.entrypoints=(web|websecure|https?)(,|$)"
    r"|caddy(_[0-9]+)?(\.reverse_proxy)?=|virtual_|letsencrypt_|acme_"
)


def closed_hosts(spec: ServiceSpec, neighbours: Neighbours) -> tuple[LabelRoute, ...]:
    """Return closed routes for all hosts that the labels concern, unless no label can be a guard."""
    labels = [Label(name.lower(), value.strip()) for name, value in sorted(written_labels(spec))]
    if not is_enabled(Options({label.name: label for label in labels}).below("traefik.")):
        labels = [label for label in labels if not label.name.startswith("traefik.")]
    if all(_HARMLESS.match(f"{label.name}={label.value}") for label in labels):
        return ()
    matches = dict.fromkeys(match for label in labels for match in _matches(label))
    hosts = [match.host for match in matches if match.host]
    hosts += _borrowed_hosts([match for match in matches if match.has_open_hosts], neighbours)
    source = "traefik.http.routers" if any(_RULE.fullmatch(label.name) for label in labels) else "labels"
    return tuple(islice(_closed_routes(list(dict.fromkeys(hosts)), source), MAX_SERVICE_ROUTES))


def _matches(label: Label) -> Iterator[Match]:
    """Yield a match of all paths for each host, or set of hosts, that a label names."""
    if _RULE.fullmatch(label.name):
        for match in parse_rule(label.value, label.name, []):
            yield Match(match.host, is_deep=match.is_deep, domain=match.domain)
    elif _HOST_LIST.fullmatch(label.name):
        for name in _LISTED_HOST.findall(label.value):
            yield from map(Match, valid_hosts([name], label.name, []))


def _borrowed_hosts(matches: list[Match], neighbours: Neighbours) -> Iterator[str]:
    if len(matches) > MAX_ITEMS:  # each is compared with every host of the namespace
        matches = [Match()]
    for match in matches:
        yield from neighbours.hosts_within(Reach(match, may_refuse=True), _ALL_REQUESTS, redirects=False)


def _closed_routes(hosts: list[str], source: str) -> Iterator[LabelRoute]:
    for start in range(0, len(hosts), MAX_ITEMS):
        route = with_hosts(_ALL_REQUESTS, hosts[start : start + MAX_ITEMS])
        yield LabelRoute(route, source, _REASON)
