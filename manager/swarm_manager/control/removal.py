"""Removes stacks, and deletes volumes with their data.  Each request is one commit, and the leader does the rest."""

from collections.abc import Collection, Iterator
from typing import Any

from swarm_api.control_pb2 import (
    DeleteVolumesRequest,
    DeleteVolumesResponse,
    KeptFolder,
    RemoveStackRequest,
    RemoveStackResponse,
    StackChange,
)
from swarm_api.images.registry_logins import login_namespace, logins_among
from swarm_api.kinds import (
    CONFIG,
    NETWORK,
    ROUTE_PAUSE,
    SECRET,
    SERVICE,
    STACK,
    STACK_FOLLOW,
    VOLUME,
    Kind,
    Stored,
    kind_of,
    name_of,
)
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec.archives import is_part
from swarm_api.spec.modes import is_stopped
from swarm_api.spec.stack_parts import StackRemoval

from swarm_manager.control.archive_parts import keep_folders
from swarm_manager.control.checks.follow_checks import take_down
from swarm_manager.control.file_pieces import PiecesServicer
from swarm_manager.control.image_notes import note_before_down
from swarm_manager.control.permitted import described, find, require, sees, visible
from swarm_manager.control.pruning import refuse_needed_volume
from swarm_manager.control.references import users_of, visible_members
from swarm_manager.control.resource import leaving
from swarm_manager.control.service_updates import with_grace
from swarm_manager.control.volume_deletions import delete_copy, delete_volume, deletion_effects
from swarm_manager.control.writes import rehearse, write
from swarm_manager.core.data.plain_volumes import as_recorded
from swarm_manager.core.orchestrate.dependencies.graph import all_dependencies
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.orchestrate.workloads.one_shots import is_under_way
from swarm_manager.core.project_files.deployed import is_unused_upload
from swarm_manager.core.project_files.deployed_folders import (
    config_names,
    folders_to_keep,
    kept_folders,
    stack_configs,
)
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, stack_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few


