"""The manager's real RPCs and its work on volumes, on the state and the disks of a world."""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from typing import Any

from google.protobuf.message import Message
from swarm_api.kinds import name_of
from swarm_api.node_volumes_pb2 import (
    EraseVolumeRequest,
    EraseVolumeResponse,
    IdentifyDataRequest,
    IdentifyDataResponse,
    InspectMountSourcesRequest,
    MountSources,
)
from swarm_api.objects_pb2 import Volume, VolumeMove
from swarm_api.states import is_moving
from swarm_api.store_pb2 import ChangeSet
from swarm_api.volumes_pb2 import RestoreVolumeRequest
from swarm_manager.control.all_rpcs import ControlRpcs
from swarm_manager.control.standalone import StandaloneRpcs
from swarm_manager.core.orchestrate.volumes import volume_moves
from swarm_manager.core.orchestrate.volumes.data_search import answered, questions, searched
from swarm_manager.core.state.codec import schema_of
from swarm_manager.core.state.machine import Outcome
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import ManagerError, UnavailableError
from swarm_manager.leader.volume_remover import VolumeRemover
from swarm_manager.relay.mount_survey import MountSurveyor
from swarm_manager.relay.volumes import VolumeDataRpcs
from swarm_manager.rpc.auth import LOCAL_ADMIN, set_caller
from swarm_manager.rpc.open_streams import OpenStreams
from swarm_manager.store.cluster_clock import ClusterClock

from tests.data_safety.host import Files, Move
from tests.data_safety.world import World
from tests.unit.manager.stores import MemoryStore


class WorldStore(MemoryStore):
    def __init__(self, world: World) -> None:
        super().__init__()
        self._world = world
        self.clock = ClusterClock(lambda: world.now_ns, lambda: world.now_ns)

    @property
    def snapshot(self) -> Snapshot:
        return self._world.snapshot

    async def read(self) -> Snapshot:
        return self.snapshot

    def apply(self, change_set: ChangeSet) -> Outcome:
        change_set.proposed_at.CopyFrom(self._world.now)
        change_set.schema_version = max(
            change_set.schema_version, schema_of(self.snapshot.cluster)
        )  # as the store does
        return self._world.submit(change_set)


class Manager:
    def __init__(self, world: World, loop: asyncio.AbstractEventLoop) -> None:
        self._world, self._run = world, loop.run_until_complete
        self._store = WorldStore(world)
        steps = self._preparation()
        self._servicers: list[object] = [ControlRpcs(self._store, steps), StandaloneRpcs(self._store, steps)]
        self._backup: set[str] = set()
        self._looked_at = -1
        world.leader_work = self._moves

    def _preparation(self):
        return [MountSurveyor(self)]

    def request(self, request: Message, method: str = "") -> Any:
        """Call an RPC, by default the one that is named after this request."""
        method = method or type(request).__name__.removesuffix("Request")

        async def as_admin() -> Any:
            set_caller(LOCAL_ADMIN, method)
            servicer = next(servicer for servicer in self._servicers if hasattr(servicer, method))
            return await getattr(servicer, method)(request)

        return self._run(as_admin())

    def restore(self, request: RestoreVolumeRequest, backup: set[str]) -> None:
        async def requests() -> AsyncIterator[RestoreVolumeRequest]:
            yield request

        async def as_admin() -> None:
            set_caller(LOCAL_ADMIN, "RestoreVolume")
            with OpenStreams(_ignore).entered(LOCAL_ADMIN, None):
                await VolumeDataRpcs(self._store, self, _ignore).RestoreVolume(requests())

        self._backup = backup
        self._run(as_admin())

    async def call(self, node_id: str, method: str, requests: AsyncIterator[bytes], *_: object) -> AsyncIterator[bytes]:
        """Answer for a node, as `NodeCalls` does."""
        if (host := self._world.host_of(node_id)) is None:
            raise UnavailableError("The node does not answer.")
        first, *_ = [request async for request in requests]
        if method == "EraseVolume":
            held_by = host.erase(EraseVolumeRequest.FromString(first).volume)
            yield EraseVolumeResponse(held_by=held_by).SerializeToString()
        elif method == "InspectMountSources":  # the model's volumes have no settings
            asked = InspectMountSourcesRequest.FromString(first).paths
            sources = MountSources(paths=[path for path in asked if path in host.disk])
            sources.found.extend(map(host.identify, sources.paths))
            yield sources.SerializeToString()
        elif method == "IdentifyData":
            found = map(host.identify, IdentifyDataRequest.FromString(first).names)
            yield IdentifyDataResponse(found=found).SerializeToString()
        else:
            assert method == "RestoreVolume", method
            host.disk.setdefault(RestoreVolumeRequest.FromString(first).volume, Files()).rows = set(self._backup)
            yield b""

    def look_again(self) -> None:
        self._looked_at = -1

    def _moves(self) -> Iterator[Move]:
        if self._looked_at != self._world.snapshot.index:
            yield self._tend_volumes

    def _tend_volumes(self) -> None:
        """Do one round of the leader's loops that delete volumes and look for lost ones."""
        world = self._world
        self._looked_at = world.snapshot.index
        for volume in sorted(world.snapshot.volumes.values(), key=name_of):
            if volume.HasField("removal"):
                with suppress(ManagerError):
                    self._run(VolumeRemover(self._store, self, self._store.term, volume)._step(volume))
            elif is_moving(volume):
                self._move(copy_of(volume))
        for node_id, names in sorted(questions(world.snapshot).items()):
            if (host := world.host_of(node_id)) and host.answers_searches:
                for volume in answered(world.snapshot, node_id, map(host.identify, sorted(names))):
                    world.put(volume)
                if node := searched(world.snapshot, node_id):
                    world.put(node)

    def _move(self, volume: Volume) -> None:
        """Stand in for the mover, whose transfers have their own tests: the files arrive at once."""
        world, name = self._world, name_of(volume)
        source, target = world.host_of(volume.move.source_node_id), world.host_of(volume.move.target_node_id)
        if volume.move.phase == VolumeMove.PHASE_CHECKING:
            volume.move.phase = VolumeMove.PHASE_STOPPING
        elif volume_moves.writers(world.snapshot, [volume]):
            return
        else:
            if files := source.disk.get(name):
                target.disk[name] = Files(set(files.rows))
            source.erase(name)
            world.oracle.note_moved(name, source, target)
            volume_moves.finish(volume)
            del volume.leftovers[:]
        world.put(volume)


async def _ignore(*_: object) -> None:
    pass
