"""What holds up the update of a service: one ordered table of rules.

A rule looks at the state, and yields a `Blocker` for each other service that the update has to wait for. While there is
one, the update begins no further slot. The user reads of the first one, so what only a user can end comes first.

To add a rule, write such a function, give it a `BlockerKind` with a sentence in `blocker.py`, and list it in the table.
If a failure can lie behind it, `_present_blockers` asks it too. A service is planned again when one of its dependencies
changes. A rule that looks at anything else also needs a line in `_scope_of` in `core/planner.py`.
"""

from collections.abc import Callable, Iterable, Iterator

from swarm_api.objects_pb2 import Service, UpdateStatus

from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, BlockerKind
from swarm_manager.core.orchestrate.dependencies.conditions import (
    accepts_old_dependency,
    is_failing,
    unfinished_runs,
    unmet_conditions,
)
from swarm_manager.core.orchestrate.dependencies.missing_images import awaited_images
from swarm_manager.core.orchestrate.dependencies.own_dependencies import taken_back
from swarm_manager.core.orchestrate.dependencies.unproven_dependencies import unproven_dependencies
from swarm_manager.core.releases import is_admitted
from swarm_manager.core.state.snapshot import View

_Rule = Callable[[View, Service], Iterable[Blocker]]


def _unready_dependencies(view: View, service: Service) -> Iterator[Blocker]:
    awaited = (need for need in service.spec.depends_on if not accepts_old_dependency(view, service, need))
    return unmet_conditions(view, awaited)


_OF_UPDATE: tuple[_Rule, ...] = (
    taken_back,  # the migration that came with this release was rolled back
    unfinished_runs,  # the service is a one-shot that is still at work
    awaited_images,  # another service of the deploy lacks its image
    _unready_dependencies,  # a condition of `depends_on` is not met by the dependency's new version
    unproven_dependencies,  # the dependency's new version runs, but does not listen yet
)


def update_blocker(view: View, service: Service) -> Blocker | None:
    """Return what the service's update or rollback waits for; None if it may go on."""
    if _is_rolling_back(service) and is_admitted(service, service.spec):
        return None  # it is a repair
    return next((blocker for rule in _OF_UPDATE for blocker in rule(view, service)), None)


def blocking_service(view: View, service: Service) -> Service | None:
    """Follow the blockers until one has failed, and return that service.

    Example: `web` waits for `api`, which waits for `migrate`, which has failed. Both are blocked by `migrate`.
    """
    seen = {service.id}
    unvisited = [service]
    while unvisited:
        for kind, _, other, _ in _present_blockers(view, unvisited.pop()):
            if other is None:
                continue
            if kind is BlockerKind.IMAGE_MISSING or other.update_status.failed or is_failing(view, other):
                return other
            if other.id not in seen:
                seen.add(other.id)
                unvisited.append(other)
    return None


def _present_blockers(view: View, service: Service) -> Iterator[Blocker]:
    """Yield the blockers that hold something up now, and behind which there may be a failure."""
    if service.update_status.state == UpdateStatus.STATE_UPDATING:
        yield from awaited_images(view, service)
    has_waiting_release = service.rollout.stalled or not is_admitted(service, service.spec)
    if has_waiting_release and not _is_rolling_back(service):
        yield from _unready_dependencies(view, service)


def _is_rolling_back(service: Service) -> bool:
    return service.update_status.state == UpdateStatus.STATE_ROLLBACK_STARTED