class RemovalRpcs(PiecesServicer):
    """RemoveStack, DeleteVolumes."""

    async def RemoveStack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Remove a stack or some of its services, with the objects that no other service uses."""

        def decide(view: View, changes: ChangeSetBuilder) -> RemoveStackResponse:
            return remove_stack(view, changes, request)

        if request.dry_run:
            return await rehearse(self._store, decide)
        response = await write(self._store, request, RemoveStackResponse, decide)
        if request.as_project and request.remove_volumes and not request.services:
            self._pieces.forget_all(request.id)
        return response

    async def DeleteVolumes(self, request: DeleteVolumesRequest) -> DeleteVolumesResponse:
        """Begin to delete all of these volumes, or none."""
        if not request.volumes:
            raise BadRequestError("The request names no volume; name at least one.")

        def decide(view: View, changes: ChangeSetBuilder) -> DeleteVolumesResponse:
            volumes = {volume.id: volume for volume in (find(view, VOLUME, text) for text in request.volumes)}
            response = DeleteVolumesResponse(volume_ids=[volume.id for volume in volumes.values()])
            for volume in volumes.values():
                if request.prune:
                    refuse_needed_volume(view, volume)
                if request.node:
                    response.warnings.extend(delete_copy(view, changes, volume, request.node, force=request.force))
                else:
                    response.warnings.extend(
                        delete_volume(view, changes, volume, force=request.force, defer=request.defer)
                    )
                if request.dry_run:
                    response.effects.extend(deletion_effects(view, volume, request.node))
            return response

        if request.dry_run:
            return await rehearse(self._store, decide)
        return await write(self._store, request, DeleteVolumesResponse, decide)


def remove_stack(view: View, changes: ChangeSetBuilder, request: RemoveStackRequest) -> RemoveStackResponse:
    """Decide a removal, with the end of the stack's follow."""
    follow = view.named(STACK_FOLLOW, request.id)
    is_by_name = request.as_project or (follow is not None and sees(view)(follow))  # it may have deployed nothing yet
    stack = view.named(STACK, request.id) if is_by_name else find(view, STACK, request.id)
    name = request.id if stack is None else name_of(stack)
    require(view, ["remove"], STACK.noun, name)
    # Other services matter only because they keep the volumes that they mount.
    services = list(view.services.values()) if request.remove_volumes else members_of(view, SERVICE, name)
    hidden = set(map(name_of, services)) - set(map(name_of, filter(sees(view), services)))
    if request.only_ended:
        request = _for_ended(view, request, name)
        if not request.services:
            return RemoveStackResponse()
    try:
        removal = StackRemoval(request, name, services, hidden)
    except ValueError as error:
        raise NotFoundError(str(error)) from None
    response = RemoveStackResponse(warnings=removal.warnings(), was_missing=stack is None)
    response.warnings.extend(take_down(view, changes, name, is_whole=not request.services))
    if not request.services:
        _end_pruned_runs(view, changes, name)
        if view.named(ROUTE_PAUSE, name) is not None:
            response.warnings.append(f"The routes of {name} stay paused for its next deploy, until they are resumed.")
    removed = set() if stack is None else removal.removed
    if stack is not None:
        response.changes.extend(_remove_members(view, changes, request, name, removal))
        response.changes.extend(_used_by_others(view, name))
        if not removal.kept:
            changes.delete(stack)
    elif request.remove_volumes and not request.services:
        response.changes.extend(_remove_sent_files(view, changes, name))
    for volume, reason in removal.volumes(as_recorded(view, volume) for volume in visible(view, VOLUME)):
        is_sent = not request.services and is_unused_upload(volume)
        if reason and not is_sent:
            response.changes.append(_kept(volume, reason))
            continue
        try:
            response.warnings.extend(delete_volume(view, changes, volume, defer=is_sent, removed_services=removed))
            response.changes.append(_removed(volume))
        except RefusedError as error:
            response.errors.append(str(error))
    if stack is not None and not removal.kept:
        _mark_plain_volumes(view, changes, name)
    return response


def _mark_plain_volumes(view: View, changes: ChangeSetBuilder, stack: str) -> None:
    """Let the volumes that outlive their stack keep what it has recorded of them."""
    deleted = {change.id for change in changes.change_set.changes}
    for volume in members_of(view, VOLUME, stack):
        if volume.id not in deleted and (marked := as_recorded(view, volume)) is not volume:
            changes.follow(marked)


def _end_pruned_runs(view: View, changes: ChangeSetBuilder, stack: str) -> None:
    """Stop the one-shots that a deploy has removed, and that are still at work."""
    for service in view.services.values():
        if service.pending_delete and service.finishes_run and stack_of(service) == stack:
            changes.follow(leaving(service))


def _for_ended(view: View, request: RemoveStackRequest, stack: str) -> RemoveStackRequest:
    """Return a request that names those of its services which have ended, and which no other needs to start again."""
    active = [entry.name for entry in request.file.services if not entry.inactive]
    meant = set(request.services or active)
    ended = (service for service in visible_members(view, SERVICE, stack) if _has_ended(view, service))
    going = {name for name in map(name_of, ended) if name in meant or not (meant or request.HasField("file"))}
    members = {name_of(service): service for service in members_of(view, SERVICE, stack)}
    staying = (service for name, service in members.items() if name not in going and not service.pending_delete)
    going -= {name_of(needed) for service in staying for needed in all_dependencies(service, members.get)}
    narrowed = copy_of(request)
    narrowed.services[:] = sorted(going)
    narrowed.keep_services.extend(members.keys() - going)
    return narrowed


def _has_ended(view: View, service: Service) -> bool:
    """Return whether it was stopped, or its tasks are over and are not started again."""
    report = progress(view, service.id)
    is_idle = not is_under_way(view, service) and not service.spec.HasField("schedule")
    has_ended = is_stopped(service.spec) or (is_idle and report.verdict != report.VERDICT_WAITING)
    return has_ended and not service.pending_delete


