"""Which image a service gets: all of its tasks run the same one, wherever and whenever they start.

Theory of operation
    A service is pinned to a digest, and keeps it until there is a new image of its name: one that was built or pulled
    for it (notes.py), or one that people put on the managers' machines.  Only a service without either, or with the
    pull policy `always`, takes what the registry names.  What is found nowhere has to be built.

    A name is one for the whole cluster, and any project's build may move it.  So a service with `build` goes by the
    notes of its own project, and takes an image under the plain name only while no project has a note of that name.

    "New" means that the service has not been offered it before, not that it differs from the pin.  The service
    remembers these offers outside its spec (`Service.seen_images`), so after any rollback the image that was rolled
    back is not new.

    `down` leaves the pin and the offers in a note, so the next deploy chooses as if the service had run on.

    A copy that a node pulled for a task is no offer: it only shows what the registry once had.  A caller who wants what
    the name stands for now gets the registry's word over such a copy, and over one that the service has left behind.

    A name that only workers have is not pinned: a worker must not choose what other nodes run.

    The functions are pure.  Managers apply them.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple, Protocol

from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, ServiceBuild, UpdateServiceRequest
from swarm_api.images.image_names import digest_in, listed_name, make_pin, pinned_digest, pinned_name
from swarm_api.objects_pb2 import SeenImages, Service
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec

Request = DeployStackRequest | CreateServiceRequest | UpdateServiceRequest


class Copies(NamedTuple):
    """The ids of the images that nodes have under one name."""

    trusted: frozenset[str] = frozenset()  # on the managers' machines that answer
    claimed: frozenset[str] = frozenset()  # reported by the other managers; by workers if no manager has the name
    is_portable: bool = True  # nodes of every platform in the cluster have the same trusted one


class Resolved(NamedTuple):
    """A registry's answer."""

    digest: str = ""
    problem: str = ""


class Facts(Protocol):
    """What the cluster and the registries have."""

    def service(self, name: str) -> Service | None:
        """The service with this name, unless it is being removed."""

    def taken_down(self, name: str, /) -> Service | None:
        """What `down` has noted of the service with this name: its image, pin and offers."""

    def has_started(self, service: Service, /) -> bool:
        """Whether one of its tasks runs or has completed."""

    def noted(self, service: str, image: str) -> str:
        """The digest of the latest build or pull for a service; empty if there was none."""

    def is_noted_by_others(self, service: str, image: str, /) -> bool:
        """Whether another project than that of the service has built or pulled this name."""

    def copies(self, image: str, /) -> Copies | None:
        """What nodes have under a name; None if the managers' machines do not tell."""

    def is_reported(self, image: str) -> bool:
        """Whether a node has reported this name. Reports are up to a minute old."""

    def is_on_nodes(self, image: str) -> bool:
        """Whether a node has this name now."""

    def is_from_registry(self, image: str, /) -> bool:
        """Whether the nodes have this name, plain or pinned, because the cluster pulled it."""

    def is_lost(self, service: str, image: str, digest: str, /) -> bool:
        """Whether no node has the image with this digest, and its registry refuses it."""

    def resolve(self, service: str, image: str) -> Resolved:
        """What the registry names now, asked with the service's logins."""


@dataclass(frozen=True, slots=True)
class Wish:
    """A service in a request that needs an image."""

    spec: ServiceSpec
    before: Service | None
    build: ServiceBuild | None = None
    given: str = ""  # the digest that the caller has chosen
    is_deploy: bool = False
    is_dry_run: bool = False
    is_refresh: bool = False  # the caller wants what the name stands for now
    is_pulled_once: bool = False  # its pull policy `always` is for this request alone
    shares_notes: bool = False  # a build or pull for another service of its file counts too
    is_built: bool = False  # its project has a `build` for the image, though perhaps not in this request


@dataclass(slots=True)
class Choice:
    """The image for a wish."""

    digest: str = ""  # empty: the service is not pinned
    seen: SeenImages = field(default_factory=SeenImages)
    warning: str = ""
    is_missing: bool = False  # it has to be built
    is_foreign: bool = False  # it is missing, and nodes would take another project's image of that name
    has_failed_pull: bool = False  # its policy is to ask the registry always, and that gave no digest


