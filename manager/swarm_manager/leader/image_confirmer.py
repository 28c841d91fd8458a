"""Has a manager's node ask the registry for the ids of a pinned image as soon as a service needs it.

A login often ends with the deploy, long before the layers have reached a manager.  An id authenticates its layers, so
afterwards any node may supply them.  The managers' nodes remember the ids, so the loss of one does no harm.
"""

import asyncio
from collections.abc import Collection, Iterable
from contextlib import suppress
from functools import partial

import structlog
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.images.image_names import digest_in
from swarm_api.node_images_pb2 import ConfirmImageRequest, ConfirmImageResponse
from swarm_api.objects_pb2 import Node

from swarm_manager.core.cluster import image_copies as copies
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.leader.jobs import start_job
from swarm_manager.relay import image_sources as sources
from swarm_manager.store.interface import Store

_log = structlog.get_logger("images")
_IMAGES_AT_ONCE = 8
_REGISTRY_TIMEOUT_S = 45.0
_LOOK_UP_TIMEOUT_S = 1.0
_RECALL_TIMEOUT_S = 10.0
_PAUSES_AFTER_TRIES = (2, 5, 10, 20, 50, 150, 600, 0)  # in units of `pause_s`. The login may end in seconds


class ImageConfirmer:
    """Asks until the registry answers or refuses, and again after a login. Without an answer, a pull confirms."""

    def __init__(self, store: Store, nodes: NodeCalls, pause_s: float) -> None:
        """`pause_s` lets the scheduler place the tasks: one on a manager makes the question needless."""
        self._store, self._nodes, self._pause_s = store, nodes, pause_s
        self._changed = asyncio.Event()
        self._turns = asyncio.Semaphore(_IMAGES_AT_ONCE)
        self._judged: copies.Needs = {}
        self._first_tries: dict[str, asyncio.Event] = {}  # of the images in question; set when that try has ended

    async def run(self) -> None:
        """Work until cancelled."""
        self._first_tries = {}
        self.judge_all_soon()
        async with asyncio.TaskGroup() as group:
            while await self._changed.wait():
                await asyncio.sleep(self._pause_s)
                self._changed.clear()
                view = self._store.snapshot
                known, self._judged = self._judged, copies.all_needs(view)
                new = {name: service_ids for name, service_ids in self._judged.items() if name not in known}
                for name, _ in copies.to_confirm(view, new):
                    self._first_tries[name] = asyncio.Event()
                    start_job(group, partial(self._confirm, name, new[name], self._first_tries[name]))

    def judge_soon(self) -> None:
        """Look for images that services did not need before."""
        self._changed.set()

    def judge_all_soon(self) -> None:
        """Look at all images again."""
        self._judged = {}
        self._changed.set()

    async def ids_of(self, name: str, manager_ids: Iterable[str]) -> set[str]:
        """Return the ids that the registry has confirmed to these managers, after a first try that is under way."""
        if first_try := self._first_tries.get(name):
            await first_try.wait()
        answers = await self._ask_all(manager_ids, ConfirmImageRequest(name=name))
        return {image_id for answer in answers for image_id in answer.ids}

    async def _confirm(self, name: str, service_ids: Collection[str], first_try: asyncio.Event) -> None:
        try:
            for attempt, pauses in enumerate(_PAUSES_AFTER_TRIES):
                if await self._try(name, service_ids, attempt):
                    return
                first_try.set()
                await asyncio.sleep(pauses * self._pause_s)
        finally:
            first_try.set()
            if self._first_tries.get(name) is first_try:
                del self._first_tries[name]

    async def _try(self, name: str, service_ids: Collection[str], attempt: int) -> bool:
        """Ask for each platform, and say whether the question is settled."""
        async with self._turns:
            askers = dict(copies.to_confirm(self._store.snapshot, {name: service_ids})).get(name)
            if not askers or await self._is_an_id(name, service_ids):
                return True
            questions = (self._ask_registry(name, service_ids, managers, attempt) for managers in askers)
            return all(await asyncio.gather(*questions))

    async def _is_an_id(self, name: str, service_ids: Collection[str]) -> bool:
        """Tell whether the pin is that of an image which was just loaded, and so is no registry's business."""
        likely = copies.nodes_to_ask(self._store.snapshot, {name: service_ids})
        digest = digest_in(name)
        claims = await sources.survey(self._nodes, likely, digest, patience=lambda *_: _LOOK_UP_TIMEOUT_S)
        return digest in claims.values()

    async def _ask_registry(self, name: str, service_ids: Collection[str], managers: list[Node], attempt: int) -> bool:
        """Say whether the registry has answered or refused. The managers take turns, since one may be cut off."""
        manager_ids, asker = [node.id for node in managers], managers[attempt % len(managers)]
        recalled = await self._ask_all(manager_ids, ConfirmImageRequest(name=name), _LOOK_UP_TIMEOUT_S)
        if any(answer.is_known for answer in recalled):
            return True
        is_settled = True
        for login in copies.logins_for(self._store.snapshot, name, service_ids):
            request = ConfirmImageRequest(name=name, registry=login, platform=asker.description.platform)
            try:
                answer = await self._ask(asker.id, request, _REGISTRY_TIMEOUT_S)
            except sources.NODE_ERRORS as error:
                answer, is_settled = ConfirmImageResponse(refusal=str(error) or sources.NO_ANSWER), False
            if answer.is_known:
                await self._ask_all(manager_ids, ConfirmImageRequest(name=name, ids=answer.ids))
                return True
            _log.info("an image's manifest was not read", image=name, reason=answer.refusal[:MAX_PROBLEM_LENGTH])
        return is_settled

    async def _ask_all(
        self, manager_ids: Iterable[str], request: ConfirmImageRequest, timeout_s: float = _RECALL_TIMEOUT_S
    ) -> list[ConfirmImageResponse]:
        """Make a request that needs no registry. A manager that fails knows nothing."""

        async def ask(node_id: str) -> ConfirmImageResponse:
            with suppress(*sources.NODE_ERRORS):
                return await self._ask(node_id, request, timeout_s)
            return ConfirmImageResponse()

        return await asyncio.gather(*map(ask, manager_ids))

    async def _ask(self, node_id: str, request: ConfirmImageRequest, timeout_s: float) -> ConfirmImageResponse:
        return await ask_node(self._nodes, node_id, "ConfirmImage", request, ConfirmImageResponse, timeout_s)
