"""What the deploy of a followed commit says about images that CI pushes."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.images.choice import Facts, built_images, wishes
from swarm_api.images.image_names import digest_in, listed_name

from swarm_manager.control.checks.follow_checks import calling_follow
from swarm_manager.control.preparation import Prepared, Step
from swarm_manager.core.schedule.image_platforms import image_digest
from swarm_manager.core.state.snapshot import View
from swarm_manager.relay.image_facts import ImageFacts, UnansweredError
from swarm_manager.rpc.deadline import time_left_s

_MAX_WAIT_S = 5.0


class FollowedImages:
    """A `Step` of control/preparation.py, around the one that pins images."""

    def __init__(self, pin: Step, new_facts: Callable[[], ImageFacts]) -> None:
        self._pin = pin
        self._new_facts = new_facts

    async def __call__(self, view: View, prepared: Prepared[Any]) -> None:
        """Pin the images. If a person has asked for the attempt, name the tags that have moved on in the registry."""
        earlier = len(prepared.warnings)
        await self._pin(view, prepared)
        follow = calling_follow(view)
        if follow is None or prepared.are_images_pending or prepared.request.dry_run:
            return
        if prepared.lacking_images:  # the update shows its wait, while a warning would outlast the image's arrival
            prepared.notes += prepared.warnings[earlier:]
            del prepared.warnings[earlier:]
        if not follow.attempt.is_asked:
            return
        facts = self._new_facts()
        kept = list(_kept_tags(prepared, facts))
        try:
            for service, image, _ in kept:
                with suppress(UnansweredError):
                    facts.resolve(service, image)
            if kept:
                await facts.wait(min(time_left_s() / 2, _MAX_WAIT_S))
        finally:
            facts.close()
        prepared.notes += [
            f"The registry has a newer {image} than {service} runs; "
            "give the service 'pull_policy: always' to have each sync pull it."
            for service, image, digest in kept
            if facts.resolve(service, image).digest not in ("", digest)
        ]


def _kept_tags(prepared: Prepared[DeployStackRequest], facts: Facts) -> Iterator[tuple[str, str, str]]:
    """Yield the name, image and digest of each service that keeps what a registry once had for its tag."""
    wanted = list(wishes(prepared.request, facts))
    built = built_images(wanted)
    for wish in wanted:
        name, container = wish.spec.annotations.name, wish.spec.task.container
        seen = prepared.seen_images.get(name)  # only of services that the caller may deploy
        if seen is None or wish.before is None or container.pull_policy != container.PULL_POLICY_MISSING:
            continue
        is_local = wish.given in seen.ids or listed_name(container.image) in built
        is_kept = bool(wish.given) and wish.given == image_digest(wish.before.spec.task)
        if is_kept and not (is_local or digest_in(container.image)):
            yield name, container.image, wish.given
