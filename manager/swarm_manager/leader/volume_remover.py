"""Carries out the removal of a volume (`core/orchestrate/volumes/volume_removal.py`).

Each step may be repeated, and its outcome is committed.  So a new leader continues where the last one stopped.
"""

import asyncio
from collections.abc import Callable
from functools import partial

from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.ids import new_id, short_id
from swarm_api.kinds import name_of
from swarm_api.node_volumes_pb2 import EraseVolumeRequest, EraseVolumeResponse
from swarm_api.objects_pb2 import Volume
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.orchestrate.volumes.volume_removal import (
    as_on_nodes,
    clear_node,
    give_up,
    has_newer_data,
    holders,
    set_aside,
    skip_node,
    successor,
)
from swarm_manager.core.state.objects import copy_of, is_live
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import ManagerError, UnavailableError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_FIRST_RETRY_S, _MAX_RETRY_S = 0.05, 2.0
_CALL_TIMEOUT_S = 600.0  # to delete millions of files


class _NotYetError(UnavailableError):
    """The next node cannot be asked yet."""


class VolumeRemover:
    """One removal, during one term."""

    def __init__(self, store: Store, nodes: NodeCalls, term: int, volume: Volume) -> None:
        self._store, self._nodes, self._term = store, nodes, term
        self._volume_id, self._removal_id = volume.id, volume.removal.id

    async def run(self) -> None:
        """Work until the volume is gone, or its removal is given up or replaced by another."""
        delay_s = _FIRST_RETRY_S
        while (volume := self._volume()) is not None:
            try:
                await self._step(volume)
            except ManagerError as error:
                await self._change(partial(_hold_up, error=error))
                await asyncio.sleep(delay_s)
                delay_s = min(2 * delay_s, _MAX_RETRY_S)

    async def _step(self, volume: Volume) -> None:
        view, removal = self._store.snapshot, volume.removal
        node_id = min(removal.node_ids, key=view.node_is_gone)
        node = view.name_of_node(node_id)
        if node_id not in view.nodes or (removal.force and view.node_is_gone(node_id)):
            await self._change(partial(skip_node, view, node_id=node_id))
        elif has_newer_data(view, volume, node_id):
            await self._change(partial(clear_node, node_id=node_id))
        elif view.node_is_gone(node_id) and removal.defers:
            await self._free_name(volume)
        elif view.node_is_gone(node_id):
            only = f"--node {node} " if removal.keeps_volume else ""
            remedy = Remedy(
                action="Wait, or force the removal.",
                cli=f"wait, or leave that copy on its disk with 'swarm-cli volume rm --force {only}{name_of(volume)}'",
            )
            raise _NotYetError(f"Node {node}, which has data of it, is down", remedy)
        elif any(map(is_live, holders(view, as_on_nodes(volume), node_id))):
            raise _NotYetError(f"Its tasks on {node} have yet to stop.")
        elif not removal.begun:
            # A plan that did not know of the removal may be on its way. After this commit its tasks are seen above.
            await self._change(_begin)
        elif removal.former_name:  # there is no volume to go back to: a copy that another program holds is left to it
            await self._erase(volume, node_id)
            await self._change(partial(clear_node, node_id=node_id))
        elif container := await self._erase(volume, node_id):
            held_by = short_id(container)
            why = (
                f"The container {held_by} on {node}, which is not a task, uses it; run 'docker rm -f {held_by}' there."
            )
            await self._change(partial(give_up, why=why))
        else:
            await self._change(partial(clear_node, node_id=node_id))

    async def _free_name(self, volume: Volume) -> None:
        changes = ChangeSetBuilder()
        changes.delete(volume)
        changes.create(set_aside(volume, new_id()))
        await self._store.propose(changes.change_set, self._term)

    async def _erase(self, volume: Volume, node_id: str) -> str:
        """Have a node delete its copy. Return the id of a container that prevents this, if any."""
        view = await self._store.read()  # another leader may have finished, and the name have new data
        if self._volume() is None or has_newer_data(view, volume, node_id):
            raise UnavailableError("The removal has ended.")
        request = EraseVolumeRequest(
            volume=name_of(as_on_nodes(volume)),
            keep_folder=not (volume.data or volume.removal.keeps_volume),
            only_with_labels=volume.removal.only_with_labels,
        )
        node = NodeLine(view, self._nodes, node_id, _CALL_TIMEOUT_S)
        erased = await node.ask("EraseVolume", request, EraseVolumeResponse)
        return erased.held_by

    def _volume(self) -> Volume | None:
        volume = self._store.snapshot.volumes.get(self._volume_id)
        return volume if volume is not None and volume.removal.id == self._removal_id else None

    async def _change(self, change: Callable[[Volume], None]) -> None:
        if (before := self._volume()) is None:
            return
        change(volume := copy_of(before))
        if volume == before:
            return
        changes = ChangeSetBuilder()
        if volume.HasField("removal") and not volume.removal.node_ids:
            changes.delete(volume)
            if (following := successor(self._store.snapshot, volume, new_id())) is not None:
                changes.create(following)
        else:
            changes.update(volume)
        await self._store.propose(changes.change_set, self._term)


def _begin(volume: Volume) -> None:
    volume.removal.begun, volume.removal.message = True, ""


def _hold_up(volume: Volume, error: ManagerError) -> None:
    volume.removal.message = str(error)[:MAX_PROBLEM_LENGTH]
    if isinstance(error, _NotYetError):  # so that the message goes when the wait is over
        volume.removal.begun = False
