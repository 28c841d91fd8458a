"""What nodes and registries say about images, for the pure choice in `swarm_api.images.choice`."""

import asyncio
from collections.abc import Callable, Collection, Coroutine, Hashable
from contextlib import suppress
from functools import partial
from typing import Any, TypeVar, cast

import grpc
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.choice import Copies, Resolved, Wish
from swarm_api.images.image_names import digest_in, is_digest, listed_name, parse_image, pinned_name
from swarm_api.images.notes import service_in
from swarm_api.images.registry_logins import login_name
from swarm_api.kinds import SERVICE, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Config, Node, Service
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse
from swarm_api.spec.platforms import known_platforms
from swarm_api.specs_pb2 import ContainerSpec, SecretSpec
from swarm_api.states import has_engine
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING, Platform, RegistrySources

from swarm_manager.control.image_notes import latest_digest, note_of, services_by_image, shared_notes
from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.access.team_images import TeamImages
from swarm_manager.core.orchestrate.dependencies.missing_images import has_run_with
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import sentence
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.image_access import ImageAccess
from swarm_manager.relay.registries import trusted_node, working_nodes
from swarm_manager.rpc.status import status_of
from swarm_manager.store.interface import Store
from swarm_manager.store.managers import gone_managers

T = TypeVar("T")

_REGISTRY_TIMEOUT_S = 45.0  # a mirror that is silent must leave time for the registry
_PLATFORMS_TIMEOUT_S = 5.0  # the digest is known by then, and a deploy can do without its platforms
_NODE_TIMEOUT_S = 10.0
_MAX_REMEMBERED = 1000  # images
_STRAGGLER_S = 0.3  # a node that has just died still counts as ready, and must not hold up writes


class UnansweredError(Exception):
    """The fact has been asked for; choose again after `ImageFacts.wait`."""


