"""Decides where a restore writes, and records it afterwards (`core/orchestrate/volumes/lost_copies.py`)."""

from collections.abc import Collection
from typing import NamedTuple

from swarm_api.control_pb2 import PlaceVolumeRequest, PlaceVolumeResponse
from swarm_api.ids import new_id
from swarm_api.kinds import NODE, VOLUME, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Volume
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.states import has_options, is_folder
from swarm_api.types_pb2 import Annotations, Remedy

from swarm_manager.control.checks.spec_checks import check_spec
from swarm_manager.control.checks.volume_checks import (
    choice_among,
    chosen_copy,
    refuse_busy,
    refuse_folder,
    refuse_taken_place,
    target_node,
    tasks_of_copy,
    unreachable,
)
from swarm_manager.control.permitted import find, require, sees
from swarm_manager.core.data.copies import Copy, copies_of, copy_on, note_given_up, place_of
from swarm_manager.core.data.volume_work import Work
from swarm_manager.core.orchestrate.volumes.lost_copies import is_out_of_reach, restored, tasks_given_up
from swarm_manager.core.orchestrate.volumes.restore_conflicts import Cause, conflict_on
from swarm_manager.core.orchestrate.volumes.volume_moves import next_tasks, why_unfit
from swarm_manager.core.schedule.ways_out import restore_command
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.change_sets import ChangeSetBuilder


class RestorePlace(NamedTuple):
    """Where the files of a restore go."""

    node_id: str
    source_id: str  #: the node of the copy that they replace; empty if the volume has none


def volume_to_restore(view: View, name: str) -> Volume:
    """Return the volume of this name or id; if there is none, a new one that is not stored yet."""
    is_service_and_path = ":/" in name
    if (
        is_service_and_path
        or view.referred_to(VOLUME, name) is not None
        or not grants(view).may("create", VOLUME.noun, name)
    ):
        return find(view, VOLUME, name)
    check_spec(spec := VolumeSpec(annotations=Annotations(name=name)))
    return Volume(id=new_id(), spec=spec)


def restore_place(view: View, volume: Volume, node: str, source: str, *, is_written: bool = False) -> RestorePlace:
    """Choose by the nodes that the user named, or raise RefusedError."""
    name = name_of(volume)
    refuse_folder(volume)
    refuse_busy(view, volume, besides=Work.BACKUP if is_written else None)  # one may fall due while the files arrive
    if has_options(volume):
        raise RefusedError(f"Volume {name} has a driver or options; only plain volumes can be restored.")
    if not node and not copies_of(view, volume):
        remedy = Remedy(action="Choose a node.", cli="choose one with --node", rpc="RestoreVolume", target=name)
        raise RefusedError(f"No node has data of the volume {name} yet", remedy)
    node_id = find(view, NODE, node).id if node else chosen_copy(view, volume, source, "--node").node_id
    source_id = chosen_copy(view, volume, source, "--from").node_id if source else ""
    if copy_on(volume, node_id) is not None and source_id in ("", node_id):
        if view.node_is_gone(node_id):
            raise unreachable(view, volume, chosen_copy(view, volume, node_id, "--node"))
        return RestorePlace(node_id, node_id)
    refuse_taken_place(view, volume, target_node(view, node_id))
    source_id = _replaced_copy(view, volume, source_id)
    _refuse_conflict(view, volume, copy_on(volume, source_id) or Copy(), node_id)
    return RestorePlace(node_id, source_id)


