"""Following the move of a volume, which the cluster carries out on its own."""

from collections.abc import Sequence
from itertools import chain

from swarm_api.client._polling import poll
from swarm_api.client.client import Client
from swarm_api.client.errors import NotConvergedError
from swarm_api.client.resources import make_filter
from swarm_api.control_pb2 import GetVolumeResponse
from swarm_api.objects_pb2 import Volume, VolumeMove

from swarm_cli.actions.wait import Wait, goes_on_when_interrupted, wait_for
from swarm_cli.errors import CliError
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

    def ask() -> list[GetVolumeResponse]:
        answers = [answer for answer in map(client.volumes.get_with_verdict, names) if answer.volume.move.id == move_id]
        if not answers:
            raise CliError("Another move has followed this one; see 'swarm-cli volume ls'.")
        return answers

    shown: dict[str, str] = {}
    for latest in poll(ask, timeout_s or None, interval_s=_POLL_INTERVAL_S, patient=client.connection):
        if latest[0].move_verdict != GetVolumeResponse.MOVE_VERDICT_MOVING:
            break
        for volume in () if quiet else (answer.volume for answer in latest):
            if shown.get(volume.id) != (text := move_text(volume.move)):
                shown[volume.id] = text
                echo(f"{shown_name(volume)}: {text}", err=True)
    else:
        raise NotConvergedError(f"The move continues after {timeout_s:g} s; see 'swarm-cli volume ls'.")
    later = poll(ask, _LEFTOVER_TIMEOUT_S, interval_s=_POLL_INTERVAL_S, patient=client.connection)
    for answers in chain([latest], later):
        if all(answer.move_verdict == GetVolumeResponse.MOVE_VERDICT_AT_REST for answer in answers):
            break
    else:
        warn("The copy that is no longer needed is not deleted yet; the cluster keeps trying.")
    move = answers[0].volume.move
    if move.phase == VolumeMove.PHASE_FAILED:
        raise CliError(f"Nothing was moved. {move.message}")
    return [answer.volume for answer in answers]


def services_of(client: Client, volumes: Sequence[Volume]) -> list[str]:
    """The ids of the replicated services that have used the volumes."""
    names = {name for volume in volumes for name in volume_users(volume)}
    found = client.services.list(make_filter(names=names)) if names else ()
    return [service.id for service in found if service.spec.HasField("replicated")]
