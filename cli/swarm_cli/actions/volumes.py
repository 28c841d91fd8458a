"""Following the move of a volume, which the cluster carries out on its own."""

import time
from collections.abc import Sequence

from swarm_api.client.client import Client
from swarm_api.client.errors import NotConvergedError
from swarm_api.client.resources import make_filter
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.states import is_moving

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted, wait_for
from swarm_cli.errors import CliError
from swarm_cli.former_names import keep_former_names
from swarm_cli.render.output import echo, warn
from swarm_cli.render.volumes import move_text, shown_name, volume_users
from swarm_cli.session import Session

_POLL_INTERVAL_S = 0.1
_LEFTOVER_TIMEOUT_S = 15.0


def move_volumes(
    session: Session, names: Sequence[str], node: str, source: str, wait: Wait, *, ignore_budget: bool = False
) -> None:
    """Move volumes to a node, and wait until their services run there."""
    client = session.client
    if (move_id := client.volumes.move(names, node, source, ignore_budget=ignore_budget)) and not wait.detach:
        with goes_on_when_interrupted():
            moved = follow_move(client, names, move_id, wait.timeout_s, quiet=wait.quiet)
        try:
            wait_for(session, services_of(client, moved), wait)
        except NotConvergedError:
            for name in names:
                echo(f"{name}: moved to {node}, but not all tasks of its services are ready", err=True)
            raise
    if not (wait.detach or wait.quiet):
        for name in names:
            echo(f"{name}: {'moved to' if move_id else 'nothing to copy; its place is'} {node}", err=True)


def follow_move(client: Client, names: Sequence[str], move_id: str, timeout_s: float, *, quiet: bool) -> list[Volume]:
    """Show the progress of a move, and return the volumes when they have arrived.

    CliError when the move failed; NotConvergedError after `timeout_s`, unless that is 0.
    """
    began = moving_at = time.monotonic()
    shown: dict[str, str] = {}
    while True:
        with client.connection.waiting():
            volumes = [volume for volume in map(client.volumes.get, names) if volume.move.id == move_id]
        if not volumes:
            raise CliError("Another move has followed this one; see 'swarm-cli volume ls'.")
        first = volumes[0]
        if is_moving(first):
            moving_at = time.monotonic()
            if timeout_s and moving_at - began > timeout_s:
                raise NotConvergedError(f"The move continues after {timeout_s:g} s; see 'swarm-cli volume ls'.")
            for volume in () if quiet else volumes:
                if shown.get(volume.id) != (text := move_text(volume.move)):
                    shown[volume.id] = text
                    echo(f"{shown_name(volume)}: {text}", err=True)
        elif not any(map(_has_leftover, volumes)):
            break
        elif time.monotonic() - moving_at > _LEFTOVER_TIMEOUT_S:
            warn("The copy that is no longer needed is not deleted yet; the cluster keeps trying.")
            break
        time.sleep(_POLL_INTERVAL_S)
    if first.move.phase == VolumeMove.PHASE_FAILED:
        raise CliError(f"Nothing was moved. {first.move.message}")
    return volumes


def services_of(client: Client, volumes: Sequence[Volume]) -> list[str]:
    """The ids of the replicated services that have used the volumes."""
    names = {name for volume in volumes for name in volume_users(volume)}
    found = client.services.list(make_filter(names=names)) if names else ()
    return [service.id for service in found if service.spec.HasField("replicated")]


def _has_leftover(volume: Volume) -> bool:
    return any(one.node_id in (volume.move.source_node_id, volume.move.target_node_id) for one in volume.leftovers)


keep_former_names(__name__)
