"""Which images on the nodes a team may have without asking a registry.

Theory of operation
    All namespaces share the nodes' engines, so a name or an id says nothing about whose an image is. Three things do:

    * The state has the images of the team's services, and the notes of its builds and pulls. Both were checked when
      they were written.
    * A build has a label with its service, which stays with the image when the stack is gone.
    * A name that no pull and no project's build has given comes from someone who may put images on nodes.

    Any other image needs the word of its registry (`relay/image_access.py`).
"""

from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property

from swarm_api.images.image_names import (
    SPARE_PREFIX,
    digest_in,
    is_digest,
    listed_name,
    needed_images,
    parse_image,
    pinned_name,
)
from swarm_api.images.notes import NOTE_LABEL, is_down_note, noted_name
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.kinds import NODE, SERVICE, name_of
from swarm_api.objects_pb2 import Service

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.images import versions_of
from swarm_manager.core.access.teams import is_team
from swarm_manager.core.state.snapshot import View


def guards_images(view: View, allowed: Grants) -> bool:
    """Say whether the caller gets only some images. Who may update all nodes can name and replace any of them."""
    return is_team(view, allowed) and not allowed.may_all("update", NODE.noun)


def node_name_of(image: str) -> str:
    """Return the one form of an image's name or id that the rules compare, and that nodes find."""
    return image if is_digest(image) else listed_name(pinned_name(image, digest_in(image)))


@dataclass(slots=True)
class Copy:
    """What the nodes say of one image."""

    id: str
    names: set[str] = field(default_factory=set)
    pulled_names: set[str] = field(default_factory=set)
    built_for: str = ""

    def add(self, answer: ImageOnNode) -> None:
        """Add the answer of a node that has the image."""
        self.names.update(map(node_name_of, answer.origin.names))
        self.pulled_names.update(answer.origin.pulled_names)
        self.built_for = self.built_for or answer.origin.built_for

    @property
    def registry_names(self) -> list[str]:
        """The names under which it came from registries. A build or a push is pinned by its id instead."""
        pinned = (name for name in self.names if digest_in(name) not in ("", self.id))
        return [*sorted(pinned), *sorted(self.pulled_names)]

    @property
    def given_names(self) -> set[str]:
        """The names that a person has given it."""
        pulled = {parse_image(name).repository for name in self.registry_names}
        plain = (name for name in self.names if not digest_in(name) and not name.startswith(SPARE_PREFIX))
        return {name for name in plain if parse_image(name).repository not in pulled}


class TeamImages:
    """The rules for one team and one state."""

    def __init__(self, view: View, allowed: Grants) -> None:
        self._view = view
        self._allowed = allowed

    def has(self, image: str) -> bool:
        """Say whether the team has run, built or pulled exactly this name or id."""
        return image in self._own_digests or node_name_of(image) in self._own_names

    def owns(self, copy: Copy) -> bool:
        """Say whether the team has run, built or pulled this image, under whichever name."""
        is_own_build = bool(copy.built_for) and self.deploys(copy.built_for)
        return is_own_build or copy.id in self._own_digests or not copy.names.isdisjoint(self._own_names)

    def is_pushed(self, copy: Copy) -> bool:
        """Say whether an admin has put this image on the nodes for everyone."""
        return bool(copy.given_names) and not copy.built_for and copy.id not in self._builds_of_others

    def deploys(self, service: str) -> bool:
        """Say whether the service of this name is the team's."""
        return any(self._allowed.may(verb, SERVICE.noun, service) for verb in ("create", "update"))

    @cached_property
    def _own_names(self) -> set[str]:
        services = (service for service in self._view.services.values() if self.deploys(name_of(service)))
        names = {name for service in services for name in _images_of(service)}
        for config in self._view.configs.values():
            if noted_name(config) and self.deploys(config.spec.annotations.labels[NOTE_LABEL]):
                names.add(noted_name(config))
        return names

    @cached_property
    def _own_digests(self) -> set[str]:
        return set(map(digest_in, self._own_names)) - {""}

    @cached_property
    def _builds_of_others(self) -> set[str]:
        """The ids of builds without a label: from before the cluster had teams, or from a user's own Docker."""
        ids = set()
        for note in self._view.configs.values():
            if not noted_name(note) or is_down_note(note):
                continue
            ids.add(digest_in(noted_name(note)))
            service = self._view.named(SERVICE, note.spec.annotations.labels[NOTE_LABEL])
            if service is not None and service.seen_images.is_built:
                containers = (spec.container for spec in versions_of(service))
                earlier = (one.image_pin for one in containers if one.image == service.seen_images.name)
                ids.update(pin.rpartition("@")[2] for pin in earlier)
        return ids


def _images_of(service: Service) -> Iterator[str]:
    """Yield the images of all kept versions of the service. Of a pinned one, the plain name may be another image."""
    for spec in versions_of(service):
        if spec.container.image:
            yield from map(node_name_of, needed_images(spec.container))
