"""Updates of secrets and configs: a new version takes the name, and the services that use it follow in one commit.

Theory of operation
    The data of a secret or config never changes: tasks refer to it by id, and a task must find tomorrow what it found
    today, also when its node prepares it late or its service is rolled back.  So an update creates a new object, which
    takes the name.  The old one is renamed to NAME@VERSION and says in `replaced_by` what replaced it, and the
    services that refer to the old id get the new one.  That changes their specs, so their tasks are replaced as their
    update settings say, and a rollback of a service brings back the version that its spec had then,
    with the exceptions in `hand_changes.py`.

    An old version is kept as long as something can need it: a live task, or a service's spec, previous spec, history
    or stable spec during a canary, or a revision of its stack.  The next update of the name, and its removal, delete
    the versions that nothing needs.  A service pinned to an old version (`NAME@VERSION`) does not follow, and
    neither does the job of a `run`, whose command must run only once.  A migration that has failed follows, but its run
    is skipped.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG, SECRET, kind_of, name_of
from swarm_api.naming import VERSION_SEPARATOR
from swarm_api.objects_pb2 import Config, Secret, Service
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec, SecretSpec

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.references import users_of
from swarm_manager.control.service_updates import with_spec
from swarm_manager.core.orchestrate.specs.skipped_runs import is_skipped, skip_run
from swarm_manager.core.orchestrate.workloads.one_shots import is_failed_migration
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.objects import copy_of, data_references, is_live
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder

D = TypeVar("D", Secret, Config)


@dataclass(frozen=True, slots=True)
class DataUpdate(Generic[D]):
    """What an update changes."""

    current: D  # with the new spec: a new object, or the old one when only its labels change
    replaced: D | None = None  # the old object under its new name; None: the object stays the same
    users: tuple[Service, ...] = ()  # changed copies of the services that follow

    def record(self, changes: ChangeSetBuilder, view: View) -> None:
        """Add the objects (not the services) to the changes, and delete the old versions that nothing needs."""
        if self.replaced is None:
            changes.update(self.current)
            return
        needed = _needed_versions(view)
        for version in (*versions_of(view, self.current), self.replaced):
            if version.id not in needed:
                changes.delete(version)
            elif version is self.replaced:
                changes.update(version)
        changes.create(self.current)


def updated_spec(existing: Secret | Config, asked: SecretSpec | ConfigSpec) -> SecretSpec | ConfigSpec:
    """The complete spec that an update's request asks for: the request may leave out the name and the data."""
    noun, name = kind_of(existing).noun, existing.spec.annotations.name
    if existing.replaced_by:
        current = name.rpartition(VERSION_SEPARATOR)[0]
        raise RefusedError(f"The {noun} {name} is an old version, which does not change; update {current}.")
    if asked.annotations.name not in ("", name):
        raise RefusedError(f"The {noun} {name} cannot be renamed; create {asked.annotations.name} and remove this one.")
    spec = copy_of(asked)
    spec.annotations.name = name
    if not spec.data:
        spec.data, spec.templating = existing.spec.data, existing.spec.templating
    check_spec(spec)
    return spec


def plan_update(view: View, existing: D, spec: SecretSpec | ConfigSpec, at: Timestamp) -> DataUpdate[D]:
    """What changes when `existing` gets this spec."""
    if (spec.data, spec.templating) == (existing.spec.data, existing.spec.templating):
        changed = copy_of(existing)
        changed.spec.CopyFrom(spec)  # type: ignore[arg-type]  # the spec of this kind
        return DataUpdate(changed)
    replaced, current = copy_of(existing), type(existing)(id=new_id())
    current.spec.CopyFrom(spec)  # type: ignore[arg-type]  # the spec of this kind
    replaced.spec.annotations.name += f"{VERSION_SEPARATOR}{existing.meta.version.index}"
    replaced.replaced_by = current.id
    readers = (user for user in users_of(view, existing.id) if existing.id in data_references(user.spec.task.container))
    users = tuple(_following(view, user, existing.id, current.id, at) for user in readers if not user.spec.task.one_off)
    return DataUpdate(current, replaced, users)


def side_version(view: View, changes: ChangeSetBuilder, current: D, spec: SecretSpec | ConfigSpec) -> D:
    """Return a version with this spec that counts as an old one, so that the users of `current` keep what they have."""
    for version in versions_of(view, current):
        has_same_content = (version.spec.data, version.spec.templating) == (spec.data, spec.templating)
        if has_same_content and isinstance(version, type(current)):
            return version
    side = type(current)(id=new_id(), replaced_by=current.id)
    side.spec.CopyFrom(spec)  # type: ignore[arg-type]  # the spec of this kind
    side.spec.annotations.name += f"{VERSION_SEPARATOR}{view.index}-run"
    needed = _needed_versions(view)
    for version in versions_of(view, current):
        if version.id not in needed:
            changes.delete(version)
    changes.create(side)
    return side


def _needed_versions(view: View) -> set[str]:
    needed = {found for container in _containers(view) for found in data_references(container)}
    needed.update(one for stack in view.stacks.values() for revision in stack.history for one in revision.data_ids)
    return needed


def _former_names(obj: Any) -> list[str]:
    return [name_of(obj).rpartition(VERSION_SEPARATOR)[0]] if obj.replaced_by else []


_old_versions: dict[int, Lookup[Any]] = {
    SECRET.number: Lookup(SECRET, _former_names),
    CONFIG.number: Lookup(CONFIG, _former_names),
}


def versions_of(view: View, current: Secret | Config) -> list[Secret | Config]:
    """The old versions that are kept under a name."""
    return _old_versions[kind_of(current).number].find(view, name_of(current))


def _containers(view: View) -> Iterator[ContainerSpec]:
    """Every container that runs, or that a service may still create."""
    for service in view.services.values():
        if not service.pending_delete:
            yield service.spec.task.container
            yield service.previous_spec.task.container
            yield service.canary.stable.task.container
            yield from (revision.spec.task.container for revision in service.history)
    yield from (task.spec.container for task in view.tasks.values() if is_live(task))


def _following(view: View, service: Service, old_id: str, current_id: str, at: Timestamp) -> Service:
    spec = copy_of(service.spec)
    for secret in spec.task.container.secrets:
        if secret.secret_id == old_id:
            secret.secret_id = current_id
    for config in spec.task.container.configs:
        if config.config_id == old_id:
            config.config_id = current_id
    changed = with_spec(service, spec, at)
    if is_skipped(service):  # a new password is no wish to run an old migration
        skip_run(changed, failed=service.skipped_run.failed)
    elif is_failed_migration(view, service):
        skip_run(changed, failed=True)
    return changed
