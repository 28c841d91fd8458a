"""`swarm-cli ca`: the cluster's certificate authority."""

from collections.abc import Sequence

import click
from swarm_api.ca_pb2 import GetCaRotationResponse
from swarm_api.client._polling import poll
from swarm_api.client.errors import NotConvergedError
from swarm_api.text.enums import label

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted
from swarm_cli.flags.common import format_option, wait_limits
from swarm_cli.render.output import echo
from swarm_cli.render.text import Column, Table
from swarm_cli.session import Session, current

_SHOWN = 5
_STEPS = {
    GetCaRotationResponse.STEP_TRUST: "1/3 nodes learn to trust the new CA",
    GetCaRotationResponse.STEP_ISSUE: "2/3 nodes get certificates of the new CA",
    GetCaRotationResponse.STEP_NONE: "3/3 nodes forget the old CA",
}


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
    """Rotate the CA of a running cluster.

    All nodes and contexts in use get new certificates, and the old CA is no longer trusted. Join tokens change, and
    user tokens must be recreated. If a rotation is in progress, this command follows it; use --force to stop waiting
    for nodes that are down.
    """
    session = current()
    session.client.rotate_ca(force=force)
    if detach:
        echo("The CA is being replaced; 'swarm-cli ca status' shows how far it is.")
        return
    done = _follow(session, Wait(detach, quiet, timeout_s))
    echo("The CA was replaced. Join tokens have changed: get them with 'swarm-cli join-token'.")
    echo("Users' tokens, and contexts that were not used meanwhile, are refused from now on: create them again with")
    echo("'swarm-cli token create' and 'swarm-cli context create'.")
    if done.down:
        echo(f"Down, and without a new certificate: {_names(done.down)}; run 'swarm-cli rejoin --token TOKEN' there.")


@ca.command("status")
@format_option
def status() -> None:
    """Show the progress of a CA rotation."""
    session = current()
    found = session.client.ca_rotation()

    def table() -> Table:
        shown = Table([Column(""), Column("", may_wrap=True)], has_header=False)
        shown.add("CA", found.ca_digest)
        shown.add("Rotation", label(GetCaRotationResponse.Step, found.step))
        shown.add("Nodes", str(found.nodes))
        shown.add("Waiting for", _names(found.waiting) or "-")
        shown.add("Down", _names(found.down) or "-")
        return shown

    session.show(found, table)


@goes_on_when_interrupted()
def _follow(session: Session, wait: Wait) -> GetCaRotationResponse:
    """Show the steps until the old CA is gone; NotConvergedError after the timeout."""
    client, last = session.client, ""
    for found in poll(client.ca_rotation, wait.timeout_s or None, patient=client.connection):
        is_over = found.step == GetCaRotationResponse.STEP_NONE
        if is_over and not found.waiting:
            return found
        line = _line(found)
        if line != last and not wait.quiet:
            echo(line, err=True)
        last = line
    raise NotConvergedError(f"The CA is not replaced yet ({line}); it continues: see 'swarm-cli ca status'.")


def _line(found: GetCaRotationResponse) -> str:
    missing = len(found.waiting) + len(found.down)
    text = f"{_STEPS[found.step]}: {found.nodes - missing} of {found.nodes}"
    if found.step == GetCaRotationResponse.STEP_ISSUE and found.down and not found.waiting:
        return (
            f"{text}; waiting for {_names(found.down)}, which is down: start it, remove it, or end without it with "
            "'swarm-cli ca rotate --force'"
        )
    return text


def _names(listed: Sequence[str]) -> str:
    """The first few names."""
    return ", ".join(listed[:_SHOWN]) + (f" and {len(listed) - _SHOWN} more" if len(listed) > _SHOWN else "")
