"""Images from this machine's engine to the nodes: for `image push`, and for compose files with `build`."""

import tempfile
from collections.abc import Iterable
from pathlib import Path

from swarm_api.client.errors import NotFoundError
from swarm_api.images.image_names import digest_of
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.naming import node_name
from swarm_api.states import has_engine

from swarm_cli.errors import CliError
from swarm_cli.local import docker
from swarm_cli.render.output import echo, one_line
from swarm_cli.session import Session


def push_images(session: Session, names: Iterable[str]) -> dict[str, str]:
    """Put images of this machine on all nodes that are ready; the id of each."""
    return {name: _push(session, name) for name in names}


def spread_image(session: Session, name: str, image_id: str = "", *, from_manager: bool = False) -> None:
    """Put an image that a node has on all that are ready, and show the progress; NotFoundError when none has it."""
    failed = []
    for answer in session.client.images.spread(name, image_id, from_manager=from_manager):
        if answer.error:
            failed.append(f"{answer.node} ({answer.error.rstrip('.')})")
        else:
            echo(f"{name}: {answer.node} has {'it' if answer.is_done else one_line(answer.text)}", err=True)
    if failed:
        raise CliError(f"The image {name} is not on {', '.join(sorted(failed))}; run the command again to continue.")


def _push(session: Session, name: str) -> str:
    image_id = docker.image_id(name)
    if not image_id:
        raise CliError(f"This machine has no image {name}, or you cannot use its Docker; see 'docker image ls'.")
    try:
        spread_image(session, name, image_id, from_manager=True)  # a worker could claim it, and never deliver
    except (NotFoundError, CliError):  # no manager has it, or none that delivers it
        image_id = _upload(session, name)
        spread_image(session, name, image_id)
    return image_id


def _upload(session: Session, name: str) -> str:
    """Send an image to one node, a manager if possible; its id."""
    from swarm_api.images.image_archive import SavedImage  # tarfile takes a while to import

    nodes = list(filter(has_engine, session.client.nodes.list()))
    if not nodes:
        raise CliError("No node is ready to take images; 'swarm-cli node ls' says why.")
    node = min(nodes, key=lambda one: (one.description.disk.is_full, not one.manager_address, node_name(one)))
    try:
        with tempfile.NamedTemporaryFile(prefix="swarm-image-") as file:
            file.writelines(docker.save(name))
            file.flush()
            saved = SavedImage(Path(file.name))
            sent_bytes = session.client.images.upload(ImageOnNode(node_id=node.id, name=name), saved)
    except OSError as error:
        raise CliError(f"The image {name} cannot be exported to {tempfile.gettempdir()}: {error}.") from error
    echo(f"{name}: sent {sent_bytes / 1e6:.0f} MB to {node_name(node)}", err=True)
    return digest_of(saved.config)
