"""Tells users which images would not come back from a backup target."""

from swarm_api.client._polling import poll

from swarm_cli.render.output import echo, warn
from swarm_cli.session import current


def wait_for_images(targets: tuple[str, ...] = ()) -> None:
    """Wait for the images that are on their way to these targets, or to any, and warn of those that failed."""
    client, is_announced = current().client, False
    for listed in poll(client.backups.list, patient=client.connection):
        images = [image for image in listed.images if not targets or image.target in targets]
        if not any(image.is_under_way for image in images):
            break
        if not is_announced:
            echo("Waiting for the images that no registry has to reach the target.", err=True)
            is_announced = True
    for image in images:
        if image.warning:
            warn(image.warning)
