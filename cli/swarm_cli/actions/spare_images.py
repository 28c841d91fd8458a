"""Waits until the images that a deploy has built no longer depend on their builder."""

from collections.abc import Collection
from contextlib import suppress

from swarm_api.client._polling import poll
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError

from swarm_cli.render.output import note, warn

MAX_WAIT_S = 60.0
_SILENT_POLLS = 15  # about three seconds


def wait_for_spare_images(client: Client, service_ids: Collection[str], timeout_s: float = MAX_WAIT_S) -> None:
    """Return when the managers copy no image of these services; with a warning if that takes too long."""
    with suppress(ClientError):  # the deploy has succeeded, and the copies need no client
        for number, info in enumerate(poll(client.info, timeout_s)):
            if set(service_ids).isdisjoint(info.services_awaiting_spare):
                return
            if number == _SILENT_POLLS:
                note("Waiting until another node has a spare copy of the built image.")
        warn("An image has no spare copy on another node yet; 'swarm-cli info' warns until it has one.")
