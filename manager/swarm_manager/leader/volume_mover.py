"""Takes the steps of moves of volumes (`core/orchestrate/volumes/volume_moves.py`), and deletes their leftovers.

Each step reads the state, asks nodes for something that may be repeated, and commits the outcome if the move is still
in the same phase.  So a new leader continues where the last one stopped.
"""

import asyncio
import time
from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence
from contextlib import aclosing, suppress
from functools import partial
from typing import TypeVar

import grpc
from google.protobuf.message import Message
from swarm_api.defaults import MAX_PROBLEM_LENGTH
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_volumes_pb2 import (
    FetchProgress,
    FetchTaskImagesRequest,
    FetchVolumeRequest,
    OfferVolumeRequest,
    VolumeCopy,
)
from swarm_api.objects_pb2 import Task, Volume, VolumeMove
from swarm_api.states import is_moving
from swarm_api.transfers_pb2 import TransferSource

from swarm_manager.core.data.copies import BLOCKED, copy_on
from swarm_manager.core.dispatch.task_part import needs_of
from swarm_manager.core.orchestrate.slots.budget import blocked, charged
from swarm_manager.core.orchestrate.volumes.volume_moves import (
    arriving_tasks,
    fail,
    finish,
    obstacles,
    volumes_of_move,
    writers,
)
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, NodeLine
from swarm_manager.errors import ManagerError, NotFoundError, RefusedError, UnavailableError
from swarm_manager.leader.data_finder import identify
from swarm_manager.leader.jobs import Job, Jobs, commit
from swarm_manager.leader.volume_remover import VolumeRemover
from swarm_manager.relay.transfers import located
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

M = TypeVar("M", bound=Message)

STALL_TIMEOUT_S = 60.0  # of failures without progress; then the tasks start again where they were
HANG_TIMEOUT_S = 300.0  # the same without a failure: the sender may serve others first, and a sync may take long
RETRY_S = 1.0
_MAX_RETRY_S = 60.0
_CALL_TIMEOUT_S = 600.0  # to count or delete millions of files
_POLL_INTERVAL_S = 0.05  # while tasks stop
_MIN_PROGRESS_INTERVAL_S = 0.5  # between commits, however often a node reports
_MAX_BYTES = 2**60  # whatever a node claims
_MAX_FINGERPRINT_LENGTH = 64  # likewise
#: A node's errors after which it is not worth asking again.
_FINAL = {
    grpc.StatusCode.FAILED_PRECONDITION: RefusedError,
    grpc.StatusCode.INTERNAL: RefusedError,
    grpc.StatusCode.NOT_FOUND: NotFoundError,
}


class _Standstill:
    """Measures for how long something has not got further than it was before."""

    def __init__(self) -> None:
        self._furthest = (0, 0)
        self._since = time.monotonic()

    def seconds(self, reached: tuple[int, int], *, is_excused: bool = False) -> float:
        """Note where it is now.  The time starts again if that is further than ever, or the standstill is excused."""
        now = time.monotonic()
        if reached > self._furthest or is_excused:
            self._furthest, self._since = max(reached, self._furthest), now
        return now - self._since


