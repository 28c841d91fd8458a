"""The step that pins the services of a request to digests (`swarm_api.images.choice` has the rule).

Theory of operation
    The rule is applied until it no longer runs into a question that nodes or registries have yet to answer.  That may
    take half of the time that the caller has left, so a slow registry never makes a write time out.  After that, the
    services concerned go without a new digest, with a warning.

    A client with short deadlines, which it needs to notice a frozen manager, sets `await_images` instead.  It learns
    that answers are pending and repeats its request, while the questions stay open.

    A team's request is then refused unless the team gets each of its images (`team_pins.py`).
"""

import asyncio
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import Any

from swarm_api.control_pb2 import CreateServiceRequest, DeployStackRequest, MoveVolumesRequest, UpdateServiceRequest
from swarm_api.images.choice import Choice, Wish, built_images, choose, pin_all, wishes
from swarm_api.images.image_names import digest_in, is_digest, listed_name
from swarm_api.objects_pb2 import SeenImages
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.image_notes import note_sharers
from swarm_manager.control.preparation import Prepared
from swarm_manager.core.access.team_images import guards_images
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.schedule.image_platforms import image_digest
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.relay.image_facts import ImageFacts, UnansweredError
from swarm_manager.relay.image_sources import Platforms
from swarm_manager.relay.registries import require_image_for
from swarm_manager.relay.team_pins import TeamPins
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.deadline import time_left_s
from swarm_manager.store.interface import Store

_MAX_WAIT_S = 15.0
_REPEAT_WITHIN_S = 30.0


