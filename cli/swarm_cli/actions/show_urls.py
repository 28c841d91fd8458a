"""The URLs that end a deploy."""

import contextlib

from swarm_api.client.errors import ClientError

from swarm_cli.session import Session


def show_urls(session: Session, stack: str) -> None:
    """Print the URLs of a stack's routes as they are now, if it has any."""
    # The deploy has succeeded, also if this manager is too old to list routes or has just failed.
    with contextlib.suppress(ClientError):
        answer = session.client.routes.list([stack])
        if routes := [route for route in answer.routes if route.stack == stack]:
            from swarm_cli.render.routes import print_urls, warn_of_proxies

            warn_of_proxies(answer.proxies)
            print_urls(routes)
