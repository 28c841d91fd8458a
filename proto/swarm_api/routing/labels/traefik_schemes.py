"""Joins Traefik's separate routers for HTTP and HTTPS, since a route for HTTPS redirects HTTP by itself.

A host with a guarded HTTPS router gets no plain HTTP at all: an open HTTP router next to it may rely on a redirect in
Traefik's own configuration.
"""

from collections.abc import Iterator
from dataclasses import replace

from swarm_api.routing.labels.options import LabelRoute, label_route, with_hosts, without_options
from swarm_api.routing_pb2 import Route


def with_https_redirects(routes: list[tuple[LabelRoute, bool]], warnings: list[str]) -> Iterator[LabelRoute]:
    """Yield the routes that remain. Each is given with whether its router redirects to HTTPS."""
    served = {host for found, redirects in routes if _serves_https(found, redirects) for host in found.route.hosts}
    barred = {host for found, redirects in routes if redirects or _bars_http(found) for host in found.route.hosts}
    https_only = served & barred
    for found, redirects in routes:
        schemes = found.route.schemes
        if schemes == Route.SCHEMES_REDIRECT or (schemes == Route.SCHEMES_BOTH and found.closed):
            yield found
            continue
        moved = [host for host in found.route.hosts if host in https_only]
        others = [host for host in found.route.hosts if host not in https_only]
        if moved and _serves_https(found, redirects):
            yield _on_https(found, moved)
        elif moved and not redirects:
            reason = found.closed or "another router redirects or restricts the host"
            warnings.append(f"{found.source} is replaced by a redirect to HTTPS: {reason}.")
        if others and not redirects:
            yield replace(found, route=with_hosts(found.route, others))
        elif others and schemes == Route.SCHEMES_BOTH:
            yield _on_https(found, others)
        elif others:
            warnings.append(f"{found.source} redirects to HTTPS, for which the service has no router.")
            yield from (_redirect(found, host) for host in others)


def _serves_https(found: LabelRoute, redirects: bool) -> bool:
    """An open router on all entry points that redirects is usually the HTTP half of a pair."""
    if found.route.schemes == Route.SCHEMES_BOTH:
        return found.is_guarded or not redirects
    return found.route.schemes == Route.SCHEMES_REDIRECT


def _bars_http(found: LabelRoute) -> bool:
    return bool(found.closed) or (found.is_guarded and found.route.schemes == Route.SCHEMES_REDIRECT)


def _on_https(found: LabelRoute, hosts: list[str]) -> LabelRoute:
    route = with_hosts(found.route, hosts)
    route.schemes = Route.SCHEMES_REDIRECT
    return replace(found, route=route)


def _redirect(found: LabelRoute, host: str) -> LabelRoute:
    route = without_options(with_hosts(found.route, [host]))
    route.redirect.url, route.redirect.keep_path = f"https://{host}", True
    return label_route(route, found.source)
