"""Images from this machine's engine to the nodes: for `image push`, and for compose files with `build`."""

from collections.abc import Iterable, Sequence

from swarm_api.client.resources import make_filter
from swarm_api.compose.convert_build import Build
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.naming import IMAGE_ID_LABEL, STACK_LABEL, node_name
from swarm_api.types_pb2 import NodeState

from swarm_cli.errors import CliError
from swarm_cli.local import docker
from swarm_cli.render.output import echo
from swarm_cli.session import Session


def push_images(session: Session, names: Iterable[str]) -> None:
    """Put images on all nodes that are ready: the first gets each from this machine, the others from that node."""
    nodes = {
        node.id: node_name(node)
        for node in session.client.nodes.list()
        if node.status.state == NodeState.NODE_STATE_READY and not node.description.engine_error
    }
    if not nodes:
        raise CliError("No node is ready to take images; 'swarm-cli node ls' says why.")
    for name in names:
        found = docker.image_id(name)
        if not found:
            raise CliError(f"This machine has no image {name}, or you cannot use its Docker; see 'docker image ls'.")
        _push(session, ImageOnNode(node_id=min(nodes, key=nodes.__getitem__), name=name, id=found), nodes)


def _push(session: Session, image: ImageOnNode, nodes: dict[str, str]) -> None:
    images = session.client.images
    was_lacking = images.load(image, lambda: docker.save(image.name))
    echo(f"{image.name}: {nodes[image.node_id]} {'has it now' if was_lacking else 'has it'}", err=True)
    failed = []
    for answer in images.copy(image, [node_id for node_id in nodes if node_id != image.node_id]):
        if answer.error:
            failed.append(f"{nodes[answer.node_id]} ({answer.error.rstrip('.')})")
        else:
            echo(f"{image.name}: {nodes[answer.node_id]} has it", err=True)
    if failed:
        raise CliError(f"The image {image.name} is not on {', '.join(failed)}; run the command again for these nodes.")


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