def wishes(request: Request, facts: Facts) -> Iterator[Wish]:
    """The services of a request whose image has to be chosen."""
    if isinstance(request, DeployStackRequest):
        builds = {build.service: build for build in request.builds}
        kept = filter(None, map(facts.service, request.keep_services))
        built_earlier = {service.seen_images.name for service in kept if service.seen_images.is_built}
        for spec in request.services:
            name = spec.annotations.name
            yield Wish(
                spec,
                facts.service(name),
                builds.get(name),
                _pin(spec),
                is_deploy=True,
                is_dry_run=request.dry_run,
                is_refresh=request.refresh_images,
                is_pulled_once=name in request.pull_once,
                shares_notes=request.as_compose,
                is_built=name in builds or spec.task.container.image in built_earlier,
            )
    elif isinstance(request, CreateServiceRequest):
        if not request.spec.task.one_off:  # it runs the image of its service
            yield Wish(request.spec, None, given=_pin(request.spec))
    elif request.HasField("spec") and (before := facts.service(request.spec.annotations.name)) is not None:
        old, new = before.spec.task, request.spec.task
        is_refresh = request.refresh_image or new.container.pull_policy != old.container.pull_policy
        is_built = before.seen_images.is_built and before.seen_images.name == new.container.image
        if (new.container.image, _pin(request.spec)) != (old.container.image, _pin(before.spec)):
            yield Wish(request.spec, before, given=_pin(request.spec), is_refresh=is_refresh, is_built=is_built)
        elif is_refresh:
            yield Wish(request.spec, before, is_refresh=True, is_built=is_built)


def choose(wish: Wish, facts: Facts, built: Collection[str]) -> Choice:
    """Choose a service's image. `built` are the images that services of the request build (`built_images`)."""
    image = wish.spec.task.container.image
    if image.startswith("sha256:"):
        return Choice(wish.given)
    if wish.build is None and listed_name(image) in built:
        return Choice(wish.given, SeenImages(name=image, is_built=True))
    return _Chooser(wish, facts).run()


def built_images(all_wishes: Sequence[Wish]) -> dict[str, Wish]:
    """The service that builds each image."""
    return {listed_name(wish.spec.task.container.image): wish for wish in all_wishes if wish.build is not None}


def pin_all(all_wishes: Sequence[Wish], choices: Sequence[Choice]) -> None:
    """Write the choices into the specs. A service whose image another one builds gets that one's."""
    for wish, choice in zip(all_wishes, choices, strict=True):
        wish.spec.task.container.image_pin = make_pin(wish.spec.task.container.image, choice.digest)
    builders = built_images(all_wishes)
    for wish in all_wishes:
        container = wish.spec.task.container
        if wish.build is None and not wish.given and (builder := builders.get(listed_name(container.image))):
            container.image_pin = make_pin(container.image, _pin(builder.spec))
        is_always = container.pull_policy == ContainerSpec.PULL_POLICY_ALWAYS
        if wish.is_pulled_once and is_always and (container.image_pin or digest_in(container.image)):
            container.pull_policy = ContainerSpec.PULL_POLICY_MISSING  # else the next deploy would replace the tasks


def _pin(spec: ServiceSpec) -> str:
    return pinned_digest(spec.task.container.image, spec.task.container.image_pin)


