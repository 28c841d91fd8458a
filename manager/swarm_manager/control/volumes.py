"""Volumes: which nodes have the data of which name.  The scheduler records them (`core/data/volumes.py`)."""

from collections.abc import Collection, Mapping

from swarm_api.control_pb2 import (
    CancelVolumeMoveRequest,
    CancelVolumeMoveResponse,
    CreateVolumeRequest,
    CreateVolumeResponse,
    GetRequest,
    GetVolumeResponse,
    ListRequest,
    ListVolumesResponse,
    MoveVolumesRequest,
    MoveVolumesResponse,
    PlaceVolumeRequest,
    PlaceVolumeResponse,
    RemoveRequest,
    RemoveResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import VOLUME, name_of
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.spec._moves import move_verdict
from swarm_api.spec.stack_parts import stands_for_folder
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.states import has_options, is_folder, is_moving
from swarm_api.types_pb2 import FoundData, Remedy

from swarm_manager.control.checks.budget_checks import refuse_over_budget
from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.checks.volume_checks import (
    chosen_copy,
    named_by_services,
    node_with_data,
    refuse_busy,
    refuse_folder,
    refuse_removed,
    refuse_taken_place,
    refuse_used_volume,
    target_node,
    tasks_of_copy,
    unknown_volumes,
)
from swarm_manager.control.permitted import described, find, require, sees
from swarm_manager.control.preparation import PreparingServicer
from swarm_manager.control.references import refuse_taken_name
from swarm_manager.control.volume_restores import record_restore
from swarm_manager.control.writes import write
from swarm_manager.core.data.copies import Copy, adopt, copies_of, copy_on, is_usable
from swarm_manager.core.data.inherited_mounts import is_inherited
from swarm_manager.core.data.plain_volumes import as_recorded
from swarm_manager.core.data.replaced_folders import is_replaced
from swarm_manager.core.orchestrate.volumes.volume_moves import fail, obstacles, volumes_of_move, writers
from swarm_manager.core.schedule.ways_out import ways_on
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder


class VolumeRpcs(PreparingServicer):
    """CreateVolume, ListVolumes, GetVolume, PlaceVolume, MoveVolumes, CancelVolumeMove, RemoveVolume."""

    async def CreateVolume(self, request: CreateVolumeRequest) -> CreateVolumeResponse:
        """A volume without data: an engine makes it for the first task that mounts it."""
        return await self._create(VOLUME, request, CreateVolumeResponse, _new_volume)

    async def ListVolumes(self, request: ListRequest) -> ListVolumesResponse:
        """All volumes that pass the filter."""
        listed = await self._list(VOLUME, request, ListVolumesResponse)
        is_named = named_by_services(self._store.snapshot)
        recorded = (as_recorded(self._store.snapshot, volume) for volume in listed.volumes)
        at_rest = (
            volume for volume in recorded if not (is_moving(volume) or is_folder(volume) or stands_for_folder(volume))
        )
        unnamed = (volume for volume in at_rest if not is_named(name_of(volume)))
        listed.unused_ids.extend(volume.id for volume in unnamed if not is_inherited(self._store.snapshot, volume))
        return listed

    async def GetVolume(self, request: GetRequest) -> GetVolumeResponse:
        """One volume, and whether its latest move is over."""
        volume = await self._get(VOLUME, request)
        return GetVolumeResponse(volume=volume, move_verdict=move_verdict(volume))

    async def PlaceVolume(self, request: PlaceVolumeRequest) -> PlaceVolumeResponse:
        """Record a restore whose files are on the disk."""
        return await write(
            self._store, request, PlaceVolumeResponse, lambda view, changes: record_restore(view, changes, request)
        )

    async def MoveVolumes(self, request: MoveVolumesRequest) -> MoveVolumesResponse:
        """Start a move, which the leader carries out."""
        if not request.volumes:
            raise BadRequestError("which volumes? the request names at least one")
        found = (await self._prepare(request)).found_data
        return await write(
            self._store, request, MoveVolumesResponse, lambda view, changes: _move(view, changes, request, found)
        )

    async def CancelVolumeMove(self, request: CancelVolumeMoveRequest) -> CancelVolumeMoveResponse:
        """End a move, with the data where they were."""

        def decide(view: Snapshot, changes: ChangeSetBuilder) -> CancelVolumeMoveResponse:
            named = find(view, VOLUME, request.volume)
            if not is_moving(named):
                remedy = Remedy(action="Look where it is now.", cli="'swarm-cli volume ls' shows where it is")
                raise RefusedError(f"Volume {name_of(named)} is not being moved", remedy)
            for volume in map(copy_of, volumes_of_move(view, named.move.id)):
                fail(volume, "The move was cancelled.")
                changes.update(volume)
            return CancelVolumeMoveResponse()

        return await write(self._store, request, CancelVolumeMoveResponse, decide)

    async def RemoveVolume(self, request: RemoveRequest) -> RemoveResponse:
        """Forget a volume that no task uses: the next task that names it gets an empty one, on any node."""
        return await self._remove(VOLUME, request, _remove_unused)


def _new_volume(view: View, spec: VolumeSpec) -> Volume:
    check_spec(spec)
    refuse_taken_name(view, VOLUME, spec.annotations.name)
    volume = Volume(id=new_id(), spec=spec)
    if has_options(volume) and named_by_services(view)(name_of(volume)):
        raise RefusedError(
            f"A service names the volume {name_of(volume)} already, and would not get these options; put them into its "
            "mount."
        )
    return volume


def require_known_volumes(view: View, names: Collection[str]) -> None:
    """Refuse an external volume that is unknown, or is being removed."""
    for name in names:
        if (volume := view.named(VOLUME, name)) is not None and sees(view)(volume):
            refuse_removed(volume)
    if unknown := unknown_volumes(view, names):
        name = unknown[0]
        raise RefusedError(
            f"The cluster does not know the external volume {name}",
            Remedy(
                action="Create the volume; if a node has its data already, move it to that node.",
                cli=f"run 'swarm-cli volume create {name}', and if a node has its data already, record that with "
                f"'swarm-cli volume move {name} NODE'",
                rpc="CreateVolume",
                target=name,
            ),
        )


def _move(
    view: View, changes: ChangeSetBuilder, request: MoveVolumesRequest, found: Mapping[tuple[str, str], FoundData]
) -> MoveVolumesResponse:
    named = {volume.id: copy_of(volume) for volume in (find(view, VOLUME, text) for text in request.volumes)}
    target = target_node(view, request.target)
    move, moving = VolumeMove(id=new_id(), phase=VolumeMove.PHASE_CHECKING, target_node_id=target), []
    move.ignores_budget = request.ignore_budget
    for volume in named.values():
        require(view, ["update"], VOLUME.noun, name_of(volume))
        if (copy := copy_on(volume, target)) is not None and is_replaced(copy):
            copy.ClearField("original_id")
            changes.update(volume)
            continue
        refuse_folder(volume)
        refuse_busy(view, volume)
        if has_options(volume):
            raise RefusedError(f"Volume {name_of(volume)} has a driver or options; only plain volumes can be moved.")
        if not copies_of(view, volume):
            refuse_taken_place(view, volume, target)
            volume.data.add(node_id=target, created_at=changes.now)
            changes.update(volume)
        elif (copy := _copy_to_adopt(view, volume, request.source, target)) is not None:
            _adopt_files(view, volume, copy, target, found.get((target, name_of(volume))))
            changes.update(volume)
        elif (source := node_with_data(view, volume, request.source, "--from")) != target:
            refuse_taken_place(view, volume, target)
            if move.source_node_id not in ("", source):
                raise RefusedError("These volumes are on different nodes; move those of each node separately.")
            move.source_node_id = source
            volume.move.CopyFrom(move)
            changes.update(volume)
            moving.append(volume)
    if not moving:
        return MoveVolumesResponse()
    for service, why in obstacles(view, moving):
        reason = why if sees(view)(service) else "could not follow"
        raise RefusedError(f"Nothing is moved to {view.name_of_node(target)}: {described(view, service)} {reason}.")
    if not request.ignore_budget:
        refuse_over_budget(view, writers(view, moving), "MoveVolumes", name_of(moving[0]))
    return MoveVolumesResponse(move_id=move.id)


def lost_volumes(view: View, request: MoveVolumesRequest, target: str) -> set[str]:
    """Return the names of the volumes that a move cannot copy, so that its target must have their files already."""
    names = set()
    for volume in (find(view, VOLUME, text) for text in request.volumes):
        require(view, ["update"], VOLUME.noun, name_of(volume))
        if is_folder(volume):
            continue
        if copies_of(view, volume) and _copy_to_adopt(view, volume, request.source, target) is not None:
            names.add(name_of(volume))
    return names


def _copy_to_adopt(view: View, volume: Volume, source: str, target: str) -> Copy | None:
    """Return the copy that a move means if there is nothing to read it from.  The target's own needs no `source`."""
    copy = copy_on(volume, target)
    if source or copy is None or is_usable(view, copy):
        copy = chosen_copy(view, volume, source, "--from")
    return None if is_usable(view, copy) else copy


def _adopt_files(view: View, volume: Volume, copy: Copy, target: str, found: FoundData | None) -> None:
    """Let the target's files replace a lost copy.  That drops the id by which the copy would be found again."""
    name, node = name_of(volume), view.name_of_node(target)
    if copy.node_id != target:
        refuse_taken_place(view, volume, target)
    if found is None:
        raise RefusedError(f"Node {node} did not say whether it has files of the volume {name}; try again.")
    if not found.id or found.is_empty:
        cli = ways_on(view, volume, copy, tasks_of_copy(view, volume, copy))
        raise RefusedError(
            f"Volume {name} is lost, so it cannot be copied, and {node} has no files under that name",
            Remedy(action="Restore a backup, or give up the lost copy.", cli=cli, rpc="RestoreVolume", target=name),
        )
    adopt(copy, target)


def _remove_unused(snapshot: Snapshot, changes: ChangeSetBuilder, volume: Volume) -> None:
    refuse_used_volume(snapshot, volume)
    changes.delete(volume)