class PinImages:
    """A `Step` of control/preparation.py."""

    def __init__(self, store: Store, nodes: NodeCalls, has_session: Callable[[str], bool] = lambda _: True) -> None:
        self._store = store
        self._nodes = nodes
        self._has_session = has_session
        self._platforms_by_id: Platforms = {}
        self._pending: dict[tuple[str, str], tuple[ImageFacts, asyncio.TimerHandle]] = {}  # by caller and request

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Pin the specs of the request, or mark it as pending."""
        if isinstance(prepared.request, MoveVolumesRequest):
            return
        if isinstance(prepared.request, DeployStackRequest) and prepared.request.HasField("service_change"):
            return  # its services keep their images
        key = (caller().id, prepared.request.request_id)
        facts = self._take_facts(key)
        if isinstance(prepared.request, CreateServiceRequest | UpdateServiceRequest):
            facts.new_login = prepared.request.registry_login
        else:
            facts.deployed_logins = {login.annotations.name: login for login in prepared.request.registry_logins}
            facts.note_sharers = note_sharers(prepared.request)
            names = (spec.annotations.name for spec in prepared.request.services)
            facts.project_services = {*names, *prepared.request.keep_services}
        try:
            await self._pin(prepared, facts)
        finally:
            if prepared.are_images_pending and key not in self._pending:
                expiry = asyncio.get_running_loop().call_later(_REPEAT_WITHIN_S, lambda: self._take_facts(key).close())
                self._pending[key] = facts, expiry
            else:
                facts.close()

    def _take_facts(self, key: tuple[str, str]) -> ImageFacts:
        if key not in self._pending:
            return ImageFacts(self._store, self._nodes, self._has_session, self._platforms_by_id)
        facts, expiry = self._pending.pop(key)
        expiry.cancel()
        return facts

    async def _pin(self, prepared: Prepared[Any], facts: ImageFacts) -> None:
        clock = asyncio.get_running_loop().time
        give_up_at = clock() + min(time_left_s() / 2, _MAX_WAIT_S)

        async def is_decided_now() -> bool:
            """Wait for the open questions. Return False if the caller has to repeat its request for them."""
            if not await facts.wait(give_up_at - clock()):
                prepared.are_images_pending = prepared.request.await_images
                if not prepared.are_images_pending:
                    facts.close()
            return not prepared.are_images_pending

        while True:
            wanted = [wish for wish in wishes(prepared.request, facts) if _is_admitted(self._store.snapshot, wish)]
            choices = _answered_choices(wanted, facts)
            if len(choices) == len(wanted):
                break
            if not await is_decided_now():
                return
        pin_all(wanted, choices)
        built = built_images(wanted)
        view = self._store.snapshot
        if guards_images(view, grants(view)):
            team_pins = TeamPins(view, prepared.request, facts, wanted)
            while not team_pins.are_answered():
                if not await is_decided_now():
                    return
            team_pins.apply(choices)
        for wish, choice in zip(wanted, choices, strict=True):
            name = wish.spec.annotations.name
            if choice.seen != SeenImages() or wish.before is not None:
                prepared.seen_images[name] = choice.seen
            digest = image_digest(wish.spec.task)
            is_provisional = wish.is_dry_run and wish.build is not None  # a build may follow, and correct the platform
            if _is_new(wish, digest) and not is_provisional:
                prepared.image_platforms[name] = facts.platforms(digest)
            if choice.warning:
                prepared.warnings.append(choice.warning)
            if choice.is_missing:
                prepared.missing_images.append(name)
            if choice.is_foreign and not wish.is_dry_run:
                _refuse_foreign_image(self._store.snapshot, wish)
            if _is_nowhere(wish, choice, facts, built):
                prepared.lacking_images.append(name)
            if wish.is_deploy and prepared.request.as_compose and not wish.is_dry_run:
                if problem := _login_problem(wish, facts, built):
                    raise RefusedError(f"Your login does not get the image of {name}, so nothing changed. {problem}")
                _refuse_failed_pull(wish, choice, is_nowhere=name in prepared.lacking_images)


def _refuse_foreign_image(view: View, wish: Wish) -> None:
    """End a deploy whose service would run what another project has built under the same name."""
    if cluster_version(view.cluster) < Release(0, 8):
        return
    image, name = wish.spec.task.container.image, wish.spec.annotations.name
    raise RefusedError(
        f"The image {image} was not built for {name}, and another project uses that name, so nothing was changed",
        Remedy(
            action="Build the image for this project, or remove `build` from the service to share the other's.",
            cli="deploy with 'swarm-cli up --build', or remove `build` from the service to share the other's image",
        ),
    )


def _refuse_failed_pull(wish: Wish, choice: Choice, *, is_nowhere: bool) -> None:
    """End the deploy before any change, as docker compose does. An old image is no answer to a pull."""
    if is_nowhere or choice.has_failed_pull:
        image, name = wish.spec.task.container.image, wish.spec.annotations.name
        why = choice.warning or "No node has it."
        raise RefusedError(f"The image {image} of {name} cannot be had, so nothing was changed. {why}")


def _login_problem(wish: Wish, facts: ImageFacts, built: Collection[str]) -> str:
    """Say why the login that comes with a deploy does not work. It would take the place of one that may."""
    name, container = wish.spec.annotations.name, wish.spec.task.container
    is_pulled = container.pull_policy != container.PULL_POLICY_NEVER and listed_name(container.image) not in built
    if is_pulled and facts.brings_new_login(name, container.image) and facts.is_refused(name, container.image):
        return facts.resolve(name, container.image).problem
    return ""


def _is_admitted(view: View, wish: Wish) -> bool:
    """Whether nodes may be asked for this service. If not, the decision refuses the request and says why."""
    container = wish.spec.task.container
    try:
        require_image_for(view, wish.spec.annotations.name, container.image)
    except ManagerError:
        return False
    return not container.image_pin or is_digest(container.image_pin.rpartition("@")[2])


def _is_new(wish: Wish, digest: str) -> bool:
    """Whether the service takes this image now. Only then do its platforms count: tasks that run are left alone."""
    return bool(digest) and (wish.before is None or wish.is_refresh or digest != image_digest(wish.before.spec.task))


def _is_nowhere(wish: Wish, choice: Choice, facts: ImageFacts, built: Collection[str]) -> bool:
    """Say whether a deploy gives a service that is to start an image that no node has, and no manager can pull."""
    container = wish.spec.task.container
    if not wish.is_deploy or wish.is_dry_run or choice.digest or is_digest(container.image):
        return False
    if listed_name(container.image) in built or (
        wish.before is not None and facts.has_run(wish.before, container.image)
    ):
        return False
    if is_switched_off(wish.spec) or wish.spec.HasField("schedule") or facts.is_reported(container.image):
        return False
    is_pulled = container.pull_policy != container.PULL_POLICY_NEVER
    if is_pulled and not facts.is_refused(wish.spec.annotations.name, container.image):
        return False
    return not facts.is_on_nodes(container.image)


def _answered_choices(wanted: Sequence[Wish], facts: ImageFacts) -> list[Choice]:
    """The choices that can be made now. The questions of all others are asked side by side."""
    choices, built = [], built_images(wanted)
    for wish in wanted:
        with suppress(UnansweredError):
            choice = choose(wish, facts, built)
            digest = choice.digest or digest_in(wish.spec.task.container.image)
            if _is_new(wish, digest) and not (wish.is_dry_run or choice.is_missing):
                facts.learn_platforms(wish, digest)
            _is_nowhere(wish, choice, facts, built)  # so that its questions are answered by then
            _login_problem(wish, facts, built)
            choices.append(choice)
    return choices
