"""Removes stacks, and deletes volumes with their data.  Each request is one commit, and the leader does the rest."""

from collections.abc import Collection, Iterable, Iterator
from typing import Any

from swarm_api.control_pb2 import (
    DeleteVolumesRequest,
    DeleteVolumesResponse,
    RemoveStackRequest,
    RemoveStackResponse,
    StackChange,
)
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG, NETWORK, SECRET, STACK, VOLUME, Stored, kind_of, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Task, Volume
from swarm_api.spec.stack_parts import StackRemoval
from swarm_api.states import is_folder, is_wanted
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import described, find, require, visible
from swarm_manager.control.references import members_of, users_of
from swarm_manager.control.resource import leaving
from swarm_manager.control.service_updates import with_grace
from swarm_manager.control.volumes import refuse_moving, refuse_users
from swarm_manager.control.writes import write
from swarm_manager.core.orchestrate.volume_removal import holders, nodes_to_clear
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError, RefusedError
from swarm_manager.rpc.servicers import ServicerBase
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.lookup import first_few


class RemovalRpcs(ServicerBase):
    """RemoveStack, DeleteVolumes."""

    async def RemoveStack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Remove a stack or some of its services, with the objects that no other service uses."""
        return await write(
            self._store, request, RemoveStackResponse, lambda view, changes: _remove_stack(view, changes, request)
        )

    async def DeleteVolumes(self, request: DeleteVolumesRequest) -> DeleteVolumesResponse:
        """Begin to delete all of these volumes, or none."""
        if not request.volumes:
            raise BadRequestError("The request names no volume; name at least one.")

        def decide(view: View, changes: ChangeSetBuilder) -> DeleteVolumesResponse:
            volumes = {volume.id: volume for volume in (find(view, VOLUME, text) for text in request.volumes)}
            for volume in volumes.values():
                _delete_volume(view, changes, volume, force=request.force)
            return DeleteVolumesResponse(volume_ids=list(volumes))

        return await write(self._store, request, DeleteVolumesResponse, decide)


def _remove_stack(view: View, changes: ChangeSetBuilder, request: RemoveStackRequest) -> RemoveStackResponse:
    stack = view.named(STACK, request.id) if request.as_project else find(view, STACK, request.id)
    name = request.id if stack is None else name_of(stack)
    require(view, ["remove"], STACK.noun, name)
    try:
        removal = StackRemoval(request, name, view.services.values())
    except ValueError as error:
        raise NotFoundError(str(error)) from None
    response = RemoveStackResponse(warnings=removal.warnings(), was_missing=stack is None)
    removed = set() if stack is None else removal.removed
    if stack is not None:
        response.changes.extend(_remove_members(view, changes, request, name, removed))
        response.changes.extend(_used_by_others(view, name))
        if not removal.kept:
            changes.delete(stack)
    for volume, reason in removal.volumes(visible(view, VOLUME)):
        if reason:
            response.changes.append(_kept(volume, reason))
            continue
        try:
            _delete_volume(view, changes, volume, removed_services=removed)
            response.changes.append(_removed(volume))
        except RefusedError as error:
            response.errors.append(str(error))
    return response


def _remove_members(
    view: View, changes: ChangeSetBuilder, request: RemoveStackRequest, stack: str, names: Collection[str]
) -> list[StackChange]:
    def unused(objects: Iterable[Any]) -> list[Any]:
        members = members_of(objects, stack)
        return [obj for obj in members if all(name_of(user) in names for user in users_of(view, obj.id))]

    services = [service for service in members_of(view.services.values(), stack) if name_of(service) in names]
    networks = unused(view.networks.values())
    data_objects = [*unused(view.secrets.values()), *unused(view.configs.values())]
    for obj in (*services, *networks):
        removed = leaving(obj)
        if isinstance(removed, Service) and request.HasField("stop_grace_period"):
            removed = with_grace(removed, request.stop_grace_period)
        changes.update(removed)
    for obj in data_objects:
        changes.delete(obj)
    return list(map(_removed, (*services, *networks, *data_objects)))


def _used_by_others(view: View, stack: str) -> Iterator[StackChange]:
    """List what outlives a stack because a service outside it uses it."""
    for kind in (NETWORK, SECRET, CONFIG):
        for obj in members_of(visible(view, kind), stack):
            others = (user for user in users_of(view, obj.id) if user.spec.annotations.labels.get(STACK_LABEL) != stack)
            if names := sorted({described(view, user) for user in others}):
                yield _kept(obj, f"used by {first_few(names)}")


def _removed(obj: Stored) -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), action=StackChange.ACTION_REMOVED)


def _kept(obj: Stored, reason: str) -> StackChange:
    return StackChange(kind=kind_of(obj).number, id=obj.id, name=name_of(obj), changed=reason)


def _delete_volume(
    view: View,
    changes: ChangeSetBuilder,
    volume: Volume,
    *,
    force: bool = False,
    removed_services: Collection[str] = (),
) -> None:
    """Record the removal, or raise RefusedError. `removed_services` are those that the same commit removes."""

    def stays(task: Task) -> bool:
        service = view.services.get(task.service_id)
        if service is None or service.pending_delete or name_of(service) in removed_services:
            return False
        return is_wanted(task)

    require(view, ["remove"], VOLUME.noun, name_of(volume))
    if volume.HasField("removal") and not force:
        return
    refuse_moving(view, volume)
    node_ids = nodes_to_clear(view, volume)
    if not force:
        _refuse_unreachable_copies(view, volume, node_ids)
    if is_folder(volume):  # it belongs to the machine, so it is only forgotten
        changes.delete(volume)
        return
    refuse_users(
        view,
        volume,
        [task for node_id in node_ids or view.nodes for task in holders(view, volume, node_id) if stays(task)],
    )
    if not node_ids:
        changes.delete(volume)
        return
    marked = copy_of(volume)
    marked.removal.CopyFrom(Volume.Removal(id=new_id(), node_ids=node_ids, force=force))
    marked.removal_error = ""
    changes.update(marked)


def _refuse_unreachable_copies(view: View, volume: Volume, node_ids: Iterable[str]) -> None:
    name = name_of(volume)
    down = [
        f"{view.name_of_node(node_id)}, which has data of it, is down"
        for node_id in filter(view.node_is_gone, node_ids)
    ]
    busy = [
        f"{view.name_of_node(leftover.node_id)} has yet to delete what a move left there"
        for leftover in volume.leftovers
        if leftover.node_id in view.nodes
    ]
    if obstacles := down or busy:
        remedy = Remedy(
            action="Wait for the node, or force the removal, which leaves that copy on its disk.",
            cli=f"wait for it, or leave that copy on its disk with 'swarm-cli volume rm --force {name}'",
            rpc="DeleteVolumes",
            target=name,
            field="force",
        )
        raise RefusedError(f"Volume {name} is kept: node {obstacles[0]}", remedy)
