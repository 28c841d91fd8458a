"""`swarm-cli token`: certificates of users, for CI and for contexts."""

import sys
from pathlib import Path

import click
from google.protobuf.duration_pb2 import Duration
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.client.user_token import USER_TOKEN_DAYS, make_user_token
from swarm_api.control_pb2 import ListUsersResponse
from swarm_api.defaults import SSO_TOKEN_DAYS
from swarm_api.files.user_text import read_value
from swarm_api.objects_pb2 import User, UserCertificate

from swarm_cli.actions._manager_addresses import addresses_to_pass_on
from swarm_cli.errors import InputError
from swarm_cli.flags.common import each, format_option, quiet_option, wide_option
from swarm_cli.flags.object_names import USER
from swarm_cli.flags.param_type import DURATION
from swarm_cli.local.grpc_folder import write_grpc_folder
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.render.units import ago, minute
from swarm_cli.session import current

_ID_LENGTH = 12
_MAX_TOKEN_BYTES = 1024 * 1024


@click.group()
def token() -> None:
    """Manage user tokens for CI and other programs."""


@token.command("create")
@click.option(
    "--user", type=USER, default="", metavar="NAME", help="User to create the token for. Default: the current user."
)
@click.option(
    "--for",
    "valid_for",
    type=DURATION,
    default=f"{USER_TOKEN_DAYS}d",
    show_default=True,
    help="Validity period of the token.",
)
@click.option("--name", default="", metavar="TEXT", help="Description of the token, shown by 'token ls'.")
def create(user: str, valid_for: Duration, name: str) -> None:
    """Create a token and print it.

    The token is a password: anyone who has it has its user's permissions. It is shown only once. To use it, set
    SWARM_TOKEN; nothing else is needed:

    \b
        SWARM_TOKEN=$(cat token) swarm-cli stack deploy -c compose.yaml shop
    """
    from swarm_api.security.identity import new_key_and_csr

    key_pem, csr_pem = new_key_and_csr()
    issued = current().client.user_certificate(csr_pem, user, f"token {name}".strip(), valid_for)
    managers = addresses_to_pass_on(current(), (peer.address for peer in issued.managers))
    echo(make_user_token(managers, issued.ca_pem, issued.certificate_pem, key_pem))


@token.command("unpack")
@click.argument("folder", type=click.Path(file_okay=False, path_type=Path))
def unpack(folder: Path) -> None:
    """Write a token as the files that a gRPC client needs.

    Reads the token from standard input. FOLDER gets the certificates and the key as PEM, the managers' addresses,
    their TLS name, and the .proto files:

    \b
        swarm-cli token create --user ci | swarm-cli token unpack ./swarm
    """
    if sys.stdin.isatty():
        raise click.UsageError("pipe a token into this command, as from 'swarm-cli token create'")
    try:
        token = read_value("-", _MAX_TOKEN_BYTES)
    except OSError as error:
        raise InputError(f"The token cannot be read from standard input: {error.strerror}.") from error
    echo(write_grpc_folder(token, folder))


@token.command("ls")
@format_option
@quiet_option
@wide_option
def list_() -> None:
    """List unexpired tokens, contexts and web sessions."""
    users = current().client.users.list()
    table = Table([Column(title) for title in ("ID", "USER", "FOR", "CREATED", "ENDS")])
    for user in users:
        for one in user.certificates:
            ends = "revoked" if one.HasField("revoked_at") else minute(_end(user, one))
            name = user.spec.annotations.name
            table.add(one.fingerprint[:_ID_LENGTH], name, one.name, ago(one.issued_at), ends, of=one)
    current().show(ListUsersResponse(users=users), lambda: table)


def _end(user: User, certificate: UserCertificate) -> Timestamp:
    """Return when it ends, unless its user logs in again by single sign-on."""
    if not user.oidc.HasField("last_login_at"):
        return certificate.ends_at
    lapse_s = user.oidc.last_login_at.seconds + SSO_TOKEN_DAYS * 86_400
    return Timestamp(seconds=min(lapse_s, certificate.ends_at.seconds))


@token.command("rm")
@click.argument("ids", nargs=-1, required=True, metavar="ID...")
def remove(ids: tuple[str, ...]) -> None:
    """Revoke tokens, contexts and web sessions immediately."""

    def revoke(fingerprint: str) -> None:
        current().client.revoke_certificate(fingerprint)
        echo(fingerprint)

    each(ids, "revocation", revoke)
