"""Says what a change to nodes costs before it is made, and drains nodes."""

import sys
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

import click
from swarm_api.client._polling import poll
from swarm_api.control_pb2 import PreviewNodeChangesResponse
from swarm_api.kinds import name_of
from swarm_api.naming import node_name
from swarm_api.specs_pb2 import NodeSpec
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN

from swarm_cli.actions.permissions import require
from swarm_cli.actions.volumes import move_volumes
from swarm_cli.actions.wait import Wait, goes_on_when_interrupted
from swarm_cli.errors import CliError
from swarm_cli.render.output import echo, warn
from swarm_cli.session import Session

_POLL_INTERVAL_S = 1.0


def warn_of(preview: PreviewNodeChangesResponse) -> None:
    """Print what the managers say would be stranded or taken down."""
    for warning in (*preview.stranded, *preview.outages):
        warn(warning)


def check_budgets(blockers: Sequence[str], delays: Sequence[str] = (), *, ignore_budget: bool) -> None:
    """Raise CliError if the managers say that disruption budgets forbid a change; only warn if they are ignored."""
    if blockers and not ignore_budget:
        cause = " ".join(blockers).removesuffix(".")
        raise CliError(f"{cause}; try again when the budget allows it, or go ahead with --ignore-budget.")
    warnings = blockers if ignore_budget else delays
    for warning in warnings:
        warn(warning)


def show_moves(preview: PreviewNodeChangesResponse) -> None:
    """Print the commands that save the stranded volumes, which work while their node is in the cluster."""
    for move in preview.moves:
        command = f"swarm-cli volume move --from {move.source} {' '.join(move.volumes)} {move.target}"
        echo(f"To move the data, run '{command}'.", err=True)


def set_drain(spec: NodeSpec) -> None:
    """Change a node's spec so that its tasks leave."""
    spec.availability = NODE_AVAILABILITY_DRAIN


def drain_nodes(
    session: Session, names: Sequence[str], wait: Wait, *, moves_volumes: bool | None, ignore_budget: bool = False
) -> None:
    """Drain nodes.  If `moves_volumes` is None, a user at a terminal is asked."""
    client = session.client
    for name in names:
        require(client, "update", "node", node_name(client.nodes.get(name)))
    preview = client.node_changes.preview_edit(names, set_drain)
    if not moves_volumes:
        warn_of(preview)
    if moves_volumes or (moves_volumes is None and _agrees_to_moves(preview)):
        if preview.move_delays:
            preview = _after_one_shots(session, names, wait)
        for volume in (client.volumes.get(name) for move in preview.moves for name in move.volumes):
            require(client, "update", "volume", volume.anonymous.service or name_of(volume))
        for move in preview.moves:  # before the drain, so that a failed move leaves its service running
            move_volumes(
                session,
                move.volumes,
                move.target,
                move.source,
                replace(wait, detach=False),
                ignore_budget=ignore_budget,
            )
        preview = client.node_changes.preview_edit(names, set_drain)
        warn_of(preview)
    elif preview.moves:
        echo(f"To move the volumes, run 'swarm-cli node drain --move-volumes {' '.join(names)}'.", err=True)
    # All nodes are judged together, so that a refusal leaves none drained.
    check_budgets(preview.blockers, preview.delays, ignore_budget=ignore_budget)
    for name in names:
        client.nodes.edit(name, set_drain, ignore_budget=ignore_budget)
    for name in names:
        if not wait.detach:
            with goes_on_when_interrupted():
                client.node_changes.wait_drained(name, wait.timeout_s, None if wait.quiet else partial(echo, err=True))
        echo(name)


def _after_one_shots(session: Session, names: Sequence[str], wait: Wait) -> PreviewNodeChangesResponse:
    """Return the preview as soon as no one-shot keeps a volume from moving. A drain before that would strand it."""
    client = session.client
    ask = partial(client.node_changes.preview_edit, names, set_drain)
    shown: set[str] = set()
    for preview in poll(ask, wait.timeout_s or None, interval_s=_POLL_INTERVAL_S, patient=client.connection):
        if not preview.move_delays:
            return preview
        for delay in sorted(set(preview.move_delays) - shown):
            warn(delay)
        shown.update(preview.move_delays)
    raise CliError("Nothing was moved or drained, because a one-shot still runs; try again when it has ended.")


def _agrees_to_moves(preview: PreviewNodeChangesResponse) -> bool:
    if not preview.moves or not sys.stdin.isatty():
        return False
    moves = "; ".join(f"{', '.join(move.volumes)} to {move.target}" for move in preview.moves)
    return click.confirm(f"Move {moves} before the drain? Tasks stop while their data are copied.", err=True)
