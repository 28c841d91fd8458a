"""The class with which release 0.2 chooses images. Commands leave that to the managers."""

from functools import cached_property

from swarm_api.client.compat.images import ClientFacts
from swarm_api.control_pb2 import CreateServiceRequest
from swarm_api.images import choice
from swarm_api.images.image_names import digest_in, listed_name, make_pin, pinned_digest, pinned_name
from swarm_api.images.notes import note_name
from swarm_api.images_pb2 import NodeImages
from swarm_api.releases import Release
from swarm_api.specs_pb2 import ServiceSpec

from swarm_cli.render.output import warn
from swarm_cli.session import Session


class Pins:
    """What the cluster knows about the images of services; each fact is read once."""

    def __init__(self, session: Session) -> None:
        self._client = session.client
        self._facts = ClientFacts(session.client.connection)

    @cached_property
    def are_supported(self) -> bool:
        """Return False during an upgrade from a release without pins."""
        return self._client.connection.cluster_version() >= Release(0, 2)

    def pin(self, spec: ServiceSpec) -> None:
        """Give a service the pin that a new one would get. A failure is a warning."""
        request = CreateServiceRequest(spec=spec)
        request.spec.task.container.image_pin = ""
        for wish in choice.wishes(request, self._facts) if self.are_supported else ():
            chosen = choice.choose(wish, self._facts, choice.built_images([wish]))
            choice.pin_all([wish], [chosen])
            if chosen.warning:
                warn(chosen.warning)
            else:
                spec.task.container.image_pin = wish.spec.task.container.image_pin

    def resolve(self, spec: ServiceSpec) -> str:
        """Pin a service to what its registry has now. Return why that failed, or nothing."""
        container = spec.task.container
        resolved = self._facts.resolve(spec.annotations.name, container.image)
        if resolved.digest:
            container.image_pin = make_pin(container.image, resolved.digest)
        return resolved.problem

    def is_on_nodes(self, image: str, *, verified: bool) -> bool:
        """Say whether a node has the image. Reports are up to a minute old; `verified` asks the nodes."""
        if verified and self._facts.listed and not any(node.problem for node in self._facts.listed):
            return bool(self.holders(image))
        return self._facts.is_on_nodes(image)

    def holders(self, image: str) -> list[NodeImages]:
        """Return the nodes that have an image of this name."""
        node_ids = self._facts.holders(image)
        return [node for node in self._facts.listed if node.node_id in node_ids]

    def unneeded_pins(self, image: str) -> set[str]:
        """Return the nodes' names for the digests of an image that no service and no rollback needs."""
        copies = (copy for node in self._facts.listed for copy in node.images if not copy.is_kept)
        names = {name for copy in copies for name in copy.names if digest_in(name)}
        return {name for name in names if name == pinned_name(listed_name(image), digest_in(name))}

    def noted(self, service: str, image: str) -> str:
        """Return the digest of the latest build or pull for this service, or nothing."""
        return self._facts.noted(service, image)

    def note(self, service: str, image: str, digest: str) -> None:
        """Leave a digest for the next deploy of the service."""
        self._client.images.note(service, image, digest)

    def renew_note(self, spec: ServiceSpec) -> None:
        """Keep an earlier build or pull from replacing the service's pin in the next deploy."""
        service, image = spec.annotations.name, spec.task.container.image
        if self.noted(service, image) and (digest := pinned_digest(image, spec.task.container.image_pin)):
            self.note(service, image, digest)

    def forget(self, service: str) -> None:
        """Remove what `note` left."""
        if (config := self._facts.notes.get(note_name(service))) is not None:
            self._client.configs.remove(config.id)
