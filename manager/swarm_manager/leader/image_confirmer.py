"""Has a manager's node ask the registry for the ids of a pinned image as soon as a service needs it.

A login often ends with the deploy, long before the layers have reached a manager.  An id authenticates its layers, so
afterwards any node may supply them.  The node remembers the ids, so a new leader finds them there.
"""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress

import structlog
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import digest_in
from swarm_api.node_images_pb2 import ConfirmImageRequest, ConfirmImageResponse
from swarm_api.objects_pb2 import Node

from swarm_manager.core.cluster import image_copies as copies
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.relay import image_sources as sources
from swarm_manager.store.interface import Store

_log = structlog.get_logger("images")
_IMAGES_AT_ONCE = 8
_REGISTRY_TIMEOUT_S = 45.0
_LOOK_UP_TIMEOUT_S = 1.0
_RECALL_TIMEOUT_S = 10.0


class ImageConfirmer:
    """Asks once about each image, and again after a login. If that fails, a pull confirms the copy."""

    def __init__(self, store: Store, nodes: NodeCalls, pause_s: float) -> None:
        """`pause_s` lets the scheduler place the tasks: one on a manager makes the question needless."""
        self._store, self._nodes, self._pause_s = store, nodes, pause_s
        self._changed = asyncio.Event()
        self._turns = asyncio.Semaphore(_IMAGES_AT_ONCE)
        self._judged: copies.Needs = {}
        self._asking: dict[str, asyncio.Task[None]] = {}

    async def run(self) -> None:
        """Work until cancelled."""
        self._asking = {}
        self.judge_all_soon()
        async with asyncio.TaskGroup() as group:
            while await self._changed.wait():
                await asyncio.sleep(self._pause_s)
                self._changed.clear()
                view = self._store.snapshot
                known, self._judged = self._judged, copies.all_needs(view)
                new = {name: service_ids for name, service_ids in self._judged.items() if name not in known}
                for name, askers in copies.to_confirm(view, new):
                    self._asking[name] = group.create_task(self._confirm(name, new[name], askers))

    def judge_soon(self) -> None:
        """Look for images that services did not need before."""
        self._changed.set()

    def judge_all_soon(self) -> None:
        """Look at all images again."""
        self._judged = {}
        self._changed.set()

    async def ids_of(self, name: str, manager_ids: Iterable[str]) -> set[str]:
        """Return the ids that the registry has confirmed to these managers, after a question that is under way."""
        if asking := self._asking.get(name):
            await asyncio.wait([asking])
        return {image_id for answer in await self._recall(name, manager_ids) for image_id in answer.ids}

    async def _confirm(self, name: str, service_ids: Collection[str], askers: list[list[Node]]) -> None:
        try:
            async with self._turns:
                if not await self._is_an_id(name, service_ids):
                    await asyncio.gather(*(self._ask_registry(name, service_ids, managers) for managers in askers))
        finally:
            if self._asking.get(name) is asyncio.current_task():
                del self._asking[name]

    async def _is_an_id(self, name: str, service_ids: Collection[str]) -> bool:
        """Tell whether the pin is that of an image which was just loaded, and so is no registry's business."""
        likely = copies.nodes_to_ask(self._store.snapshot, {name: service_ids})
        digest = digest_in(name)
        claims = await sources.survey(self._nodes, likely, digest, patience=lambda *_: _LOOK_UP_TIMEOUT_S)
        return digest in claims.values()

    async def _ask_registry(self, name: str, service_ids: Collection[str], managers: list[Node]) -> None:
        asker, *others = managers
        if any(answer.is_known for answer in await self._recall(name, (node.id for node in others))):
            return
        for login in copies.logins_for(self._store.snapshot, name, service_ids):
            request = ConfirmImageRequest(name=name, registry=login, platform=asker.description.platform)
            try:
                await self._ask(asker.id, request, _REGISTRY_TIMEOUT_S)
            except sources.NODE_ERRORS as error:
                reason = str(error)[:MAX_PROBLEM_LENGTH] or sources.NO_ANSWER
                _log.info("an image's manifest was not read, so a pull must confirm it", image=name, reason=reason)
            else:
                return

    async def _recall(self, name: str, manager_ids: Iterable[str]) -> list[ConfirmImageResponse]:
        async def recall(node_id: str) -> ConfirmImageResponse:
            with suppress(*sources.NODE_ERRORS):
                return await self._ask(node_id, ConfirmImageRequest(name=name), _RECALL_TIMEOUT_S)
            return ConfirmImageResponse()

        return await asyncio.gather(*map(recall, manager_ids))

    async def _ask(self, node_id: str, request: ConfirmImageRequest, timeout_s: float) -> ConfirmImageResponse:
        return await ask_node(self._nodes, node_id, "ConfirmImage", request, ConfirmImageResponse, timeout_s)
