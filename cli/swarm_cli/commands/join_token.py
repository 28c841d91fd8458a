"""`swarm-cli join-token`: what makes a machine a node."""

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import click
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.defaults import API_PORT
from swarm_api.files.user_text import read_value
from swarm_api.text.enums import from_label, label, labels
from swarm_api.types_pb2 import NodeRole

from swarm_cli.errors import CliError, InputError
from swarm_cli.flags.common import each, format_option, quiet_option, wide_option
from swarm_cli.flags.param_type import DURATION, Number
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import minute
from swarm_cli.session import current

_Command = TypeVar("_Command", bound=Callable[..., Any])
_ROLES = labels(NodeRole)
_LONGEST_TOKEN_BYTES = 4096


def token_options(command: _Command) -> _Command:
    """`--token` and `--token-file`, for `read_token`."""
    command = click.option(
        "--token-file",
        metavar="FILE|-",
        help="Read the join token from a file or standard input, to keep it out of the process list.",
    )(command)
    return click.option("--token", metavar="TOKEN", help="Join token; 'swarm-cli join-token' on a manager prints it.")(
        command
    )


def read_token(token: str | None, token_file: str | None) -> str:
    """The token of these options, one of which is given; CliError unless it has the form of a join token."""
    from swarm_api.security.join_token import JoinToken, TokenError

    if token is not None and token_file is not None:
        raise click.UsageError("give --token or --token-file, not both")
    text = _from_file(token_file) if token_file is not None else token or ""
    try:
        JoinToken.parse(text)
    except TokenError as error:
        raise CliError(error.sentence) from error
    return text


def _from_file(path: str) -> str:
    try:
        return read_value(path, _LONGEST_TOKEN_BYTES)
    except OSError as error:
        raise InputError(f"The token file {path} cannot be read: {error.strerror}.") from error


class _CommandFirst(click.Group):
    """Options may stand before the subcommand: `join-token -q worker`."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Move the subcommand to the front."""
        first = next((number for number, text in enumerate(args) if text in self.commands), 0)
        return super().parse_args(ctx, args[first : first + 1] + args[:first] + args[first + 1 :])


@click.group("join-token", cls=_CommandFirst)
def join_token() -> None:
    """Manage join tokens.

    'worker' and 'manager' print the command that joins a machine with a token that ends within a day. 'create'
    creates one that lasts longer or has few uses. A token is a password: anyone who has it can join the cluster.
    """


def _printing(role: str) -> Callable[..., None]:
    def run(rotate: bool, quiet: bool) -> None:
        session = current()
        client = session.client
        if rotate:
            answer = client.rotate_join_token(worker=role == "worker", manager=role == "manager")
        else:
            answer = client.join_tokens()
        token = answer.tokens.manager if role == "manager" else answer.tokens.worker
        if quiet:
            echo(token)
        elif session.format != "table":
            document = {"token": token, "manager_addresses": list(answer.manager_addresses)}
            if answer.tokens.HasField("ends_at"):
                document["ends_at"] = answer.tokens.ends_at.ToJsonString()
            print_document(document, session.format)
        else:
            if rotate:
                echo(f"The {role} token was rotated; the old ones are no longer valid.\n")
            echo(join_text(role, token, answer.manager_addresses, answer.tokens.ends_at))

    return run


for _role in _ROLES:
    _command = click.option("--quiet", "-q", is_flag=True, help="Print only the token.")(_printing(_role))
    _command = click.option("--rotate", is_flag=True, help="Rotate the join token; the old ones become invalid.")(
        _command
    )
    join_token.command(_role, help=f"Print the command that joins a machine as a {_role}.")(format_option(_command))


@join_token.command("create")
@click.option("--role", type=click.Choice(_ROLES), default="worker", show_default=True, help="Role of the nodes.")
@click.option("--for", "valid_for", type=DURATION, help="Validity period of the token, such as 2h or 90d. Default: 1d.")
@click.option("--uses", type=Number(1, 1_000_000), help="Maximum number of machines that can join with the token.")
@click.option("--quiet", "-q", is_flag=True, help="Print only the token.")
@format_option
def create(role: str, valid_for: Any, uses: int | None, quiet: bool) -> None:
    """Create a join token that expires.

    Use it for scripts and machine images that add nodes later. The token is shown only once.
    """
    session = current()
    valid_for_s = None if valid_for is None else valid_for.ToTimedelta().total_seconds()
    made = session.client.create_join_token(from_label(NodeRole, role), valid_for_s=valid_for_s, uses=uses)
    if quiet:
        echo(made.text)
    elif session.format != "table":
        print_document(made, session.format)
    else:
        echo(join_text(role, made.text, made.manager_addresses, made.token.ends_at))
        echo(f"'swarm-cli join-token rm {made.token.id}' makes the token invalid.")


@join_token.command("ls")
@format_option
@quiet_option
@wide_option
def list_() -> None:
    """List created and earlier join tokens."""
    session = current()
    tokens = session.client.limited_join_tokens()

    def table() -> Table:
        shown = Table([Column("ID"), Column("ROLE"), Column("ENDS"), Column("USES LEFT")])
        for token in tokens:
            ends = minute(token.ends_at) if token.HasField("ends_at") else "-"
            uses_left = str(token.uses_left) if token.HasField("uses_left") else "-"
            shown.add(token.id, label(NodeRole, token.role), ends, uses_left, of=token)
        return shown

    session.show(list(tokens), table)


@join_token.command("rm")
@click.argument("ids", nargs=-1, required=True, metavar="ID...")
def remove(ids: tuple[str, ...]) -> None:
    """Remove join tokens."""

    def act(token_id: str) -> None:
        current().client.remove_join_token(token_id)
        echo(token_id)

    each(ids, "removal", act)


def join_text(role: str, token: str, managers: Sequence[str], ends_at: Timestamp) -> str:
    """What to run on the other machine."""
    address = managers[0] if managers else f"HOST:{API_PORT}"
    text = f"To add a {role} to this cluster, run as root on it:\n\n    swarm-cli join --token {token} {address}\n"
    if end := minute(ends_at):
        text += f"\nThe token works until {end}. 'swarm-cli join-token create --for 30d' makes a longer one."
    return text