def _remove_members(
    view: View, changes: ChangeSetBuilder, request: RemoveStackRequest, stack: str, removal: StackRemoval
) -> list[StackChange]:
    names = removal.removed

    def unused(kind: Kind[Any]) -> list[Any]:
        members = members_of(view, kind, stack)
        return [obj for obj in members if all(name_of(user) in names for user in users_of(view, obj.id))]

    services = [service for service in members_of(view, SERVICE, stack) if name_of(service) in names]
    networks = unused(NETWORK)
    kept_files, records = _keep_files(view, changes, request, stack, names)
    secrets = [
        secret
        for secret in unused(SECRET)
        if login_namespace(name_of(secret)) not in removal.kept or not logins_among([secret])
    ]
    data_objects = [*secrets, *(config for config in unused(CONFIG) if name_of(config) not in kept_files)]
    for obj in (*services, *networks):
        removed = leaving(obj)
        if isinstance(removed, Service):
            removed.deletes_volumes = name_of(obj) in removal.with_volumes
        if isinstance(removed, Service) and request.HasField("stop_grace_period"):
            removed = with_grace(removed, request.stop_grace_period)
        changes.update(removed)
    if request.as_project:
        for service in services:
            note_before_down(view, changes, service, with_volumes=request.remove_volumes)
    for obj in data_objects:
        changes.delete(obj)
    return [*map(_removed, (*services, *networks, *data_objects)), *records]


def _keep_files(
    view: View, changes: ChangeSetBuilder, request: RemoveStackRequest, stack: str, services: Collection[str]
) -> tuple[set[str], list[StackChange]]:
    """Keep the files that only the cluster may have. Return the names of their configs, and what to tell of them."""
    earlier = kept_folders(stack_configs(view, stack)).values()
    if request.remove_volumes:
        of_others = (folder for folder in earlier if not _goes_with(view, stack, folder, services))
        return config_names(stack, of_others if request.services else ()), []
    staying = (service for service in members_of(view, SERVICE, stack) if name_of(service) not in services)
    folders = folders_to_keep(view, stack, staying).values()
    records = zip(keep_folders(view, changes, stack, folders), folders, strict=True)
    told = [_kept(record, f"has files of {folder.mount.target} until 'down --volumes'") for record, folder in records]
    return config_names(stack, folders), told


def _goes_with(view: View, stack: str, folder: KeptFolder, services: Collection[str]) -> bool:
    """Say whether some of these services mount the folder's files, and no other service does."""
    users = {
        name_of(service)
        for service in members_of(view, SERVICE, stack)
        if {file.config_name for file in service.spec.task.container.configs}.issuperset(folder.parts)
    }
    return bool(users) and users.issubset(services)


def _remove_sent_files(view: View, changes: ChangeSetBuilder, stack: str) -> Iterator[StackChange]:
    """Delete the files of a stack that is not deployed: what `down` has kept, and what a broken-off deploy stored."""
    names = config_names(stack, kept_folders(stack_configs(view, stack)).values())
    for config in members_of(view, CONFIG, stack):
        is_sent = is_part(config.spec) or name_of(config) in names
        if is_sent and not users_of(view, config.id):
            changes.delete(config)
            yield _removed(config)


def _used_by_others(view: View, stack: str) -> Iterator[StackChange]:
    """List what outlives a stack because a service outside it uses it."""
    for kind in (NETWORK, SECRET, CONFIG):
        for obj in visible_members(view, kind, stack):
            others = (user for user in users_of(view, obj.id) if user.spec.annotations.labels.get(STACK_LABEL) != stack)
            if names := sorted({described(view, user) for user in others}):
                yield _kept(obj, f"used by {first_few(names)}")


def _removed(obj: Stored) -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), action=StackChange.ACTION_REMOVED)


def _kept(obj: Stored, reason: str) -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), changed=reason)
