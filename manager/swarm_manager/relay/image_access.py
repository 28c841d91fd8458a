"""Whether a team gets an image: asks the nodes where it came from, and its registry if that is not enough."""

import asyncio
from collections.abc import Callable, Collection, Iterable
from enum import Enum, auto

from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.images.choice import Resolved
from swarm_api.images.image_names import digest_in, is_digest, parse_image
from swarm_api.images.listing import ID_PREFIX
from swarm_api.images_pb2 import ImageOnNode, ImageOrigin
from swarm_api.kinds import name_of
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse
from swarm_api.types_pb2 import RegistrySource, RegistrySources, Remedy

from swarm_manager.control.checks.follow_checks import calling_follow
from swarm_manager.control.permitted import namespace_to_allow
from swarm_manager.core.access.pulled_images import pulling_service
from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.access.team_images import Copy, TeamImages, guards_images, node_name_of
from swarm_manager.core.follows.rights import rights_of_user
from swarm_manager.core.state.node_resources import image_keys
from swarm_manager.core.state.previews import preview_around
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import RefusedError, sentence
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.registries import trusted_node, working_nodes
from swarm_manager.rpc.authorization import grants

_NODE_TIMEOUT_S = 10.0
_REGISTRY_TIMEOUT_S = 45.0
_MAX_REGISTRY_NAMES = 3  # of one image


class Access(Enum):
    """What the nodes' copies of an image are to a team."""

    OWN = auto()  #: it has run, built or pulled them, or their registry gives them to it
    PUSHED = auto()
    FOREIGN = auto()
    NOWHERE = auto()  #: no node has the image


class ImageAccess:
    """The questions of one team's request."""

    def __init__(
        self, view: View, nodes: NodeCalls, own_id: str, team: TeamImages, logins: Callable[[str], RegistrySources]
    ) -> None:
        """`own_id` is this manager's node. `logins` tells where the team may ask for an image."""
        self._view = view
        self._nodes = nodes
        self._own_id = own_id
        self._team = team
        self._logins = logins

    async def of(self, image: str) -> Access:
        """Judge all that a node might take for this name or id."""
        if self._team.has(image):
            return Access.OWN
        # An engine takes digits for the start of an id, unless it has such a name.
        name = image if ID_PREFIX.fullmatch(image) else node_name_of(image)
        verdicts = {await self._of_copy(copy) for copy in await self._copies(name)}
        return next((one for one in (Access.FOREIGN, Access.PUSHED, Access.OWN) if one in verdicts), Access.NOWHERE)

    async def gives(self, image: str) -> bool:
        """Say whether nodes have the image, and the team may read it."""
        return await self.of(image) in (Access.OWN, Access.PUSHED)

    async def ask_registry(self, image: str) -> Resolved:
        """Return the digest that the registry gives the team for this name, or why it gives none."""
        if is_digest(image):
            return Resolved(problem="No registry has an image by its id.")
        digest = digest_in(image)
        name = f"{parse_image(image).repository}@{digest}" if digest else image
        request = ResolveImageRequest(image=name, sources=self._logins(name), needs_platforms=bool(digest))
        try:
            node = trusted_node(self._view, self._own_id)
            found = await ask_node(
                self._nodes, node.id, "ResolveImage", request, ResolveImageResponse, _REGISTRY_TIMEOUT_S
            )
        except sources.NODE_ERRORS as error:
            return Resolved(problem=sentence(str(error)[:MAX_PROBLEM_LENGTH] or "Its registry did not answer in time."))
        return Resolved(found.digest if is_digest(found.digest) else "")

    async def _of_copy(self, copy: Copy) -> Access:
        if self._team.owns(copy):
            return Access.OWN
        if self._team.is_pushed(copy):
            return Access.PUSHED
        for name in copy.registry_names[:_MAX_REGISTRY_NAMES]:
            if (await self.ask_registry(name)).digest:
                return Access.OWN
        return Access.FOREIGN

    async def _copies(self, name: str) -> list[Copy]:
        """Ask the managers and some holders of each reported image; if none of them has one, all other nodes."""
        working = working_nodes(self._view)
        reporters = self._reporters(name)
        likely = {node.id for node in working if sources.is_manager(node)}
        for node_ids in reporters.values():
            likely.update(sources.some_of([node.id for node in working if node.id in node_ids]))
        answers = await self._look_up(name, likely)
        if not any(answer.id for answer in answers.values()):
            answers |= await self._look_up(name, (node.id for node in working if node.id not in likely))
        # What only silent nodes have stays without an origin, so it is foreign unless the team knows its id.
        copies = {key: Copy(key) for key, node_ids in reporters.items() if answers.keys().isdisjoint(node_ids)}
        for answer in answers.values():
            if is_digest(answer.id):
                copies.setdefault(answer.id, Copy(answer.id)).add(answer)
        return list(copies.values())

    def _reporters(self, name: str) -> dict[str, Collection[str]]:
        """Return the nodes that have reported this name, by the id that they have for it."""
        reporters: dict[str, set[str]] = {}
        for node in self._view.nodes.values():
            if name in self._view.facts[node.id].images:
                for image_id, *names in map(image_keys, node.description.images):
                    if name in (image_id, *names):
                        reporters.setdefault(image_id, set()).add(node.id)
        return dict(reporters)

    async def _look_up(self, name: str, node_ids: Iterable[str]) -> dict[str, ImageOnNode]:
        answers: dict[str, ImageOnNode] = {}
        question = ImageOnNode(name=name, origin=ImageOrigin())
        turns = asyncio.Semaphore(sources.ASKED_AT_ONCE)

        async def ask(node_id: str) -> None:
            try:
                async with turns:
                    answer = await ask_node(self._nodes, node_id, "LookUpImage", question, ImageOnNode, _NODE_TIMEOUT_S)
            except sources.NODE_ERRORS:
                return
            answers[node_id] = answer

        await asyncio.gather(*map(ask, node_ids))
        return answers


