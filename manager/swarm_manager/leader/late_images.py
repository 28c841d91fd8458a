"""Resumes an update when the image arrives that it has lacked (`core/orchestrate/updates/late_images.py`)."""

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial

from swarm_api.kinds import SERVICE, TASK

from swarm_manager.core.orchestrate.updates.late_images import AwaitedImage, changed_by_image, images_to_look_for
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.leader.jobs import Jobs, commit
from swarm_manager.relay.image_facts import ImageFacts, UnansweredError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_INTERVAL_S = 1.0
_FIRST_PAUSE_S = 10.0
_MAX_PAUSE_S = 300.0
_PAUSE_GROWTH = 1.1  # a build's image is found soon, and a mistyped tag costs the registry little
_ANSWER_TIMEOUT_S = 60.0


class LateImages:
    """Has a job for each image that an update waits for."""

    def __init__(self, store: Store, nodes: NodeCalls, has_session: Callable[[str], bool]) -> None:
        self._store, self._nodes, self._has_session = store, nodes, has_session

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        async with self._store.subscribe(SERVICE, TASK) as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[AwaitedImage] = Jobs(group, changes.wake)
            while True:
                awaited = images_to_look_for(self._store.snapshot)
                jobs.keep({image: partial(self._keep_looking, image, term) for image in awaited})
                await asyncio.sleep(_INTERVAL_S)  # many commits share one look
                await changes.wait()

    async def _keep_looking(self, awaited: AwaitedImage, term: int) -> None:
        # A registry may show an image that nodes cannot pull, as when a quota is used up. Those tries get rarer too.
        pause_s = min(max(_FIRST_PAUSE_S, awaited.tried_for_s), _MAX_PAUSE_S)
        while True:
            await asyncio.sleep(pause_s)
            await self.look_for(awaited, term)
            pause_s = min(pause_s * _PAUSE_GROWTH, _MAX_PAUSE_S)

    async def look_for(self, awaited: AwaitedImage, term: int) -> None:
        """Ask once, and resume the update if a node or the registry has the image."""

        def decide(view: View, changes: ChangeSetBuilder) -> None:
            for changed in changed_by_image(view, awaited, changes.now):
                changes.update(changed)

        if await self._has_arrived(awaited):
            await commit(self._store, term, decide)

    async def _has_arrived(self, awaited: AwaitedImage) -> bool:
        with closing(ImageFacts(self._store, self._nodes, self._has_session)) as facts:
            if facts.is_reported(awaited.image):
                return True
            if not awaited.may_pull:
                return False
            with suppress(UnansweredError):  # this sends the question
                facts.resolve(awaited.owner, awaited.image)
            await facts.wait(_ANSWER_TIMEOUT_S)
        return bool(facts.resolve(awaited.owner, awaited.image).digest)
