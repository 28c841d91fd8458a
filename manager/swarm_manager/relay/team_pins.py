"""The last part of pinning a team's request: each of its images must be one that the team gets (`image_access.py`)."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images.choice import Choice, Request, Wish, built_images
from swarm_api.images.image_names import digest_in, listed_name, local_name, make_pin, needed_images, pinned_name
from swarm_api.images.listing import ID_PREFIX
from swarm_api.spec.validation_container import image_problems
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec

from swarm_manager.control.checks.follow_checks import calling_follow
from swarm_manager.core.access.team_images import TeamImages
from swarm_manager.core.state.snapshot import View
from swarm_manager.relay.image_access import Access, ImageAccess, refusal
from swarm_manager.relay.image_facts import ImageFacts, UnansweredError
from swarm_manager.rpc.authorization import grants


class Verdict(NamedTuple):
    """Whether a service gets an image."""

    is_granted: bool = False
    digest: str = ""  # the registry's, to which the service is pinned in place of another team's copy
    is_built_first: bool = False  # a dry run, after which the client builds the image
    why: str = ""  # the registry's answer


_SILENT = Verdict(why="The nodes or the registry did not answer in time.")


class TeamPins:
    """The check of one request, whose services have their pins."""

    def __init__(self, view: View, request: Request, facts: ImageFacts, wanted: Sequence[Wish]) -> None:
        self._view = view
        self._request = request
        self._facts = facts
        self._wanted = wanted
        self._given = {wish.spec.annotations.name for wish in wanted if wish.given}
        self._built = built_images(wanted)
        self._team = TeamImages(view, grants(view))

    def are_answered(self) -> bool:
        """Ask all questions side by side, and say whether all have their answers."""
        are_answered = True
        for spec, image in self._new_images():
            try:
                self._verdict(spec, image)
            except UnansweredError:
                are_answered = False
        return are_answered

    def apply(self, choices: Sequence[Choice]) -> None:
        """Correct the pins and the choices for the wishes, or raise RefusedError."""
        by_name = {wish.spec.annotations.name: choice for wish, choice in zip(self._wanted, choices, strict=True)}
        builders = {wish.spec.annotations.name for wish in self._built.values()}
        for spec, image in list(self._new_images()):
            name, container, verdict = spec.annotations.name, spec.task.container, self._verdict(spec, image)
            choice = by_name.get(name, Choice())
            if verdict.digest:
                choice.digest = verdict.digest
                container.image_pin = make_pin(container.image, verdict.digest)
            elif verdict.is_built_first:
                choice.is_missing |= name in builders
            elif not verdict.is_granted:
                shown = container.image if image == local_name(container) else image
                raise refusal(self._view, name, shown, verdict.why)

    def _verdict(self, spec: ServiceSpec, image: str) -> Verdict:
        return self._facts.answer(("access", spec.annotations.name, image), partial(self._judge, spec, image), _SILENT)

    def _new_images(self) -> Iterator[tuple[ServiceSpec, str]]:
        request = self._request
        for spec in request.services if isinstance(request, DeployStackRequest) else [request.spec]:
            container = spec.task.container
            # The decision refuses these two, and says why.
            if self._team.deploys(spec.annotations.name) and not any(image_problems(container.image)):
                yield from ((spec, image) for image in needed_images(container) if not self._team.has(image))

    async def _judge(self, spec: ServiceSpec, image: str) -> Verdict:
        name, container = spec.annotations.name, spec.task.container
        access = self._facts.access(self._view, self._team, name)
        found = await access.of(image)
        if found in (Access.OWN, Access.PUSHED):
            return Verdict(is_granted=True)
        if self._will_build(container, image):
            return Verdict(is_built_first=True)
        if found is Access.FOREIGN:
            is_chosen_for_it = image == local_name(container) and name not in self._given
            may_pull = container.pull_policy != ContainerSpec.PULL_POLICY_NEVER and not digest_in(container.image)
            return await _from_registry(access, container.image) if is_chosen_for_it and may_pull else Verdict()
        digest = self._facts.resolved_digest(name, container.image)
        if digest and image == pinned_name(container.image, digest):  # registries limit the number of requests
            return Verdict(is_granted=True)
        resolved = await access.ask_registry(image)
        return Verdict(bool(resolved.digest) or self._may_await(image), why=resolved.problem)

    def _will_build(self, container: ContainerSpec, image: str) -> bool:
        """Say whether this is the dry run before the image's build."""
        is_dry_run = isinstance(self._request, DeployStackRequest) and self._request.dry_run
        return is_dry_run and image == local_name(container) and listed_name(container.image) in self._built

    def _may_await(self, image: str) -> bool:
        """Say whether a follow deploys a tag that its CI has yet to push."""
        is_tag = not digest_in(image) and not ID_PREFIX.fullmatch(image)
        return is_tag and calling_follow(self._view) is not None


async def _from_registry(access: ImageAccess, image: str) -> Verdict:
    """Take what the registry has under a name that stands for another team's image on the nodes."""
    resolved = await access.ask_registry(image)
    if not resolved.digest or await access.of(pinned_name(image, resolved.digest)) is Access.FOREIGN:
        return Verdict(why=resolved.problem)
    return Verdict(is_granted=True, digest=resolved.digest)
