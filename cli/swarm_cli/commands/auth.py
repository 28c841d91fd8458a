"""`swarm-cli auth`: who you are to the cluster, and what you may do."""

import click
from swarm_api.control_pb2 import GetAccessResponse

from swarm_cli.commands.users import roles_text
from swarm_cli.errors import EXIT_FAILED
from swarm_cli.flags.common import format_option
from swarm_cli.flags.object_names import USER
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current

_ROOT = "root on a manager, who may do everything"


@click.group()
def auth() -> None:
    """Inspect your identity and permissions."""


@auth.command("whoami")
@format_option
def whoami() -> None:
    """Show your user name, groups and roles."""
    access = current().client.access()
    table = Table([Column(""), Column("", may_wrap=True)], has_header=False)
    table.add("User", access.user or _ROOT)
    if access.user:
        table.add("Groups", ", ".join(access.groups) or "none")
        table.add("Roles", roles_text(access.roles) or "none")
    current().show(access, lambda: table)


@auth.command("can-i")
@click.argument("verb", required=False)
@click.argument("kind", required=False)
@click.argument("name", required=False, default="")
@click.option("--list", "-l", "show_all", is_flag=True, help="List all permissions.")
@click.option("--user", type=USER, default="", metavar="NAME", help="Check the permissions of another user.")
@format_option
@click.pass_context
def can_i(ctx: click.Context, verb: str | None, kind: str | None, name: str, show_all: bool, user: str) -> None:
    """Check whether an action is allowed.

    The exit code is 0 if it is, and 1 if not.

    \b
        swarm-cli auth can-i update service shop_web
        swarm-cli auth can-i --list
    """
    if show_all:
        access = current().client.access(user)
        current().show(access, lambda: _permissions(access))
        return
    if not verb or not kind:
        raise click.UsageError("give a verb and a kind, such as 'update service', or --list")
    answer = current().client.access(user, verb, kind, name)
    if current().format == "table":
        echo("yes" if answer.allowed else f"no: {answer.refusal}")
    else:
        print_document(answer, current().format)
    if not answer.allowed:
        ctx.exit(EXIT_FAILED)


def _permissions(access: GetAccessResponse) -> Table:
    table = Table([Column(title) for title in ("NAMESPACE", "VERBS", "KINDS", "NAMES")])
    if not access.user:
        table.add("*", "*", "*", "*")
    for one in access.permissions:
        permission = one.permission
        names = ",".join(permission.names) or "*"
        table.add(one.namespace or "*", ",".join(permission.verbs), ",".join(permission.kinds), names)
    return table
