"""Copies the images that too few nodes have (`core/cluster/image_copies.py`).

Nothing is written to the state: a copy counts when its node reports it, so a new leader finds the same work. The
copies in backup targets are the work of `image_storer.py`.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial

import structlog
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import digest_in, spare_name
from swarm_api.images.registry_logins import REGISTRY_LABEL
from swarm_api.images.reports import may_be_cut, report_of
from swarm_api.images_pb2 import FindImageResponse, ImageOnNode, ListImagesRequest, NodeImages
from swarm_api.kinds import NODE, SECRET, SERVICE
from swarm_api.node_images_pb2 import KeepImageRequest
from swarm_api.objects_pb2 import Node, ReportedImage, Secret, Service
from swarm_api.registries_pb2 import ResolveImageRequest, ResolveImageResponse
from swarm_api.states import has_engine
from swarm_api.types_pb2 import RegistrySources

from swarm_manager.control import backup_repositories
from swarm_manager.core.cluster import image_copies as copies
from swarm_manager.core.cluster.image_copies import RegistryShortage, Shortage
from swarm_manager.core.state.diff import Event
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import TooOldError, UnavailableError
from swarm_manager.leader.backup_job import Repositories
from swarm_manager.leader.image_confirmer import ImageConfirmer
from swarm_manager.leader.image_storer import ImageStorer
from swarm_manager.leader.jobs import start_job
from swarm_manager.relay import image_sources as sources
from swarm_manager.store.interface import Store

_log = structlog.get_logger("images")
_COPIES_AT_ONCE = 4
_COPY_TIMEOUT_S = 3600.0
_LOGIN_TIMEOUT_S = 45.0
_MAX_RETRY_S = 300.0
_MAX_REGISTRY_RETRY_S = 3600.0  # a registry may count each try, and a new login ends the pause


class ImageKeeper:
    """Has a task for each shortage, and does nothing while there is none."""

    def __init__(
        self, store: Store, nodes: NodeCalls, pause_s: float = 1.0, repositories: Repositories = backup_repositories
    ) -> None:
        """`pause_s` precedes each decision, so that changes add up and tasks fetch their images first."""
        self._store, self._nodes, self._pause_s = store, nodes, pause_s
        self._repositories = repositories
        self._confirmer = ImageConfirmer(store, nodes, pause_s / 10)
        self._changed = asyncio.Event()
        self._turns = asyncio.Semaphore(_COPIES_AT_ONCE)
        self._registry_turns = asyncio.Semaphore(_COPIES_AT_ONCE)  # a deploy waits for the others
        self._next_login = asyncio.Event()
        self._shortages: dict[Shortage, Shortage] = {}  # the latest details of each; they restart no transfer
        self._copying: dict[Shortage, asyncio.Task[None]] = {}
        self._judged: View | None = None  # the state of the last decision, if only services have changed since
        self._removals = 0
        self._listings: dict[str, dict[str, ReportedImage]] = {}
        self._to_list: dict[str, None] = {}  # ids of nodes, in order
        self._has_to_list = asyncio.Event()

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        self._copying, self._listings, self._to_list = {}, {}, {}
        self._judged = None
        needs: copies.Needs = {}
        found: list[Shortage] = []
        storer = ImageStorer(self._store, self._nodes, self._repositories, self._listings, self._pause_s)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._listen())
            group.create_task(self._list_nodes())
            group.create_task(storer.run(term))
            group.create_task(self._confirmer.run())
            while True:
                await self._changed.wait()
                await asyncio.sleep(self._pause_s)
                self._changed.clear()
                view = self._store.snapshot
                known, needs = needs, copies.all_needs(view)
                doubtful = needs
                if self._judged is not None:
                    doubtful = copies.needs_in_doubt(self._judged, view, (short.name for short in found))
                self._judged = view
                for node_id in copies.nodes_to_ask(view, {name: needs[name] for name in doubtful if name not in known}):
                    self._list_soon(node_id)
                found = [] if self._removals else list(copies.all_shortages(view, doubtful, self._listings))
                self._shortages = {short: short for short in found if any(copies.receivers(view, short))}
                for shortage in self._copying.keys() - self._shortages.keys():
                    self._copying.pop(shortage).cancel()
                for shortage in self._shortages.keys() - self._copying.keys():
                    self._copying[shortage] = start_job(group, partial(self._remedy, shortage))

    @asynccontextmanager
    async def paused(self) -> AsyncIterator[None]:
        """Copy nothing meanwhile: an image that is being removed from all nodes looks like one that lacks a copy."""
        self._removals += 1
        while self._copying:
            self._copying.popitem()[1].cancel()
        try:
            yield
        finally:
            self._removals -= 1
            self._judge_all_soon()

    def _judge_all_soon(self) -> None:
        self._judged = None
        self._changed.set()

    async def _listen(self) -> None:
        while True:
            view = self._store.snapshot
            for node_id in view.nodes:
                self._review(node_id)
            with suppress(TooOldError):
                async for batches in self._store.follow(view.index, about=(SERVICE, NODE, SECRET)):
                    for event in (event for batch in batches for event in batch.events):
                        self._notice(event)

    def _notice(self, event: Event) -> None:
        old, new = event.old, event.new
        if isinstance(old, Service) and isinstance(new, Service):
            if (old.spec_version, old.pending_delete) != (new.spec_version, new.pending_delete):
                self._changed.set()
                self._confirmer.judge_soon()
        elif isinstance(old, Node) and isinstance(new, Node):
            if _what_matters(old) != _what_matters(new):
                self._review(event.id)
        elif isinstance(old or new, Service):
            self._changed.set()
            self._confirmer.judge_soon()
        elif isinstance(old or new, Node):
            self._review(event.id)
        elif isinstance(secret := new or old, Secret) and REGISTRY_LABEL in secret.spec.annotations.labels:
            self._confirmer.judge_all_soon()
            self._next_login.set()
            self._next_login = asyncio.Event()

    # Copies

    async def _remedy(self, key: Shortage) -> None:
        """Copy until the nodes' reports end the shortage, which cancels this."""
        failures, delay_s = Counter[str](), self._pause_s
        is_of_registry, served = isinstance(key, RegistryShortage), set[str]()
        while True:
            next_login = self._next_login
            async with self._registry_turns if is_of_registry else self._turns:
                view, shortage = self._store.snapshot, self._shortages[key]
                node_id = copies.best_receiver(view, shortage, failures)
                if node_id is not None and not (is_of_registry and copies.is_preparing(view, shortage, node_id)):
                    log = _log.bind(image=shortage.name, node=view.name_of_node(node_id))
                    try:
                        if is_of_registry:
                            await self._keep(shortage, node_id, is_retry=bool(failures))
                        else:
                            await self._copy(shortage, node_id)
                        log.info("spare copy of an image made")
                        if node_id not in served:  # the next copy need not wait for earlier failures
                            served.add(node_id)
                            delay_s = self._pause_s
                    except sources.NODE_ERRORS as error:
                        failures[node_id] += 1
                        reason = str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER
                        log.warning("spare copy of an image not made", reason=reason)
                    self._review(node_id)
            delay_s = min(2 * delay_s, _MAX_REGISTRY_RETRY_S if is_of_registry else _MAX_RETRY_S)
            with suppress(TimeoutError):
                await asyncio.wait_for(next_login.wait(), delay_s)

    async def _copy(self, shortage: Shortage, node_id: str) -> None:
        claims = await sources.survey(self._nodes, sources.some_of(shortage.sources), shortage.known_as)
        ids = {found for found in claims.values() if found and digest_in(shortage.name) in ("", found)}
        if len(ids) != 1:
            for source in claims:  # their reports may be outdated
                self._list_soon(source)
            raise UnavailableError("Nodes have different images of this name." if ids else "No node offers it.")
        (image_id,) = ids
        wanted = ImageOnNode(node_id=node_id, name=spare_name(shortage.name), id=image_id)
        async with asyncio.timeout(_COPY_TIMEOUT_S):
            await sources.bring(self._store.snapshot, self._nodes, sources.holders_of(claims, image_id), wanted)

    async def _keep(self, shortage: Shortage, node_id: str, *, is_retry: bool) -> None:
        """Have a manager keep a registry's image. A manager's word or a confirmed id does without the registry."""
        view, name = self._store.snapshot, shortage.name
        asked = {*shortage.sources.intersection(shortage.keepers), *sources.some_of(shortage.sources)}
        claims = await sources.survey(self._nodes, asked, name)
        found = sources.judge(view, name, claims, ())
        if not found.id:
            for source in claims:  # their reports may be outdated
                self._list_soon(source)
            raise UnavailableError("No node offers it.")
        if digest_in(name) and found.trust != FindImageResponse.TRUST_FULL:
            confirmed = await self._confirmer.ids_of(name, shortage.keepers)
            if offered := confirmed.intersection(claims.values()):
                found = FindImageResponse(id=min(offered), trust=FindImageResponse.TRUST_FULL)
        request = KeepImageRequest(name=spare_name(name), found=found)
        if digest_in(name) and found.trust != FindImageResponse.TRUST_FULL:
            request.registry.CopyFrom(await self._login(shortage, node_id, is_retry=is_retry))
        async with asyncio.timeout(_COPY_TIMEOUT_S):
            await sources.keep(view, self._nodes, sources.holders_of(claims, found.id), node_id, request)

    async def _login(self, shortage: Shortage, node_id: str, *, is_retry: bool) -> RegistrySources:
        """Return a login of the image's services. In doubt it is tested first, so that no layers travel in vain."""
        logins = copies.logins_for(self._store.snapshot, shortage.name, shortage.service_ids)
        if len(logins) == 1 and not is_retry:
            return logins[0]
        failure: Exception = UnavailableError("None of its services may ask a registry.")
        for login in logins:
            request = ResolveImageRequest(image=shortage.name, sources=login, needs_platforms=True)
            try:
                await ask_node(self._nodes, node_id, "ResolveImage", request, ResolveImageResponse, _LOGIN_TIMEOUT_S)
            except sources.NODE_ERRORS as error:
                failure = error
            else:
                return login
        raise failure

    # What descriptions do not tell

    def _review(self, node_id: str) -> None:
        """Decide again after a node has changed, with a new list of its images if its description lacks some."""
        self._judge_all_soon()
        if self._is_cut(node_id):
            self._list_soon(node_id)
        else:
            self._listings.pop(node_id, None)

    def _is_cut(self, node_id: str) -> bool:
        return may_be_cut(self._store.snapshot.nodes.get(node_id, Node()).description.images)

    def _list_soon(self, node_id: str) -> None:
        self._to_list[node_id] = None
        self._has_to_list.set()

    async def _list_nodes(self) -> None:
        """Ask one node at a time for its images, which also makes it renew its description."""
        while await self._has_to_list.wait():
            self._has_to_list.clear()
            while self._to_list:
                del self._to_list[node_id := next(iter(self._to_list))]
                if has_engine(self._store.snapshot.nodes.get(node_id, Node())):
                    await self._list(node_id)
                    await asyncio.sleep(self._pause_s)

    async def _list(self, node_id: str) -> None:
        try:
            async with asyncio.timeout(sources.ANSWER_TIMEOUT_S):
                listed = await ask_node(self._nodes, node_id, "ListImages", ListImagesRequest(), NodeImages)
        except sources.NODE_ERRORS:
            self._review(node_id)
            return
        if self._is_cut(node_id):
            self._listings[node_id] = copies.by_key(report_of(image) for image in listed.images if image.names)
            self._judge_all_soon()


def _what_matters(node: Node) -> tuple[object, ...]:
    room = node.description.disk.is_full, copies.takes_registry_copies(node)
    return copies.keeps_images(node), has_engine(node), sources.is_manager(node), room, node.description.images
