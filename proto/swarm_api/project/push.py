"""Copies images from this machine's Docker to the nodes."""

import tempfile
from pathlib import Path

from swarm_api.client.client import Client
from swarm_api.client.errors import ImageError, NotFoundError
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.project import docker
from swarm_api.project.progress import Event, Progress, ignore


def push_image(client: Client, name: str, *, progress: Progress = ignore) -> str:
    """Put an image of this machine on all nodes that are ready, and return its id. Raises ImageError."""
    image_id = docker.image_id(name)
    if not image_id:
        raise ImageError(f"This machine has no image {name}, or you cannot use its Docker; see 'docker image ls'.")
    try:
        spread_image(client, name, image_id, progress, from_manager=True)  # a worker could claim it, and never deliver
    except (NotFoundError, ImageError):  # no manager has it, or none that delivers it
        image_id = _upload(client, name, image_id, progress)
        spread_image(client, name, image_id, progress)
    return image_id


def spread_image(client: Client, name: str, image_id: str, progress: Progress, *, from_manager: bool = False) -> None:
    """Put an image that a node has on all that are ready. Raises NotFoundError if none has it."""
    failed = []
    for answer in client.images.spread(name, image_id, from_manager=from_manager):
        if answer.error:
            failed.append(f"{answer.node} ({answer.error.rstrip('.')})")
        elif answer.foreign_platform:
            progress(Event("step", f"{name}: {answer.node} has it, but cannot run {answer.foreign_platform}"))
        else:
            progress(Event("step", f"{name}: {answer.node} has {'it' if answer.is_done else answer.text}"))
    if failed:
        raise ImageError(f"The image {name} is not on {', '.join(sorted(failed))}; run the command again to continue.")


def _upload(client: Client, name: str, local_id: str, progress: Progress) -> str:
    """Send an image to the node that the managers choose, and return its id, which `local_id` need not be."""
    from swarm_api.images.image_archive import SavedImage  # a deploy without builds needs no archives

    nodes: list[str] = []
    try:
        with tempfile.NamedTemporaryFile(prefix="swarm-image-") as file:
            file.writelines(docker.save(local_id))  # for a name without a tag, Docker would save all tags
            file.flush()
            saved = SavedImage(Path(file.name))
            sent_bytes = client.images.upload(ImageOnNode(name=name), saved, on_node=nodes.append)
    except OSError as error:
        raise ImageError(f"The image {name} cannot be exported to {tempfile.gettempdir()}: {error}.") from error
    progress(Event("step", f"{name}: sent {sent_bytes / 1e6:.0f} MB to {nodes[0] if nodes else 'a node'}"))
    return digest_of(saved.config)
