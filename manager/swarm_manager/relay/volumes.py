"""The Volumes service: relays the files of volumes between users and nodes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing

from google.protobuf.message import DecodeError
from swarm_api.kinds import VOLUME, name_of
from swarm_api.node_volumes_pb2 import VolumeCopy
from swarm_api.objects_pb2 import Volume
from swarm_api.states import is_folder
from swarm_api.volumes_pb2 import (
    BackupVolumeRequest,
    ListVolumeSizesRequest,
    RestoreVolumeRequest,
    VolumeSize,
)

from swarm_manager.control.permitted import find, may_be_privileged, require, visible
from swarm_manager.control.volumes import node_with_data, refuse_used_volume
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.errors import ManagerError, RefusedError
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.relay.use_audit import Record, UseAudit
from swarm_manager.rpc.open_streams import open_stream
from swarm_manager.store.interface import Store

MEASURE_TIMEOUT_S = 300.0  # for all volumes of a node


class VolumeDataRpcs:
    """Every RPC of the Volumes service."""

    def __init__(self, store: Store, nodes: NodeCalls, record: Record) -> None:
        self._store = store
        self._nodes = nodes
        self._audit = UseAudit(store, record)

    async def ListVolumeSizes(self, request: ListVolumeSizesRequest) -> AsyncIterator[VolumeSize]:
        """The sizes as the nodes count them: all nodes at once, each one volume after the other."""
        view = await self._store.catch_up()
        names: dict[str, set[str]] = {}
        for volume in [find(view, VOLUME, text) for text in request.volumes] or visible(view, VOLUME):
            if is_folder(volume):
                continue
            for data in volume.data:
                names.setdefault(data.node_id, set()).add(name_of(volume))
        parts: FanOut[VolumeSize] = FanOut(self._store, self._nodes)
        for node_id in names.keys() & set(view.nodes):
            parts.start(_measure, parts, node_id, sorted(names[node_id]))
        async with aclosing(parts.answers()) as answers:
            async for answer in answers:
                yield answer

    async def BackupVolume(self, request: BackupVolumeRequest) -> AsyncIterator[bytes]:
        """The files of a volume, for those who could also mount it."""
        volume, node_id = await self._place(request.volume, request.node, "use")
        request.volume = name_of(volume)
        async with (
            self._audit.recorded(volume, verb="back up"),
            aclosing(self._nodes.call(node_id, "BackupVolume", serialized(request), open_stream().over)) as answers,
        ):
            async for answer in answers:
                yield answer

    async def RestoreVolume(self, requests: AsyncIterator[RestoreVolumeRequest]) -> bytes:
        """Replace the files of a volume."""
        first = await anext(requests, RestoreVolumeRequest())
        volume, node_id = await self._place(first.volume, first.node, "update")
        refuse_used_volume(self._store.snapshot, volume)
        first.volume, first.privileged = name_of(volume), may_be_privileged(self._store.snapshot, name_of(volume))
        relayed = self._nodes.call(node_id, "RestoreVolume", serialized(first, requests), open_stream().over)
        async with self._audit.recorded(volume, verb="restore"), aclosing(relayed) as answers:
            answer = await anext(answers, b"")
            if find(await self._store.catch_up(), VOLUME, volume.id).move.id != volume.move.id:
                raise RefusedError(f"Volume {first.volume} was moved meanwhile; restore it again.")
            return answer

    async def _place(self, text: str, node: str, verb: str) -> tuple[Volume, str]:
        """The volume and the id of the node with its data.  The call ends when the caller loses the permission."""
        view = await self._store.catch_up()
        volume = find(view, VOLUME, text)

        def check() -> None:
            require(self._store.snapshot, [verb], VOLUME.noun, name_of(volume))

        check()
        open_stream().checks.append(check)
        return volume, node_with_data(view, volume, node, "--node")


async def _measure(parts: FanOut[VolumeSize], node_id: str, names: list[str]) -> None:
    deadline = asyncio.get_running_loop().time() + MEASURE_TIMEOUT_S
    for name in names:
        size = VolumeSize(volume=name, node_id=node_id)
        try:
            async with (
                asyncio.timeout_at(deadline),
                parts.call(node_id, "MeasureVolume", VolumeCopy(volume=name)) as answers,
            ):
                size.size_bytes = VolumeCopy.FromString(await anext(answers, b"")).size_bytes
        except (ManagerError, DecodeError, TimeoutError) as error:
            size.error = str(error) or "The node did not count it in time."
        await parts.send(size)
