"""`swarm-cli context`: named connections to clusters, for machines outside of them."""

import json
import sys
from pathlib import Path

import click
from swarm_api.client.access import (
    CONTEXT_FILE,
    Context,
    Credentials,
    contexts_folder,
    current_context,
    find_access,
    parse_addresses,
)
from swarm_api.client.access import context as find_context
from swarm_api.files.user_text import read_text

from swarm_cli.actions._manager_addresses import addresses_to_pass_on
from swarm_cli.errors import CliError
from swarm_cli.flags.common import format_option, quiet_option, wide_option
from swarm_cli.local import contexts
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table, print_table
from swarm_cli.session import current

_EXPORTED_BYTES = 1024 * 1024


@click.group()
def context() -> None:
    """Manage contexts: named connections to clusters.

    To use a cluster from a machine that is not one of its nodes, create a context on a manager and import it:

    \b
        ssh root@manager 'swarm-cli context create laptop >&2 && swarm-cli context export laptop -' \\
            | swarm-cli context import prod -
        swarm-cli --context prod node ls
    """


@context.command("create")
@click.argument("name")
@click.option("--user", metavar="NAME", help="User to create the certificate for. Default: the current user.")
def create(name: str, user: str | None) -> None:
    """Create a context with a new certificate.

    The context has its user's permissions. On a manager, root is the user 'admin'.
    """
    from swarm_api.security.identity import new_key_and_csr

    made = find_context(name)
    _refuse_existing(made)
    key_pem, csr_pem = new_key_and_csr()
    session = current()
    issued = session.client.user_certificate(csr_pem, user or "", f"context {name}")
    advertised = (peer.address for peer in issued.managers)
    addresses = parse_addresses(session.managers) or addresses_to_pass_on(session, advertised)
    contexts.store(made, addresses, Credentials(issued.ca_pem, issued.certificate_pem, key_pem))
    echo(f"Context {name} created; use it with --context {name}, or 'swarm-cli context use {name}'.")


def _refuse_existing(made: Context) -> None:
    if made.exists():
        raise CliError(f"The context {made.name!r} exists already; remove it with 'swarm-cli context rm {made.name}'.")


@context.command("ls")
@format_option
@quiet_option
@wide_option
def list_() -> None:
    """List contexts; '*' marks the current one."""
    chosen = current_context()
    try:
        folders = sorted(folder for folder in contexts_folder().iterdir() if (folder / CONTEXT_FILE).is_file())
    except OSError:
        folders = []
    found = [find_context(folder.name) for folder in folders]
    listed = [{"name": one.name, "managers": list(one.managers), "current": one.name == chosen} for one in found]
    table = Table([Column("NAME"), Column("MANAGERS", may_wrap=True)])
    for one, data in zip(found, listed, strict=True):
        table.add(f"{one.name} *" if one.name == chosen else one.name, ", ".join(one.managers), of=data)
    current().show({"contexts": listed}, lambda: table)


@context.command("show")
@click.argument("name", required=False)
@format_option
def show(name: str | None) -> None:
    """Show a context, by default the current one."""
    from swarm_api.security.identity import identify
    from swarm_api.security.join_token import IdentityError

    name = name or current_context()
    if name is None:
        raise CliError("There is no current context; name one, or set it with 'swarm-cli context use NAME'.")
    one = find_context(name)
    credentials = one.credentials()
    try:
        identity = identify(credentials.certificate_pem, credentials.ca_pem)
    except IdentityError as error:
        raise CliError(f"The context {one.name!r} cannot be used: {error}; create it again.") from error
    data = {
        "name": one.name,
        "managers": list(one.managers),
        "cluster_id": identity.cluster_id,
        "user": identity.node_id,
        "valid_until": identity.not_after.isoformat(),
    }
    if current().format != "table":
        print_document(data, current().format)
        return
    table = Table([Column(""), Column("", may_wrap=True)], has_header=False)
    for key, value in data.items():
        table.add(key.replace("_", " ").capitalize(), ", ".join(value) if isinstance(value, list) else str(value))
    print_table(table)


@context.command("use")
@click.argument("name", required=False)
@click.option("--none", is_flag=True, help="Unset the current context, and use this machine's own node.")
def use(name: str | None, none: bool) -> None:
    """Set the current context."""
    if none:
        contexts.choose(None)
        echo("Current context unset.")
        return
    if name is None:
        raise click.UsageError("give a context's name, or --none")
    find_context(name).credentials()  # a context that cannot be used is not chosen
    contexts.choose(find_context(name))
    echo(f"Current context is now {name}.")
    session = current()
    if find_access(state_dir=session.state_dir, run_dir=session.run_dir).endpoints[0].is_local:
        echo(f"On this manager, you still use its own cluster: name the context with --context {name}.")


@context.command("rm")
@click.argument("names", nargs=-1, required=True, metavar="CONTEXT...")
def remove(names: tuple[str, ...]) -> None:
    """Remove contexts from this machine.

    Their certificates remain valid until they expire, or until 'swarm-cli token rm' revokes them.
    """
    for name in names:
        one = find_context(name)
        if not one.folder.is_dir():
            raise one.missing()
        contexts.remove(one)
        echo(name)


@context.command("export")
@click.argument("name")
@click.argument("file", metavar="FILE|-")
@click.option("--docker", is_flag=True, help="Write an archive for 'docker context import'.")
def export(name: str, file: str, docker: bool = False) -> None:
    """Export a context to a file or standard output.

    The file contains the private key of the context. Use - for standard output.
    """
    from swarm_api.files.atomic_file import write_private

    one = find_context(name)
    if docker and file == "-" and sys.stdout.isatty():
        raise CliError(f"An archive is not for a terminal; name a file, or add '| docker context import {name} -'.")
    try:
        data = _exported(one, for_docker=docker)
        if file == "-":
            sys.stdout.buffer.write(data)
        else:
            write_private(Path(file).absolute(), data)
    except OSError as error:
        raise CliError(f"The context cannot be exported: {error.filename}: {error.strerror}.") from error


def _exported(exported: Context, *, for_docker: bool) -> bytes:
    if for_docker:
        from swarm_cli.local.docker_context import docker_context

        return docker_context(exported, parse_addresses(current().managers))
    document: dict[str, object] = {"managers": list(exported.managers)}
    document |= {part: (exported.folder / part).read_text() for part in contexts.FILES}
    return (json.dumps(document, indent=2) + "\n").encode()


@context.command("import")
@click.argument("name")
@click.argument("file", metavar="FILE|-")
def import_(name: str, file: str) -> None:
    """Import a context from a file or standard input.

    The file is one that 'swarm-cli context export' wrote. Use - for standard input.
    """
    made = find_context(name)
    _refuse_existing(made)
    try:
        document = json.loads(read_text(file, _EXPORTED_BYTES))
        credentials = Credentials(*(str(document[part]).encode() for part in contexts.FILES))
        addresses = parse_addresses([str(address) for address in document["managers"]])
    except OSError as error:
        raise CliError(f"{file} cannot be read: {error.strerror}.") from error
    except (ValueError, KeyError, TypeError):
        raise CliError(f"{file} is not an exported context; 'swarm-cli context export NAME FILE' writes one.") from None
    contexts.store(made, addresses, credentials)
    echo(f"Context {name} created; use it with --context {name}, or 'swarm-cli context use {name}'.")
