"""The revisions of a stack.

Theory of operation
    A deploy that changes an object records the whole stack as it leaves it, in the same commit.  The record is the
    request that would deploy this state, so a rollback is a deploy, with all its checks and permissions.

    Secrets and configs are recorded by id: their data exist once, as old versions (`versions.py`), and are gone when a
    user removes them.

    The revisions are part of the stack's object, so they share a Raft entry with the deploy.  They are compressed, and
    the oldest ones are dropped when there are too many, or when they would take more than half of the room left.  The
    last one that worked goes last.
"""

import zlib
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from swarm_api.control_pb2 import DeployStackRequest, StackChange
from swarm_api.defaults import MAX_OBJECT_SIZE_BYTES, STACK_HISTORY_LIMIT
from swarm_api.kinds import CONFIG, NETWORK, SECRET, SERVICE, name_of
from swarm_api.objects_pb2 import Config, Secret, Stack, StackRevision
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, PART_BYTES, is_part, part_names
from swarm_api.spec.modes import start
from swarm_api.spec.validation_network import effective
from swarm_api.text.enums import label
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.hand_changes import left_as_changed, version_to_restore
from swarm_manager.control.references import with_names
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.follows.status import undeployed_commit
from swarm_manager.core.orchestrate.specs.spec_fates import never_worked
from swarm_manager.core.orchestrate.verdicts.stack_outcome import (
    FAILED,
    SUCCEEDED,
    UNFINISHED,
    is_changed_by_hand,
    judged,
    last_that_worked,
    one_step_back,
)
from swarm_manager.core.orchestrate.verdicts.stack_outcome import request_of as request_of
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import NotFoundError, RefusedError
from swarm_manager.store.lookup import first_few

_MAX_OLD_PARTS = 2 * MAX_ARCHIVE_BYTES // PART_BYTES  # every manager has them in memory
_MAX_COMMIT_LENGTH = 120


def revisions_of(view: View, stack: Stack) -> list[StackRevision]:
    """Newest first. Of a stack that is older than revisions, the present state is the first."""
    if stack.history:
        return list(stack.history)
    first = _recorded(view, stack, ())
    first.MergeFrom(StackRevision(number=1, created_at=stack.meta.updated_at))
    return [first]


def judged_revisions(view: View, stack: Stack, now_ns: int) -> list[StackRevision]:
    """Return the revisions, newest first, with the outcome of the latest as it is now."""
    revisions = revisions_of(view, stack)
    return [judged(view, stack, revisions[0], now_ns), *revisions[1:]]


def deployed_version(stack: Stack) -> int:
    """Return the version that a plan is based on. Recording an outcome does not change it."""
    return stack.deployed_version or stack.meta.version.index


def next_revision(
    after: View, stack: Stack, request: DeployStackRequest, earlier: Sequence[StackRevision]
) -> StackRevision:
    """The stack in the state `after` the request, which may have named only some of its services."""
    unnumbered = set(request_of(earlier[0]).keep_replicas if earlier else ())
    unnumbered -= {spec.annotations.name for spec in request.services}
    revision = _recorded(after, stack, {*unnumbered, *request.keep_replicas})
    revision.number = earlier[0].number + 1 if earlier else 1
    revision.outcome = UNFINISHED
    if request.commit:
        revision.commit = "".join(filter(str.isprintable, request.commit[:_MAX_COMMIT_LENGTH]))
    return revision


def trimmed(revisions: Sequence[StackRevision], used_bytes: int) -> list[StackRevision]:
    """The newest revisions that are kept, at least one, in an entry that has `used_bytes` without them."""
    worked = last_that_worked(revisions[1:])
    kept = [revisions[0], *sorted(revisions[1:], key=lambda revision: revision != worked)][:STACK_HISTORY_LIMIT]
    while len(kept) > 1 and sum(one.ByteSize() for one in kept) > (MAX_OBJECT_SIZE_BYTES - used_bytes) // 2:
        kept.pop()
    while len(kept) > 2 and len(parts_of(kept) - parts_of(kept[:1])) > _MAX_OLD_PARTS:
        kept.pop()
    return sorted(kept, key=lambda revision: revision.number, reverse=True)


def parts_of(revisions: Sequence[StackRevision]) -> set[str]:
    """Return the names of the parts of archives that these revisions mount."""
    return part_names(spec for revision in revisions for spec in request_of(revision).services)


def summary_of(changes: Sequence[StackChange]) -> str:
    """`created shop_db; updated shop_key, shop_web`; empty when no spec changes."""
    return "; ".join(
        f"{label(StackChange.Action, action)} {first_few(names)}"
        for action in (StackChange.ACTION_CREATED, StackChange.ACTION_UPDATED, StackChange.ACTION_REMOVED)
        if (names := [change.name for change in changes if change.action == action])
    )


def find_revision(view: View, stack: Stack, number: int) -> StackRevision:
    """The revision with this number, or for 0 the one before the latest; ManagerError when it is not kept."""
    kept = {revision.number: revision for revision in revisions_of(view, stack)}
    if not number and len(kept) == 1:
        raise RefusedError(f"Stack {name_of(stack)} has no earlier revision to go back to.")
    if number and number not in kept:
        raise NotFoundError(f"Stack {name_of(stack)} has no revision {number}; kept are: {', '.join(map(str, kept))}.")
    return kept[number or sorted(kept)[-2]]