def _refuse_conflict(view: View, volume: Volume, replaced: Copy, node_id: str) -> None:
    tasks = tasks_of_copy(view, volume, replaced)
    conflict = conflict_on(view, volume, node_id, tasks)
    if conflict and conflict.cause is Cause.HIDES:
        node = view.name_of_node(node_id)
        cli = f"get the files in a new volume with 'swarm-cli volume restore --node {node} NEW_NAME FILE'"
        raise RefusedError(
            f"The global service of this volume has other data at {volume.anonymous.target} on {node}",
            Remedy(action="Restore it under a new name.", cli=cli, rpc="RestoreVolume"),
        )
    if conflict:
        cli = f"restore it there with '{restore_command(view, volume, replaced, tasks)}'"
        raise RefusedError(
            f"The tasks that mount {name_of(volume)} have their other data on {conflict.other_node}",
            Remedy(action="Restore it there.", cli=cli, rpc="RestoreVolume", target=name_of(volume)),
        )


def _replaced_copy(view: View, volume: Volume, source_id: str) -> str:
    copies = [copy for copy in copies_of(view, volume) if source_id in ("", copy.node_id)]
    lost = [copy for copy in copies if is_out_of_reach(view, copy)]
    if copies and not lost:
        raise choice_among(view, volume, copies, "--node")
    if len(lost) > 1:
        raise choice_among(view, volume, lost, "--from")
    return lost[0].node_id if lost else ""


def record_restore(view: View, changes: ChangeSetBuilder, request: PlaceVolumeRequest) -> PlaceVolumeResponse:
    """Make the files on a node the volume's data."""
    require(view, ["update"], VOLUME.noun, request.name)
    volume = volume_to_restore(view, request.name)
    _refuse_returned(view, volume, request)
    node_id, source_id = restore_place(view, volume, request.node, request.source, is_written=True)
    changed = restored(volume, node_id, source_id, changes.now)
    note_given_up(view, changed, copy_on(volume, source_id))
    if volume.id in view.volumes:
        changes.update(changed)
    else:
        if request.upload_for_stack:
            changed.spec.annotations.labels[STACK_LABEL] = request.upload_for_stack
            changed.data[0].awaits_deploy = True
            check_spec(changed.spec)
        changes.create(changed)
    if source_id in ("", node_id):
        return PlaceVolumeResponse()
    warnings, node = leave_behind(view, changes, volume, [source_id]), view.nodes[node_id]
    for service, task in next_tasks(view, [changed], node):
        if sees(view)(service) and (why := why_unfit(view, task, node)):
            warnings.append(
                f"Service {name_of(service)} cannot run on {view.name_of_node(node_id)}, as that node {why}; change "
                "the service, or move the volume."
            )
    return PlaceVolumeResponse(warnings=dict.fromkeys(warnings))


def _refuse_returned(view: View, volume: Volume, request: PlaceVolumeRequest) -> None:
    """Keep a copy that came back during the restore: it is newer than any backup, and its tasks may run again."""
    old = copy_on(volume, request.source)
    if old is not None and request.source != request.node and not is_out_of_reach(view, old):
        name, node = name_of(volume), view.name_of_node(request.node)
        remedy = Remedy(
            action="Delete the restored files.",
            cli=f"delete the restored files with 'swarm-cli volume rm --node {node} {name}'",
            rpc="DeleteVolumes",
            target=name,
        )
        raise RefusedError(f"Node {place_of(view, old)} is back with the data of {name}, which stay in use", remedy)


def leave_behind(
    view: View, changes: ChangeSetBuilder, volume: Volume, node_ids: Collection[str], *, stays_known: bool = True
) -> list[str]:
    """End the volume's tasks on those of these nodes that are gone.  Return a warning for each copy there."""
    for task in tasks_given_up(view, volume, node_ids):
        if task.id not in changes.followers:  # it may mount several volumes of one request
            changes.follow(task)
    if is_folder(volume):
        return []
    left = (copy for copy in copies_of(view, volume) if copy.node_id in node_ids and view.node_is_gone(copy.node_id))
    name, warnings = name_of(volume), []
    for node in sorted(place_of(view, copy) for copy in left):
        how = f"'swarm-cli volume rm --node {node} {name}'" if stays_known else f"'docker volume rm {name}' there"
        warnings.append(f"The old copy of {name} stays unused on {node}. If that node returns, {how} deletes it.")
    return warnings