def callers_access(
    view: View, nodes: NodeCalls, own_id: str, service: str, login: RegistrySource | None = None
) -> ImageAccess | None:
    """Return the questions of the caller, with the service's logins or the given one; None if it gets every image."""
    if not guards_images(view, grants(view)):
        return None

    def logins(image: str) -> RegistrySources:
        found = sources_of(view, service or pulling_service(view, grants(view), image), image)
        registry = found.sources[-1]
        if login is not None and login.password and login.host == registry.host:
            registry.username, registry.password = login.username, login.password
        return found

    return ImageAccess(view, nodes, own_id, TeamImages(view, grants(view)), logins)


def refusal(view: View, service: str, image: str, why: str = "") -> RefusedError:
    """Return the refusal of an image. `why` is the registry's answer."""
    namespace, host = namespace_to_allow(view, service), parse_image(image).registry
    if (preview := preview_around(view, service)) is not None:
        namespace = preview.preview.of
    cause = (
        f"The image {image} is not available to {service}: its namespace has not built or run it, no admin has pushed "
        f"it, and its registry does not give it. {why}"
    )
    login = f"log in with 'swarm-cli registry login --namespace {namespace} {host} -u USER'"
    remedy = Remedy(
        action="Build it, log in to its registry, or have an admin push it.",
        cli=f"build it with 'swarm-cli up --build', {login}, or ask an admin for 'swarm-cli image push IMAGE'",
    )
    if (follow := follow_that_may_approve(view)) is not None:
        remedy = Remedy(
            action="Log in to its registry. Or, if the commit is right, allow the follow to overwrite the stack.",
            cli=f"{login}, or, if the commit is right, approve it with 'swarm-cli stack follow {name_of(follow)} "
            "--overwrite'",
        )
    return RefusedError(cause.strip().removesuffix("."), remedy)


def follow_that_may_approve(view: View) -> StackFollow | None:
    """Return the follow whose attempt calls, if its user gets every image. No one approves a preview."""
    follow = calling_follow(view)
    if follow is None or follow.HasField("preview"):
        return None
    return None if guards_images(view, rights_of_user(view, follow)) else follow