class ImageFacts:
    """The `Facts` for one request. Each question is asked once, when the choice first needs its answer."""

    def __init__(
        self,
        store: Store,
        nodes: NodeCalls,
        has_session: Callable[[str], bool],
        platforms_by_id: sources.Platforms | None = None,
    ) -> None:
        """`platforms_by_id` keeps managers' answers beyond the request: an image's id fixes its platform."""
        self._platforms_by_id = {} if platforms_by_id is None else platforms_by_id
        self._store = store
        self._nodes = nodes
        self._has_session = has_session
        self._questions: dict[Hashable, asyncio.Task[Any]] = {}
        self._is_closed = False
        self._refusals: set[str] = set()  # those problems that are a node's final answer
        self.new_login: SecretSpec | None = None  # it comes with the request, and is not stored yet
        self.deployed_logins: dict[str, SecretSpec] = {}  # likewise those of a deploy, by their names
        self.note_sharers: list[str] = []  # the services whose builds and pulls count for each other
        self._shared_notes: Memo[dict[str, Config]] = Memo()
        self.project_services: set[str] = set()  # those of a deploy's file, which may not exist yet
        self._services_by_image: Memo[dict[str, set[str]]] = Memo()
        self._platforms: sources.Platforms = {}  # as managers and registries say, and workers about builds
        self._claimed_platforms: sources.Platforms = {}  # as any node says

    async def wait(self, timeout_s: float) -> bool:
        """Wait for the open questions. Return whether all have been answered."""
        _, pending = await asyncio.wait(self._questions.values(), timeout=max(timeout_s, 0))
        return not pending

    def close(self) -> None:
        """Stop asking: from now on, anyone who has not answered counts as silent."""
        self._is_closed = True
        for question in self._questions.values():
            question.cancel()

    def service(self, name: str) -> Service | None:
        """The service with this name, unless it is being removed."""
        service = self._store.snapshot.named(SERVICE, name)
        return None if service is None or service.pending_delete else service

    def taken_down(self, name: str) -> Service | None:
        """What `down` has noted of the service with this name."""
        return service_in(note_of(self._store.snapshot, name))

    def has_started(self, service: Service) -> bool:
        """Whether one of its tasks runs or has completed."""
        tasks = self._store.snapshot.tasks_of_service(service.id).values()
        return any(task.status.state in (TASK_STATE_RUNNING, TASK_STATE_COMPLETE) for task in tasks)

    def has_run(self, service: Service, image: str) -> bool:
        """Say whether one of its tasks has run with an image of this name."""
        return has_run_with(self._store.snapshot, service, image)

    def noted(self, service: str, image: str) -> str:
        """The digest of the latest build or pull for a service."""
        view, sharers = self._store.snapshot, self.note_sharers
        shared = self._shared_notes.get((view.configs, sharers), lambda: shared_notes(view, sharers))
        return latest_digest(view, service, image, shared)

    def is_noted_by_others(self, service: str, image: str) -> bool:
        """Whether another project than that of the service has built or pulled this name."""
        view = self._store.snapshot
        noting = self._services_by_image.get((view.configs,), lambda: services_by_image(view))
        others = noting.get(listed_name(image), set()) - self.project_services - {service}
        stack = (self.service(service) or Service()).spec.annotations.labels.get(STACK_LABEL)
        if others and stack:
            others -= set(map(name_of, members_of(view, SERVICE, stack)))
        return bool(others)

    def copies(self, image: str) -> Copies | None:
        """What nodes have under a name."""
        name = listed_name(image)
        return self.answer(("copies", name), lambda: self._ask_managers(name), None)

    def is_reported(self, image: str) -> bool:
        """Whether a node that works has reported this name."""
        view, name = self._store.snapshot, listed_name(image)
        return any(name in view.facts[node.id].images for node in working_nodes(view))

    def is_on_nodes(self, image: str) -> bool:
        """Whether a node has this name now."""
        return self.answer(("anywhere", image), lambda: self._ask_all(image), self.is_reported(image))

    def is_from_registry(self, image: str) -> bool:
        """Whether the nodes have this name because the cluster pulled it. A node reports its pulls at once."""
        name = listed_name(image)
        if not self.is_reported(name):
            return False
        is_on_manager = not digest_in(name) and bool((self.copies(name) or Copies()).trusted)
        return self.answer(("origin", name), lambda: self._ask_origin(name, is_on_manager=is_on_manager), False)

    def is_lost(self, service: str, image: str, digest: str) -> bool:
        """Whether no node has the image with this digest, not even one that is away, and its registry refuses it."""
        view, name = self._store.snapshot, listed_name(pinned_name(image, digest))
        away = (node for node in view.nodes.values() if not has_engine(node))
        if any(name in view.facts[node.id].images for node in away) or self.is_on_nodes(name):
            return False
        return self._describe(service, image, digest).problem in self._refusals

    def resolve(self, service: str, image: str) -> Resolved:
        """What the registry names now. Services with the same logins share the answer."""
        request = ResolveImageRequest(image=image, sources=self._sources(service, image))
        silent = Resolved(problem=f"The registry of {image} did not answer in time.")
        return self.answer(request.SerializeToString(), lambda: self._ask_registry(request, silent), silent)

    def resolved_digest(self, service: str, image: str) -> str:
        """Return the digest that `resolve` has got already; empty if it has none. Asks no one."""
        key = ResolveImageRequest(image=image, sources=self._sources(service, image)).SerializeToString()
        is_answered = key in self._questions and self._questions[key].done()
        return self.resolve(service, image).digest if is_answered else ""

    def _sources(self, service: str, image: str) -> RegistrySources:
        return sources_of(self._store.snapshot, service, image, self._deployed_login(service, image) or self.new_login)

    def brings_new_login(self, service: str, image: str) -> bool:
        """Say whether the deploy brings a login for this service that it does not have yet."""
        if not self.deployed_logins or self._deployed_login(service, image) is None:
            return False
        before = sources_of(self._store.snapshot, service, image, None)
        return before != self._sources(service, image)

    def _deployed_login(self, service: str, image: str) -> SecretSpec | None:
        return self.deployed_logins.get(login_name(service, parse_image(image).registry))

    def is_refused(self, service: str, image: str) -> bool:
        """Say whether a node was refused by the registry, or could not reach it. A slow one tells nothing."""
        return self.resolve(service, image).problem in self._refusals

    def learn_platforms(self, wish: Wish, digest: str) -> None:
        """Ask what the chosen image is made for, unless an earlier answer has said so."""
        container = wish.spec.task.container
        is_id = is_digest(container.image)
        name = digest if is_id else pinned_name(container.image, digest)
        if digest in self._platforms_by_id:
            self._platforms.setdefault(digest, self._platforms_by_id[digest])
        if digest not in self._platforms and wish.build is not None:
            self.is_on_nodes(name)
            if digest in self._claimed_platforms:
                self._platforms[digest] = self._claimed_platforms[digest]
        if digest not in self._platforms:
            self.answer(("platforms", name), lambda: self._ask_platforms(listed_name(name)), None)
        if digest not in self._platforms and not is_id and container.pull_policy != ContainerSpec.PULL_POLICY_NEVER:
            self._describe(wish.spec.annotations.name, container.image, digest)

    def platforms(self, digest: str) -> list[Platform]:
        """What the image with this digest is made for; empty if no answer has said so."""
        return self._platforms.get(digest, [])

    def _describe(self, service: str, image: str, digest: str) -> Resolved:
        request = ResolveImageRequest(
            image=f"{parse_image(image).repository}@{digest}",
            sources=self._sources(service, image),
            needs_platforms=True,
        )
        return self.answer(request.SerializeToString(), lambda: self._ask_registry(request, Resolved()), Resolved())

    def access(self, view: View, team: TeamImages, service: str) -> ImageAccess:
        """Return the questions about a team's access, with the logins that the request gives this service."""
        return ImageAccess(view, self._nodes, self._store.raft.node_id, team, partial(self._sources, service))

    def answer(self, key: Hashable, ask: Callable[[], Coroutine[Any, Any, T]], silent: T) -> T:
        """Return the answer to the question with this key. Raises UnansweredError while it is being asked."""
        question = self._questions.get(key)
        if question is not None and question.done() and not question.cancelled():
            return cast("T", question.result())
        if self._is_closed:
            return silent
        if question is None:
            self._questions[key] = asyncio.create_task(ask())
        raise UnansweredError

    async def _ask_registry(self, request: ResolveImageRequest, silent: Resolved) -> Resolved:
        try:
            node = trusted_node(self._store.snapshot, self._store.raft.node_id)
            timeout_s = _PLATFORMS_TIMEOUT_S if request.needs_platforms else _REGISTRY_TIMEOUT_S
            found = await ask_node(self._nodes, node.id, "ResolveImage", request, ResolveImageResponse, timeout_s)
        except TimeoutError:
            return silent
        except sources.NODE_ERRORS as error:
            problem = sentence(str(error)[:MAX_PROBLEM_LENGTH])
            if (status := status_of(error)) is not None and status.code is grpc.StatusCode.FAILED_PRECONDITION:
                self._refusals.add(problem)
            return Resolved(problem=problem)
        if not is_digest(found.digest):
            return Resolved()
        if found.platforms:
            self._platforms[found.digest] = known_platforms(found.platforms)
        return Resolved(found.digest)

    async def _ask_all(self, image: str) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(_NODE_TIMEOUT_S):
                view = self._store.snapshot
                claims = await sources.search(view, self._nodes, image, self._claimed_platforms, self._patience)
                return any(claims.values())
        return self.is_reported(image)

    async def _ask_origin(self, name: str, *, is_on_manager: bool) -> bool:
        """No worker is asked about a name that a manager has: it could have the registry replace a pushed image."""
        view, pullers = self._store.snapshot, set[str]()
        reporters = [node.id for node in working_nodes(view) if name in view.facts[node.id].images]
        asked = [node_id for node_id in _managers(view) if is_on_manager or node_id in reporters]
        asked = asked or sources.some_of(reporters)
        with suppress(TimeoutError):
            async with asyncio.timeout(_NODE_TIMEOUT_S):
                claims = await sources.survey(self._nodes, asked, name, patience=self._patience, pullers=pullers)
                ids = set(filter(None, claims.values()))
                if digest_in(name):  # a build or a push is pinned by its id, and a registry's image by its manifest
                    return bool(ids) and digest_in(name) not in ids
                return bool(ids) and ids.issubset(claims[node_id] for node_id in pullers)
        return False

    async def _ask_platforms(self, pinned: str) -> None:
        """A digest is the same image on every node, so the other managers are asked only if this one lacks it."""
        own = {self._store.raft.node_id}.intersection(_managers(self._store.snapshot))
        with suppress(TimeoutError):
            async with asyncio.timeout(_STRAGGLER_S):
                claims = await sources.survey(self._nodes, own, pinned, self._platforms)
                if image_ids := list(filter(None, claims.values())):
                    self._remember_platforms(image_ids[0])
                    return
        await self._ask_managers(pinned)

    def _remember_platforms(self, image_id: str) -> None:
        if len(self._platforms_by_id) >= _MAX_REMEMBERED:
            self._platforms_by_id.clear()
        if platforms := self._platforms[image_id]:
            self._platforms_by_id[image_id] = platforms

    async def _ask_managers(self, name: str) -> Copies | None:
        view = self._store.snapshot
        managers = _managers(view)
        expected = {node_id for node_id in managers if name in view.facts[node_id].images}

        def is_enough(claims: sources.Claims) -> bool:
            return any(claims.values()) or (bool(claims) and expected.issubset(claims))

        def patience(claims: sources.Claims, awaited: Collection[str]) -> float | None:
            if not is_enough(claims):
                return None
            reported = {sources.reported_id(view, node_id, name) for node_id in awaited}
            may_differ = not reported.issubset({"", *claims.values()})
            return _STRAGGLER_S if may_differ else self._straggler_s(awaited)

        with suppress(TimeoutError):
            async with asyncio.timeout(_NODE_TIMEOUT_S):
                claims = await sources.survey(self._nodes, managers, name, self._platforms, patience)
                return _copies(view, name, claims) if is_enough(claims) else None
        return None

    def _patience(self, claims: sources.Claims, awaited: Collection[str]) -> float | None:
        return self._straggler_s(awaited) if any(claims.values()) else None

    def _straggler_s(self, node_ids: Collection[str]) -> float:
        """How long to wait for these nodes when the choice can do without them."""
        return 0.0 if gone_managers(self._store.raft, self._has_session).issuperset(node_ids) else _STRAGGLER_S


def _managers(view: View) -> list[str]:
    return [node.id for node in working_nodes(view) if sources.is_manager(node)]


def _copies(view: View, name: str, claims: sources.Claims) -> Copies:
    """Complete the managers' answers with the reports of all other nodes."""
    trusted = frozenset(filter(None, claims.values()))
    ids = {node_id: sources.reported_id(view, node_id, name) for node_id in view.nodes} | dict(claims)
    others = (node for node in view.nodes.values() if sources.is_manager(node) or not trusted)
    claimed = frozenset(ids[node.id] for node in others) - trusted - {""}
    served = ({_platform(node) for node in view.nodes.values() if ids[node.id] == copy} for copy in trusted)
    platforms = {_platform(node) for node in view.nodes.values() if node.description.platform.architecture}
    return Copies(trusted, claimed, any(map(platforms.issubset, served)))


def _platform(node: Node) -> tuple[str, str]:
    return node.description.platform.os, node.description.platform.architecture
