"""The URLs that end a deploy."""

import contextlib

from swarm_api.client._polling import poll
from swarm_api.client.errors import ClientError
from swarm_api.routes_pb2 import ListRoutesResponse

from swarm_cli.session import Session

_PROBE_WAIT_S = 5.0


def show_urls(session: Session, stack: str, *, awaits_probes: bool = False) -> None:
    """Print the URLs of a stack's routes, if it has any. `awaits_probes` gives the nodes a moment to try them."""
    # The deploy has succeeded, also if this manager is too old to list routes or has just failed.
    with contextlib.suppress(ClientError):
        answer = _probed_routes(session, stack, _PROBE_WAIT_S if awaits_probes else 0.0)
        if routes := [route for route in answer.routes if route.stack == stack]:
            from swarm_cli.render.routes import print_urls, warn_of_proxies

            warn_of_proxies(answer.proxies)
            print_urls(routes)


def _probed_routes(session: Session, stack: str, wait_s: float) -> ListRoutesResponse:
    for answer in poll(lambda: session.client.routes.list([stack]), wait_s):
        if not any(route.awaits_probe for route in answer.routes):
            break
    return answer
