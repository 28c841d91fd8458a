"""`swarm-cli ca`: the cluster's certificate authority."""

import click
from swarm_api.ca_pb2 import GetCaRotationResponse
from swarm_api.text.enums import label

from swarm_cli.actions.ca_rotation import follow, names
from swarm_cli.actions.wait import Wait
from swarm_cli.flags.common import format_option, wait_limits
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import current


@click.group()
def ca() -> None:
    """Manage the cluster's certificate authority (CA)."""


@ca.command("rotate")
@click.option(
    "--force", "-f", is_flag=True, help="Do not wait for nodes that are down; they need 'swarm-cli rejoin' later."
)
@click.option("--detach", "-d", is_flag=True, help="Exit immediately instead of waiting for the nodes.")
@wait_limits
def rotate(force: bool, detach: bool, quiet: bool, timeout_s: float) -> None:
    """Replace the CA while the cluster runs.

    All nodes and contexts in use get new certificates, and the old CA is trusted no more. Join tokens change, and
    users' tokens must be made again. While the CA is being replaced, this command follows the progress, and --force
    ends the wait for nodes that are down.
    """
    session = current()
    session.client.rotate_ca(force=force)
    if detach:
        echo("The CA is being replaced; 'swarm-cli ca status' shows how far it is.")
        return
    done = follow(session, Wait(detach, quiet, timeout_s))
    echo("The CA was replaced. Join tokens have changed: get them with 'swarm-cli join-token'.")
    echo("Users' tokens, and contexts that were not used meanwhile, are refused from now on: create them again with")
    echo("'swarm-cli token create' and 'swarm-cli context create'.")
    if done.down:
        echo(f"Down, and without a new certificate: {names(done.down)}; run 'swarm-cli rejoin --token TOKEN' there.")


@ca.command("status")
@format_option
def status() -> None:
    """Show whether the CA is being replaced, and which nodes that waits for."""
    session = current()
    found = session.client.ca_rotation()

    def table() -> Table:
        shown = Table([Column(""), Column("", may_wrap=True)], has_header=False)
        shown.add("CA", found.ca_digest)
        shown.add("Rotation", label(GetCaRotationResponse.Step, found.step))
        shown.add("Nodes", str(found.nodes))
        shown.add("Waiting for", names(found.waiting) or "-")
        shown.add("Down", names(found.down) or "-")
        return shown

    session.show(found, table)