class VolumeMover:
    """Has a task for each move, leftover and removal, and does nothing while there are none."""

    def __init__(self, store: Store, nodes: NodeCalls) -> None:
        self._store = store
        self._nodes = nodes
        self._term = 0

    async def run(self, term: int) -> None:
        """Work until cancelled."""
        self._term = term
        async with self._store.subscribe(VOLUME) as changes, asyncio.TaskGroup() as group:
            jobs: Jobs[object] = Jobs(group, changes.wake)
            while True:
                jobs.keep(dict(self._work()))
                await changes.wait()

    def _work(self) -> Iterator[tuple[object, Job]]:
        for volume in self._store.snapshot.volumes.values():
            if is_moving(volume):
                yield volume.move.id, partial(self._move, volume.move.id)
            if volume.HasField("removal"):
                yield volume.removal.id, VolumeRemover(self._store, self._nodes, self._term, volume).run
            for one in volume.leftovers:
                yield (volume.id, one.node_id, one.copy_id), partial(self._discard, volume.id, one.node_id)

    # Moves

    async def _move(self, move_id: str) -> None:
        standstill = _Standstill()
        while volumes := self._moving(move_id):
            move = volumes[0].move
            try:
                await self._step(volumes)
            except (NotFoundError, RefusedError, UnavailableError) as error:
                reached = (move.phase, sum(volume.move.copied_bytes for volume in self._moving(move_id)))
                # Without the source its tasks cannot run either, so nothing is gained by giving up.
                waits = self._is_down(move.source_node_id)
                is_final = not (waits or isinstance(error, UnavailableError))
                gives_up = is_final or standstill.seconds(reached, is_excused=waits) > STALL_TIMEOUT_S
                await self._change(move, partial(fail if gives_up else _hold_up, why=str(error)[:MAX_PROBLEM_LENGTH]))
                await asyncio.sleep(RETRY_S)

    async def _step(self, volumes: Sequence[Volume]) -> None:
        view, move = self._store.snapshot, volumes[0].move
        if move.source_node_id not in view.nodes or move.target_node_id not in view.nodes:
            await self._change(move, partial(fail, why="One of the two nodes was removed from the cluster."))
        elif move.phase == VolumeMove.PHASE_CHECKING:
            _refuse_obstacles(view, volumes)
            await self._check(volumes)
        elif writers(view, volumes):
            self._require_up(move.source_node_id)
            await asyncio.sleep(_POLL_INTERVAL_S)
        elif move.phase == VolumeMove.PHASE_STOPPING:
            news = {
                volume.id: VolumeMove(
                    phase=VolumeMove.PHASE_COPYING, source_fingerprint=await self._fingerprint(volume)
                )
                for volume in volumes
            }
            await self._note(move, news)
        else:
            for volume in volumes:
                await self._copy(volume)
            for volume in volumes:
                if await self._fingerprint(volume) != volume.move.source_fingerprint:
                    raise RefusedError(
                        f"Something wrote to {name_of(volume)} during the copy; stop it, and move again."
                    )
            self._require_up(move.target_node_id)
            await self._change(move, finish)

    async def _check(self, volumes: Sequence[Volume]) -> None:
        move, total_bytes, news = volumes[0].move, 0, {}
        await self._refuse_missing(volumes)
        for volume in volumes:
            found = await self._measure(move.source_node_id, volume)
            total_bytes = min(total_bytes + found.size_bytes, _MAX_BYTES)
            wanted = VolumeCopy(volume=name_of(volume), id=move.id, size_bytes=total_bytes)
            await self._ask(move.target_node_id, "AdmitVolume", wanted)
            news[volume.id] = VolumeMove(
                phase=VolumeMove.PHASE_STOPPING, source_copy_id=found.id[: len(move.id)], size_bytes=found.size_bytes
            )
        view = self._store.snapshot
        if move.source_node_id in view.nodes:
            for task in arriving_tasks(view, volumes):
                await self._bring_images(move, task)
        await commit(self._store, self._term, partial(self._stop_writers, move.id, news))

    async def _bring_images(self, move: VolumeMove, task: Task) -> None:
        """Return when the target has the task's images."""
        view, service = self._store.snapshot, task.service_annotations.name
        request = FetchTaskImagesRequest(task=task, logins=needs_of(view, task))
        waiting = f"{view.name_of_node(move.target_node_id)} gets the image of {service}"
        try:
            async with aclosing(self._answers(move.target_node_id, "FetchTaskImages", request, FetchProgress)) as parts:
                while not (await anext(parts)).is_complete:
                    await self._change(move, partial(_hold_up, why=waiting))
        except RefusedError as error:
            raise RefusedError(f"Service {service} would lack its image, so it keeps running. {error}") from error

    def _stop_writers(
        self, move_id: str, news: Mapping[str, VolumeMove], view: View, changes: ChangeSetBuilder
    ) -> None:
        """End the checks. Obstacles and budgets are asked again, as the checks may have taken minutes."""
        volumes = [copy_of(volume) for volume in self._moving(move_id)]
        if not volumes or volumes[0].move.source_node_id not in view.nodes:
            return
        if volumes[0].move.target_node_id in view.nodes:
            _refuse_obstacles(view, volumes)
        tasks = writers(view, volumes)
        if not volumes[0].move.ignores_budget and blocked(view, tasks):
            raise RefusedError("A disruption budget no longer lets its tasks stop; move it again to see why.")
        for volume in volumes:
            volume.move.MergeFrom(news[volume.id])
            volume.move.message = ""
        for changed in (*volumes, *charged(view, tasks)):
            changes.update(changed)

    async def _refuse_missing(self, volumes: Sequence[Volume]) -> None:
        """The target's copy becomes the volume, so it must not be made from another one of the same name."""
        view, source = self._store.snapshot, volumes[0].move.source_node_id
        names = [name_of(volume) for volume in volumes if (copy := copy_on(volume, source)) and copy.id]
        for volume in await identify(view, self._nodes, source, names) if names else ():
            if (copy := copy_on(volume, source)) and copy.state in BLOCKED:
                await self._commit([volume])
                raise RefusedError(f"Node {view.name_of_node(source)} no longer has the data of {name_of(volume)}.")

    async def _copy(self, volume: Volume) -> None:
        """Return when the target has the whole volume on its disk."""
        move = volume.move
        offer = OfferVolumeRequest(volume=name_of(volume), reader_id=move.target_node_id)
        async with aclosing(self._answers(move.source_node_id, "OfferVolume", offer, TransferSource)) as offered:
            fetch = FetchVolumeRequest(
                copy=VolumeCopy(volume=name_of(volume), id=move.id),
                labels=volume.spec.annotations.labels,
                source=located(self._store.snapshot, move.source_node_id, await anext(offered)),
            )
            noted_at, standstill = 0.0, _Standstill()
            async with aclosing(self._answers(move.target_node_id, "FetchVolume", fetch, FetchProgress)) as answers:
                while not (progress := await anext(answers)).is_complete:
                    self._require_up(move.source_node_id)
                    if standstill.seconds((progress.copied_bytes, progress.received_frames)) > HANG_TIMEOUT_S:
                        source, target = map(
                            self._store.snapshot.name_of_node, (move.source_node_id, move.target_node_id)
                        )
                        raise RefusedError(
                            f"The copy from {source} to {target} does not advance; check their disks and their link."
                        )
                    if time.monotonic() - noted_at > _MIN_PROGRESS_INTERVAL_S:
                        noted_at = time.monotonic()
                        await self._note(move, {volume.id: VolumeMove(copied_bytes=progress.copied_bytes)})

    async def _fingerprint(self, volume: Volume) -> str:
        found = await self._ask(volume.move.source_node_id, "FingerprintVolume", VolumeCopy(volume=name_of(volume)))
        return found.fingerprint[:_MAX_FINGERPRINT_LENGTH]

    def _moving(self, move_id: str) -> list[Volume]:
        return list(filter(is_moving, volumes_of_move(self._store.snapshot, move_id)))

    async def _note(self, move: VolumeMove, news: Mapping[str, VolumeMove]) -> None:
        """Set these fields of the moves of these volumes, by their ids."""

        def change(volume: Volume) -> None:
            volume.move.MergeFrom(news.get(volume.id, VolumeMove()))
            volume.move.message = ""

        await self._change(move, change)

    async def _change(self, move: VolumeMove, change: Callable[[Volume], None]) -> None:
        """Change all volumes of the move, if it is still in the same phase."""
        volumes = [copy_of(volume) for volume in self._moving(move.id) if volume.move.phase == move.phase]
        for volume in volumes:
            change(volume)
        await self._commit(volumes)

    # Leftovers

    async def _discard(self, volume_id: str, node_id: str) -> None:
        delay_s = RETRY_S
        while found := self._leftover(volume_id, node_id):
            if self._is_down(node_id):
                await asyncio.sleep(RETRY_S)
                continue
            why = await self._try_to_delete(*found)
            if current := self._leftover(volume_id, node_id):
                volume, leftover = current
                if why:
                    leftover.message = why[:MAX_PROBLEM_LENGTH]
                else:
                    volume.leftovers.remove(leftover)
                await self._commit([volume])
            await asyncio.sleep(delay_s if why else 0)
            delay_s = min(2 * delay_s, _MAX_RETRY_S)

    def _leftover(self, volume_id: str, node_id: str) -> tuple[Volume, Volume.Leftover] | None:
        """A copy of the volume, and in it the node's leftover."""
        volume = copy_of(self._store.snapshot.volumes.get(volume_id, Volume()))
        return next(((volume, one) for one in volume.leftovers if one.node_id == node_id), None)

    async def _try_to_delete(self, volume: Volume, leftover: Volume.Leftover) -> str:
        """Why the leftover stays; empty when it is gone."""
        if leftover.node_id not in self._store.snapshot.nodes:
            return ""
        try:
            if await self._has(leftover.kept_node_id, leftover.kept_copy_id, volume):
                copy = VolumeCopy(volume=name_of(volume), id=leftover.copy_id, fingerprint=leftover.fingerprint)
                await self._ask(leftover.node_id, "DiscardVolume", copy)
            elif await self._has(leftover.node_id, leftover.copy_id, volume):
                return "The copy that took its place is lost, so this one is kept."
        except ManagerError as error:
            return str(error)
        return ""

    async def _has(self, node_id: str, copy_id: str, volume: Volume) -> bool:
        """Whether a node has this very copy: one that has lost its disk makes an empty volume of the same name."""
        with suppress(NotFoundError):
            return node_id in self._store.snapshot.nodes and (await self._measure(node_id, volume)).id == copy_id
        return False

    # Nodes and the state

    async def _measure(self, node_id: str, volume: Volume) -> VolumeCopy:
        return await self._ask(node_id, "MeasureVolume", VolumeCopy(volume=name_of(volume)))

    async def _ask(self, node_id: str, method: str, request: VolumeCopy) -> VolumeCopy:
        async with aclosing(self._answers(node_id, method, request, VolumeCopy)) as answers:
            return await anext(answers)

    async def _answers(self, node_id: str, method: str, request: Message, answer: type[M]) -> AsyncGenerator[M]:
        """A node's answers.  A missing one is an UnavailableError if it is worth asking again; else see `_FINAL`."""
        self._require_up(node_id)
        node = NodeLine(self._store.snapshot, self._nodes, node_id, _CALL_TIMEOUT_S)
        try:
            async with aclosing(node.answers(method, request, answer)) as answers:
                async for received in answers:
                    yield received
        except StatusError as error:
            raise _FINAL.get(error.code, UnavailableError)(str(error)) from error

    def _is_down(self, node_id: str) -> bool:
        return node_id in self._store.snapshot.nodes and self._store.snapshot.node_is_gone(node_id)

    def _require_up(self, node_id: str) -> None:
        if self._store.snapshot.node_is_gone(node_id):
            raise UnavailableError(f"Node {self._store.snapshot.name_of_node(node_id)} is down.")

    async def _commit(self, volumes: Sequence[Volume]) -> None:
        """Store all of them, or none if one was changed since it was read: the caller then decides again."""
        if all(volume == self._store.snapshot.volumes.get(volume.id) for volume in volumes):
            return
        changes = ChangeSetBuilder()
        for volume in volumes:
            changes.update(volume)
        await self._store.propose(changes.change_set, self._term)


def _hold_up(volume: Volume, why: str) -> None:
    volume.move.message = why


def _refuse_obstacles(view: View, volumes: Sequence[Volume]) -> None:
    if any(obstacles(view, volumes)):
        raise RefusedError("A service cannot follow the volume any more; move it again to see why.")
