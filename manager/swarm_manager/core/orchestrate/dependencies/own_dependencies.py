"""Ties a release to the versions of the dependencies that it came with.

Theory of operation
    New code needs its own migration.  If that fails and is rolled back, the old one completes, which proves nothing.
    So a release that waits remembers what does *not* count: the *traits* that its dependencies had before and have no
    more, such as an image or a command.  A dependency with such a trait was taken back, by whatever command.  One that
    moves on to a corrected version has none.

    A release that follows a waiting one inherits its list: a changed variable does not make the migration needless.
    A deploy of both services clears it, because a file says which versions belong together.
"""

from collections.abc import Collection, Iterator
from typing import NamedTuple

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Rollout, Service
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import ConfigReference

from swarm_manager.core.orchestrate.dependencies.blocker import Blocker, BlockerKind
from swarm_manager.core.orchestrate.specs.spec_changes import is_replacing, is_switched_off
from swarm_manager.core.releases import (
    digest_of,
    held_revisions,
    release_of,
    releases_of_tasks,
    revisions_of,
    specs_until,
    waiting_entry,
)
from swarm_manager.core.state.objects import AUTOMATIC_ROLLBACK, copy_of, is_assigned
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns
from swarm_manager.core.state.update_states import ROLLING_BACK


class _Traits(NamedTuple):
    """Digests of what a dependency runs. A new secret, a limit or a forced restart changes none of them."""

    image: bytes
    pin: bytes
    settings: bytes


def with_new_releases(view: View, service: Service) -> Service:
    """Return the service with the releases recorded that its rollout does not know yet; itself if there are none."""
    if not _has_new_release(service):
        return service
    noted = copy_of(service)
    known: list[bytes] = []
    started = releases_of_tasks(filter(is_assigned, view.tasks_of_service(service.id).values()))
    for revision in revisions_of(service):
        release = release_of(revision.spec)
        is_new = revision.version.index > service.rollout.version and release not in known
        if is_new and revision.spec.depends_on and release not in started:
            entry = _begin_waiting(noted, release, after=known[-1] if known else b"")
            superseded = _superseded(view, revision.spec, revision.version.index)
            entry.superseded[:] = sorted(superseded.union(entry.superseded))
        known.append(release)
    for entry in [entry for entry in noted.rollout.waiting if entry.id not in known]:
        noted.rollout.waiting.remove(entry)
    noted.rollout.version = service.spec_version.index
    return noted


def taken_back(view: View, service: Service) -> Iterator[Blocker]:
    """Yield the dependencies that were stopped or went back before the service's release was admitted."""
    entry = waiting_entry(service, release_of(service.spec)) if service.rollout.waiting else None
    if entry is None:
        return
    for needed in _required(view, service.spec):
        name = name_of(needed)
        has_old_trait = not set(_traits(needed.spec)).isdisjoint(entry.superseded)
        if is_switched_off(needed.spec) and _switched_off(name) in entry.superseded:
            yield Blocker(BlockerKind.STOPPED, name, needed)
        elif has_old_trait and needed.spec_changed_by != AUTOMATIC_ROLLBACK:
            yield Blocker(BlockerKind.TAKEN_BACK, name, needed)
        elif has_old_trait and not _was_restarted_alone(needed, service):
            yield Blocker(BlockerKind.ROLLED_BACK, name, needed)


def rollout_after_deploy(
    before: View, after: View, service: Service, deployed: Collection[str], *, has_worked: bool
) -> Rollout:
    """Return the rollout of a service that is deployed together with the services of these names.

    `has_worked`: the deploy restores a revision that worked.
    """
    old = before.services.get(service.id)
    if old is None or not service.spec.depends_on:
        return service.rollout
    noted = copy_of(with_new_releases(before, old))
    release = release_of(service.spec)
    # A release that returns needs its dependencies again: the database may have been restored meanwhile.
    arrives = release != release_of(old.spec) and release not in held_revisions(old)
    entry = _begin_waiting(noted, release, after=release_of(old.spec)) if arrives else waiting_entry(noted, release)
    if entry is None:
        return service.rollout
    superseded = set(entry.superseded)
    for needed in _required(after, service.spec):
        if arrives:
            earlier = revisions_of(before.services.get(needed.id, needed))
            superseded |= _left_behind([*(revision.spec for revision in earlier), needed.spec])
        if name_of(needed) in deployed:
            superseded -= _chosen(before, service, needed, superseded)
    if not (arrives or has_worked) and superseded == set(entry.superseded):
        return service.rollout
    entry.superseded[:] = sorted(superseded)
    entry.has_worked = has_worked
    noted.rollout.version = old.rollout.version  # the planner has yet to see which releases the slots have
    return noted.rollout


