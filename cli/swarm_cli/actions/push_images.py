"""Images from this machine's engine to the nodes: for `image push`, and for compose files with `build`."""

import tempfile
from collections.abc import Iterable, Sequence
from pathlib import Path

from swarm_api.client.errors import NotFoundError
from swarm_api.client.resources import make_filter
from swarm_api.compose.convert_build import Build
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.image_names import digest_of
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.naming import IMAGE_ID_LABEL, STACK_LABEL, node_name
from swarm_api.types_pb2 import NodeState

from swarm_cli.errors import CliError
from swarm_cli.local import docker
from swarm_cli.render.output import echo, one_line
from swarm_cli.session import Session


def push_images(session: Session, names: Iterable[str]) -> dict[str, str]:
    """Put images of this machine on all nodes that are ready; the id of each."""
    return {name: _push(session, name) for name in names}


def spread_image(session: Session, name: str, image_id: str = "") -> None:
    """Put an image that a node has on all that are ready, and show the progress; NotFoundError when none has it."""
    failed = []
    for answer in session.client.images.spread(name, image_id):
        if answer.error:
            failed.append(f"{answer.node} ({answer.error.rstrip('.')})")
        else:
            echo(f"{name}: {answer.node} has {'it' if answer.is_done else one_line(answer.text)}", err=True)
    if failed:
        raise CliError(f"The image {name} is not on {', '.join(sorted(failed))}; run the command again to continue.")


def _push(session: Session, name: str) -> str:
    image_id = docker.image_id(name)
    if not image_id:
        raise CliError(f"This machine has no image {name}; 'docker image ls' lists those that it has.")
    try:
        spread_image(session, name, image_id)
    except (NotFoundError, CliError):  # no node has it, or none that delivers it
        image_id = _upload(session, name)
        spread_image(session, name, image_id)
    return image_id


def _upload(session: Session, name: str) -> str:
    """Send an image to one node, a manager if possible; its id."""
    from swarm_api.image_archive import SavedImage  # tarfile takes a while to import

    nodes = [
        node
        for node in session.client.nodes.list()
        if node.status.state == NodeState.NODE_STATE_READY and not node.description.engine_error
    ]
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


def make_images(session: Session, builds: Sequence[Build], *, always: bool) -> None:
    """Build the images that services need, and put them on the nodes.

    An image that its service names may be in a registry, so it is built only with `always`; others when this machine
    does not have them, too.
    """
    wanted = [one for one in builds if always or not one.is_named]
    for one in wanted:
        if always or not docker.image_id(one.image):
            docker.build(one.image, one.arguments, one.dockerfile)
    if wanted:
        push_images(session, dict.fromkeys(one.image for one in wanted))


def note_images(session: Session, builds: Sequence[Build], request: DeployStackRequest, *, built: bool) -> None:
    """Label the containers with the ids of their images, so that a new build replaces the tasks.

    An image that is not from this machine keeps the label that its service has.  `built`: all are from here.
    """
    services = {spec.annotations.name: spec for spec in request.services}
    deployed = session.client.services.list(make_filter(labels={STACK_LABEL: request.name}))
    known = {one.spec.annotations.name: one.spec.task.container for one in deployed}
    for one in builds:
        found = docker.image_id(one.image) if built or not one.is_named else ""
        before = known.get(one.service)
        if not found and before is not None and before.image == one.image:
            found = before.labels.get(IMAGE_ID_LABEL, "")
        if found:
            services[one.service].task.container.labels[IMAGE_ID_LABEL] = found