def rollback_target(
    view: View, stack: Stack, number: int, *, step_back: bool = False, now_ns: int = 0
) -> tuple[StackRevision, list[str]]:
    """Return the revision with this number, or for 0 the last earlier one that worked, and what to warn of."""
    history = judged_revisions(view, stack, now_ns)
    if not number and (commit := undeployed_commit(view, name_of(stack), history[0])):
        warning = (
            f"Commit {commit} was not deployed, so the stack stays at revision {history[0].number}, which worked. "
            "A second rollback goes further back."
        )
        return history[0], [warning]
    if number or not _has_moved_on(view, history[0]):
        return _named_or_previous(view, stack, number)
    step = one_step_back(view, history)
    if step_back:
        if step is None:
            raise _no_way_back(stack)
        return step, []
    revision, warnings = _named_or_previous(view, stack, 0)
    if step is None or step.number != revision.number:
        warnings.append(_surprise(view, history[0], revision))
    return revision, warnings


def _has_moved_on(view: View, latest: StackRevision) -> bool:
    """Say whether the revision before the latest is not simply what ran before."""
    return bool(latest.restores) or (latest.outcome == SUCCEEDED and is_changed_by_hand(view, latest))


def _surprise(view: View, latest: StackRevision, target: StackRevision) -> str:
    if is_changed_by_hand(view, latest):
        return (
            f"This goes back to revision {target.number}, past the latest one. To undo only what was changed by hand, "
            f"choose revision {latest.number}."
        )
    return f"The latest revision is a rollback, so this undoes it and returns to revision {target.number}."


def _named_or_previous(view: View, stack: Stack, number: int) -> tuple[StackRevision, list[str]]:
    named = find_revision(view, stack, number)
    revision = named if number else last_that_worked(stack.history[1:]) or _last_usable(view, stack)
    if named.outcome not in (FAILED, UNFINISHED):
        return revision, []
    end = "failed" if named.outcome == FAILED else "never converged"
    if revision.number == named.number:
        return revision, [f"Revision {named.number} {end} when it was deployed."]
    which = "which did not succeed either" if revision.outcome in (FAILED, UNFINISHED) else "the last that worked"
    return revision, [f"Revision {named.number} {end}, so this goes back to {revision.number}, {which}."]


def _last_usable(view: View, stack: Stack) -> StackRevision:
    """Return the newest earlier revision that brings back no release whose tasks never worked."""
    services = members_of(view, SERVICE, name_of(stack))
    for revision in stack.history[1:]:
        if not any(never_worked(service, revision.version) for service in services):
            return revision
    raise _no_way_back(stack)


def _no_way_back(stack: Stack) -> RefusedError:
    return RefusedError(
        f"Stack {name_of(stack)} has no earlier revision that worked",
        Remedy(
            action="Deploy a corrected version, or choose a revision.",
            cli="deploy a corrected version, or choose a revision with --to",
        ),
    )


def restoring(view: View, revision: StackRevision) -> DeployStackRequest:
    """The request that takes the stack from its present state to the revision."""
    request = request_of(revision)
    missing = [spec for spec in request.networks if view.named(NETWORK, spec.annotations.name) is None]
    del request.networks[:]  # one that exists cannot be changed back
    request.networks.extend(missing)
    for recorded in _data_objects(view, revision):
        version = version_to_restore(view, recorded)
        if isinstance(version, Secret):
            request.secrets.append(version.spec)
            request.secrets[-1].annotations.name = permission_name(version)
        else:
            request.configs.append(version.spec)
            request.configs[-1].annotations.name = permission_name(version)
    return request


def hand_change_warnings(view: View, revision: StackRevision) -> Iterator[str]:
    """Yield a sentence for each secret or config that does not go back to the revision's data."""
    for recorded in _data_objects(view, revision):
        version = version_to_restore(view, recorded)
        if version.id != recorded.id:
            yield left_as_changed(version)


def _data_objects(view: View, revision: StackRevision) -> list[Secret | Config]:
    found = (view.secrets.get(data_id) or view.configs.get(data_id) for data_id in revision.data_ids)
    return [version for version in found if version is not None]


def _recorded(view: View, stack: Stack, keep_replicas: Collection[str]) -> StackRevision:
    services = [one for one in members_of(view, SERVICE, name_of(stack)) if not one.spec.task.one_off]
    request = DeployStackRequest(
        name=name_of(stack),
        source=stack.source,
        used_variables=stack.variables,
        prune=True,
        networks=map(effective, members_of(view, NETWORK, name_of(stack))),
        services=(with_names(view, service.spec) for service in services),
        keep_replicas=(name for name in map(name_of, services) if name in keep_replicas),
        restart_origins={name_of(service): service.restart_origin for service in services if service.restart_origin},
    )
    for spec in request.services:
        start(spec)  # as every deploy does
    # A part's name says all.
    configs = (config for config in members_of(view, CONFIG, name_of(stack)) if not is_part(config.spec))
    data_objects: list[Any] = sorted((*members_of(view, SECRET, name_of(stack)), *configs), key=name_of)
    return StackRevision(
        request=zlib.compress(request.SerializeToString()),
        data_ids=(one.id for one in data_objects if not one.replaced_by),
    )