def _chosen(before: View, service: Service, needed: Service, superseded: set[bytes]) -> set[bytes]:
    """Return the traits that a deploy of both services has chosen for the dependency."""
    traits = _traits(needed.spec)
    chosen = {traits.image, traits.settings}
    if is_switched_off(needed.spec):
        chosen.add(_switched_off(name_of(needed)))
    # A plain deploy keeps a digest that a rollback has restored, so the file has not chosen it.
    if _has_new_image(before, service) or _has_new_image(before, needed) or traits.image in superseded:
        chosen.add(traits.pin)
    return chosen


def _has_new_release(service: Service) -> bool:
    known_version = service.rollout.version
    if not known_version and service.spec.depends_on:
        return True
    if service.spec_version.index <= known_version:
        return False
    for revision in service.history:
        if is_replacing(revision.spec, service.spec):
            return True
        if revision.version.index <= known_version:
            break
    return False


def _begin_waiting(service: Service, release: bytes, *, after: bytes) -> Rollout.Waiting:
    if (entry := waiting_entry(service, release)) is not None:
        return entry
    predecessor = waiting_entry(service, after) or Rollout.Waiting()
    return service.rollout.waiting.add(id=release, superseded=predecessor.superseded)


def _superseded(view: View, spec: ServiceSpec, version: int) -> set[bytes]:
    """Return the traits that the spec's dependencies had left behind at this version of the state."""
    histories = (specs_until(needed, version) for needed in _required(view, spec))
    return {trait for specs in histories if specs for trait in _left_behind(specs)}


def _left_behind(specs: list[ServiceSpec]) -> set[bytes]:
    """Return the traits of a service's specs that the last of them lacks."""
    *earlier, last = specs
    found = {trait for spec in earlier for trait in _traits(spec)} - set(_traits(last))
    if not is_switched_off(last):
        found.add(_switched_off(last.annotations.name))
    return found


def _required(view: View, spec: ServiceSpec) -> list[Service]:
    found = (view.referred_to(SERVICE, dependency.service) for dependency in spec.depends_on if not dependency.optional)
    return [service for service in found if service is not None]


def _traits(spec: ServiceSpec) -> _Traits:
    name, container = spec.annotations.name, spec.task.container
    settings = ContainerSpec(
        image=container.image,
        command=container.command,
        args=container.args,
        env=container.env,
        configs=[ConfigReference(config_id=config.config_id) for config in container.configs],
    )
    return _Traits(
        image=_trait(f"image of {name}", ContainerSpec(image=container.image)),
        pin=_trait(f"pin of {name}", ContainerSpec(image=container.image, image_pin=container.image_pin)),
        settings=_trait(f"settings of {name}", settings),
    )


def _switched_off(name: str) -> bytes:
    return _trait(f"no tasks of {name}", ContainerSpec())


def _trait(label: str, container: ContainerSpec) -> bytes:
    spec = ServiceSpec()
    spec.annotations.name = label
    spec.task.container.CopyFrom(container)
    return digest_of(spec)


def _has_new_image(before: View, service: Service) -> bool:
    old = before.services.get(service.id)
    return old is None or _traits(old.spec).pin != _traits(service.spec).pin


def _was_restarted_alone(needed: Service, dependent: Service) -> bool:
    """Say whether a user has accepted the version that an automatic rollback restored."""
    update = needed.update_status
    return update.state not in ROLLING_BACK and ns(dependent.restart_asked_at) < ns(update.started_at)
