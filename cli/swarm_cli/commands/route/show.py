"""`route ls` and `route inspect`."""

import click

from swarm_cli.errors import CliError
from swarm_cli.flags.common import quiet_option, reading_options, wide_option
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.routes import print_route, route_table, warn_of_proxies
from swarm_cli.session import current


@click.command("ls")
@click.argument("names", nargs=-1, metavar="[NAME]...")
@reading_options
@quiet_option
@wide_option
def ls(names: tuple[str, ...]) -> None:
    """List routes with their state and certificates.

    NAME is a host name, a URL, a service, a stack or the ID of a route.
    """
    session = current()
    answer = session.client.routes.list(names)
    session.show(answer, lambda: route_table(answer.routes))
    warn_of_proxies(answer.proxies)


@click.command()
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
@reading_options
def inspect(names: tuple[str, ...]) -> None:
    """Show the targets, certificates and settings of routes.

    NAME is a host name, a URL, a service, a stack or the ID of a route.
    """
    session = current()
    answers = {name: session.client.routes.list([name]) for name in names}
    if unknown := [name for name, answer in answers.items() if not answer.routes]:
        raise CliError(f"There is no route for {', '.join(unknown)}; 'swarm-cli route ls' lists them.")
    routes = list({route.id: route for answer in answers.values() for route in answer.routes}.values())
    proxies = answers[names[0]].proxies
    if session.format != "table":
        print_document(routes, session.format)
        warn_of_proxies(proxies)
        return
    for number, route in enumerate(routes):
        if number:
            echo()
        print_route(route, proxies)
