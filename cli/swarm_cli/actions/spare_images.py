"""Waits until the images that a deploy has built no longer depend on their builder."""

import time
from collections.abc import Collection
from contextlib import suppress

from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError

from swarm_cli.render.output import warn

MAX_WAIT_S = 60.0
_POLL_INTERVAL_S = 0.5


def wait_for_spare_images(client: Client, service_ids: Collection[str], timeout_s: float = MAX_WAIT_S) -> None:
    """Return when the managers copy no image of these services; with a warning if that takes too long."""
    give_up_at = time.monotonic() + timeout_s
    with suppress(ClientError):  # the deploy has succeeded, and the copies need no client
        while set(service_ids).intersection(client.info().services_awaiting_spare):
            if time.monotonic() >= give_up_at:
                warn("An image has no spare copy on another node yet; 'swarm-cli info' warns until it has one.")
                return
            time.sleep(_POLL_INTERVAL_S)
