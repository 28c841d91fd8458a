"""`route pause` and `route resume`."""

import click
from swarm_api.files.bounded_file import read_bounded
from swarm_api.routing._pages import read_page

from swarm_cli.flags.param_type import ParamType
from swarm_cli.flags.project import chosen_project
from swarm_cli.render.output import echo, note
from swarm_cli.session import current

_target_argument = click.argument("target", required=False, metavar="[STACK_OR_HOST]")


@click.command()
@_target_argument
@click.option(
    "--page",
    type=ParamType("file", lambda path: read_page(path, read_bounded)),
    help="HTML that visitors get. Default: the route's error_page, or one line of text.",
)
@click.option("--allow", "allowed", multiple=True, metavar="CIDR", help="Address or subnet that is still served.")
def pause(target: str | None, page: bytes | None, allowed: tuple[str, ...]) -> None:
    """Answer the requests of a stack or a host with 503 and a page.

    The pause outlasts deploys and 'down', until 'route resume'. Another 'route pause' replaces the page and the
    addresses. The default is the compose project's stack.
    """
    name = chosen_project().stack() if target is None else target
    for url in current().client.routes.pause(name, page=page or b"", allow=allowed):
        echo(f"Paused {url}")
    note(f"'swarm-cli route resume {name}' ends the pause.")


@click.command()
@_target_argument
def resume(target: str | None) -> None:
    """End the pause of a host, or all pauses of a stack.

    The default is the compose project's stack.
    """
    name = chosen_project().stack() if target is None else target
    echo(f"Resumed {name}" if current().client.routes.resume(name) else f"{name} was not paused.")
