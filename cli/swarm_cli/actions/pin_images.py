"""Which image a service gets: all of its tasks run the same one, wherever and whenever they start.

Theory of operation
    A deploy pins each service to a digest: that of the latest `build` or `pull` for it, else the one that it has, else
    the one that its registry names now.  An image that nodes have under its own name was put there by people, and is
    used as it is.  What is found nowhere is built.

    `build` and `pull` change no service.  They leave the digest in the config `SERVICE.image`, where the next deploy
    finds it from any machine.  It outlasts `down`, as an image does, and no worker can forge it, as it could a tag.
"""

import contextlib
from functools import cached_property

from swarm_api.client.errors import DeniedError, PreconditionError, StreamBrokenError
from swarm_api.client.resources import make_filter
from swarm_api.images.image_names import (
    all_names,
    digest_in,
    is_digest,
    listed_name,
    local_name,
    make_pin,
    pinned_digest,
    pinned_name,
)
from swarm_api.images_pb2 import NodeImages
from swarm_api.kinds import name_of
from swarm_api.naming import shortened
from swarm_api.objects_pb2 import Config
from swarm_api.releases import Release
from swarm_api.spec.validation import problems
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_cli.render.output import warn
from swarm_cli.session import Session

_NOTE_LABEL = "swarm.image.of"


class Pins:
    """What the cluster knows about the images of services; each fact is read once."""

    def __init__(self, session: Session) -> None:
        self._client = session.client

    def pin(self, spec: ServiceSpec) -> None:
        """Pin a service to what its registry has now, unless it is to use the nodes' image; a failure is a warning."""
        container, policy = spec.task.container, spec.task.container.pull_policy
        is_there = policy == ContainerSpec.PULL_POLICY_MISSING and listed_name(container.image) in self._reported
        if is_there or policy == ContainerSpec.PULL_POLICY_NEVER or is_digest(container.image):
            container.image_pin = ""
        elif self.are_supported and not any(problems(spec)) and (why := self.resolve(spec)):
            if policy == ContainerSpec.PULL_POLICY_MISSING and self.holders(container.image):  # not reported yet
                container.image_pin = ""
                return
            kept = "keeps its digest" if local_name(container) != container.image else "is not pinned to a digest"
            warn(f"The service {spec.annotations.name} {kept}. {why}")

    def resolve(self, spec: ServiceSpec) -> str:
        """Pin a service to what its registry has now; why that failed, or nothing."""
        container = spec.task.container
        try:
            digest = self._client.registries.resolve(spec.annotations.name, container.image)
        except (PreconditionError, StreamBrokenError) as error:
            return str(error)
        except DeniedError:
            return ""  # so will the deploy be, unless it leaves this service as it is
        container.image_pin = make_pin(container.image, digest)
        return ""

    def is_on_nodes(self, image: str, *, verified: bool) -> bool:
        """Whether a node has an image of this name.  Reports are up to a minute old; `verified` asks the nodes."""
        if verified and self._listed and not any(node.problem for node in self._listed):
            return bool(self.holders(image))
        return listed_name(image) in self._reported or bool(self.holders(image))

    def holders(self, image: str) -> list[NodeImages]:
        """The nodes that have an image of this name now."""
        name = listed_name(image)
        return [node for node in self._listed if any(name in all_names(one) for one in node.images)]

    def unneeded_pins(self, image: str) -> set[str]:
        """What nodes call the digests of an image that no service and no rollback needs."""
        names = {name for node in self._listed for one in node.images if not one.is_kept for name in one.names}
        return {name for name in names if digest_in(name) and name == pinned_name(listed_name(image), digest_in(name))}

    def noted(self, service: str, image: str) -> str:
        """The digest of the latest build or pull of the image for this service; empty: there was none."""
        return pinned_digest(image, self._notes.get(_note_name(service), Config()).spec.data.decode(errors="replace"))

    def note(self, service: str, image: str, digest: str) -> None:
        """Leave a digest for the next deploy of the service."""
        spec = ConfigSpec(data=make_pin(image, digest).encode())
        spec.annotations.name, spec.annotations.labels[_NOTE_LABEL] = _note_name(service), service
        if spec.annotations.name in self._notes:
            self._client.configs.update(spec.annotations.name, spec)
        else:
            self._client.configs.create(spec)

    def renew_note(self, spec: ServiceSpec) -> None:
        """Keep an earlier build or pull from taking the place of the service's pin in the next deploy."""
        service, image = spec.annotations.name, spec.task.container.image
        if self.noted(service, image) and (digest := pinned_digest(image, spec.task.container.image_pin)):
            self.note(service, image, digest)

    def forget(self, service: str) -> None:
        """Remove what `note` left."""
        if (found := self._notes.get(_note_name(service))) is not None:
            self._client.configs.remove(found.id)

    @cached_property
    def are_supported(self) -> bool:
        """False during an upgrade from a release without pins."""
        with contextlib.suppress(DeniedError):
            return self._client.connection.cluster_version() >= Release(0, 2)
        return True

    @cached_property
    def _notes(self) -> dict[str, Config]:
        with contextlib.suppress(DeniedError):  # such a user cannot leave one either
            return {name_of(one): one for one in self._client.configs.list(make_filter(labels={_NOTE_LABEL: ""}))}
        return {}

    @cached_property
    def _reported(self) -> set[str]:
        with contextlib.suppress(DeniedError):  # then registries are asked
            ready = [node for node in self._client.nodes.list() if node.status.state == NODE_STATE_READY]
            return {name for node in ready for one in node.description.images for name in one.names}
        return set()

    @cached_property
    def _listed(self) -> list[NodeImages]:
        with contextlib.suppress(DeniedError):
            return self._client.images.list()
        return []


def _note_name(service: str) -> str:
    return shortened(f"{service}.image")