class _Chooser:
    """The steps of one choice."""

    def __init__(self, wish: Wish, facts: Facts) -> None:
        self._wish, self._facts = wish, facts
        self._name, container = wish.spec.annotations.name, wish.spec.task.container
        self._image, self._policy = container.image, container.pull_policy
        self._down = facts.taken_down(self._name) if wish.is_deploy and wish.before is None else None
        self._before = wish.before or self._down or Service()
        self._is_first = self._before.spec.task.container.image != self._image
        self._had = "" if self._is_first else _pin(self._before.spec)
        self._choice = Choice(self._had, SeenImages(name=self._image))
        if not self._is_first and self._before.seen_images.name == self._image:
            self._choice.seen.CopyFrom(self._before.seen_images)
        self._choice.seen.is_built = wish.is_built
        self._is_name_shared = wish.is_built and facts.is_noted_by_others(self._name, self._image)
        self._goes_by_notes = self._is_name_shared or (wish.is_built and bool(facts.noted(self._name, self._image)))

    def run(self) -> Choice:
        wish, choice = self._wish, self._choice
        is_noted = self._take_note()
        if wish.given:
            choice.digest = wish.given
            choice.seen.knows_ids &= wish.given == self._had
            if choice.seen.knows_ids:  # the managers chose this pin, and the caller merely repeats it
                self._take_copy(is_noted=False)
        elif wish.build is not None:
            is_local = self._take_copy(is_noted=is_noted)
            choice.is_missing = not self._find_built(wish.build, is_local=is_local)
            choice.is_foreign = self._is_name_shared and choice.is_missing and not choice.digest
        elif self._policy == ContainerSpec.PULL_POLICY_ALWAYS:
            choice.seen.knows_ids = False
            choice.has_failed_pull = not self._ask_registry()
            if not choice.has_failed_pull and wish.is_pulled_once:
                self._take_copy(is_noted=True)  # so that a later push is new, and the present copy is not
        elif self._goes_by_notes:
            self._take_copy(is_noted=is_noted)
        elif wish.is_refresh and self._are_copies_old():
            self._prefer_registry()
        else:
            self._choose_in_cluster(is_noted=is_noted)
            if self._down is not None and self._had and choice.digest == self._had:
                self._replace_lost()
        return choice

    def _choose_in_cluster(self, *, is_noted: bool) -> None:
        if not self._take_copy(is_noted=is_noted):
            self._choose_without_copy()

    def _are_copies_old(self) -> bool:
        """Whether the nodes' copies of the name are the registry's, or were there when the service took its image."""
        if self._policy == ContainerSpec.PULL_POLICY_NEVER or digest_in(self._image):
            return False
        copies = self._facts.copies(self._image) or Copies()
        if self._facts.is_from_registry(self._image):
            return True
        are_seen = (copies.trusted or copies.claimed).issubset(self._choice.seen.ids)
        return bool(self._had) and are_seen and self._facts.is_from_registry(pinned_name(self._image, self._had))

    def _prefer_registry(self) -> None:
        """Take the registry's digest. Without an answer, an old copy serves only a service that has no pin."""
        problem = self._facts.resolve(self._name, self._image).problem
        if problem and not self._had:
            self._choose_in_cluster(is_noted=False)
            self._choice.warning = f"The service {self._name} gets the nodes' copy of its image. {problem}"
        else:
            self._ask_registry()
            self._take_copy(is_noted=True)

    def _replace_lost(self) -> None:
        """Take the registry's image if the one from before `down` cannot be had any more."""
        if self._policy == ContainerSpec.PULL_POLICY_NEVER or self._had in self._choice.seen.ids:
            return
        if not self._facts.is_lost(self._name, self._image, self._had):
            return
        latest = self._facts.resolve(self._name, self._image).digest
        if latest not in ("", self._had):
            self._choice.digest = latest
            self._choice.warning = (
                f"The service {self._name} gets the latest {self._image}, because neither a node nor the registry "
                "has the image that it ran before."
            )

    def _take_note(self) -> bool:
        """Take a build or pull that is new to the service. Return whether there is one."""
        wish, choice = self._wish, self._choice
        has_no_source = self._policy == ContainerSpec.PULL_POLICY_NEVER and not wish.is_built
        wants_latest = wish.is_deploy or (wish.is_built and wish.is_refresh)
        if not wants_latest or (has_no_source and not wish.shares_notes):
            return False
        noted = self._facts.noted(self._name, self._image)
        is_new = noted not in ("", choice.seen.noted)
        choice.seen.noted = noted
        if is_new:
            choice.digest = noted
        return is_new

    def _take_copy(self, *, is_noted: bool) -> bool:
        """Take the managers' image of the name if it is new to the service. Return whether a manager has the name."""
        choice, seen = self._choice, self._choice.seen
        copies = None if digest_in(self._image) else self._facts.copies(self._image)
        if copies is None:
            seen.knows_ids &= choice.digest == self._had
            return False
        has_new = self._wish.is_refresh or not copies.trusted.issubset(seen.ids)
        if self._goes_by_notes:
            is_pushed = not (is_noted or self._is_name_shared or copies.trusted.issubset([*seen.ids, choice.digest]))
            if is_pushed:
                self._warn(f"It takes only its project's builds; to run the managers' {self._image}, use another tag.")
        elif copies.trusted and not copies.is_portable and not is_noted:
            self._mind_platforms(has_new=has_new)
        elif copies.trusted and has_new and not is_noted:
            if len(copies.trusted) > 1:
                self._warn(f"Managers have different images named {self._image}; push the right one to all nodes.")
                return True
            if self._may_replace():
                (choice.digest,) = copies.trusted
            elif not choice.digest:
                self._warn(f"Its tasks may run different images; update it with the image {self._image} to pin it.")
        elif not copies.trusted and not choice.digest and seen.ids and not copies.claimed.issubset(seen.ids):
            self._warn(f"A worker has another image named {self._image} now; push the right one to all nodes.")
        if copies.trusted or not seen.knows_ids:
            seen.ids[:], seen.knows_ids = sorted(copies.trusted | copies.claimed), True
        return bool(copies.trusted)

    def _mind_platforms(self, *, has_new: bool) -> None:
        """Choose when the managers' image is not on all platforms. Unlike a tag, an id stands for only one of them."""
        wish, choice = self._wish, self._choice
        if wish.is_refresh and not wish.given:
            choice.digest = ""
        elif has_new and (choice.seen.ids or choice.digest):
            self._warn(f"Not all platforms have the new image {self._image}; give each version a tag of its own.")
        elif choice.digest in choice.seen.ids and wish.build is None:
            self._warn(f"Not all platforms have that image; update it with the image {self._image} to unpin it.")

    def _may_replace(self) -> bool:
        """Whether the managers' image surely is new. In doubt no task is replaced: it may run that image already."""
        seen = self._choice.seen
        if self._is_first or self._wish.is_refresh:
            return True
        if self._had:
            return seen.knows_ids and not self._facts.is_from_registry(self._image)
        return (seen.knows_ids and bool(seen.ids)) or not self._facts.has_started(self._before)

    def _choose_without_copy(self) -> None:
        """Choose for a name that no manager has."""
        wish, choice = self._wish, self._choice
        if self._policy == ContainerSpec.PULL_POLICY_NEVER:
            if self._before.spec.task.container.pull_policy != self._policy:
                choice.digest = ""
        elif wish.is_refresh or (self._is_first and not choice.digest and not wish.is_dry_run):
            if self._facts.is_reported(self._image):
                choice.digest = ""
            elif not self._ask_registry() and choice.seen.knows_ids and self._facts.is_on_nodes(self._image):
                choice.digest = choice.warning = ""
        elif choice.digest in choice.seen.ids and not self._facts.is_on_nodes(pinned_name(self._image, choice.digest)):
            self._ask_registry()  # the last copy is gone, and no registry serves an image by its id
        elif wish.is_deploy and not (choice.digest or wish.is_dry_run or digest_in(self._image)):
            self._pin_late()

    def _pin_late(self) -> None:
        """Pin a service whose registry did not answer its first deploy, unless its tasks may have their image."""
        if self._facts.is_from_registry(self._image):
            self._warn("Another node may pull a newer image; 'swarm-cli pull' and a deploy pin it to the latest.")
        elif not (self._facts.has_started(self._before) or self._facts.is_on_nodes(self._image)):
            self._ask_registry()

    def _ask_registry(self) -> bool:
        """Take the registry's digest. Return whether it answered."""
        resolved = self._facts.resolve(self._name, self._image)
        if resolved.problem:
            self._warn(resolved.problem)
        else:
            self._choice.digest = resolved.digest
        return not resolved.problem

    def _find_built(self, build: ServiceBuild, *, is_local: bool) -> bool:
        """Whether an image that can be built exists. As in compose, a registry's copy counts."""
        choice, facts = self._choice, self._facts
        is_pulled = build.may_pull and self._policy != ContainerSpec.PULL_POLICY_NEVER
        is_always = is_pulled and self._policy == ContainerSpec.PULL_POLICY_ALWAYS
        if is_always and (latest := facts.resolve(self._name, self._image).digest):
            choice.digest = latest
            return True
        if choice.digest or not self._goes_by_notes:  # without a digest, nodes go by the plain name
            if is_local and (not choice.digest or choice.digest in choice.seen.ids):
                return True
            if facts.is_on_nodes(pinned_name(self._image, choice.digest)):
                return True
        if not is_pulled:
            return False
        resolved = facts.resolve(self._name, self._image)
        choice.digest = choice.digest or resolved.digest  # what the registry has in place of a lost build may be older
        return not resolved.problem and choice.digest == resolved.digest

    def _warn(self, why: str) -> None:
        state = "keeps its digest" if self._choice.digest else "is not pinned to a digest"
        self._choice.warning = f"The service {self._name} {state}. {why}"
