"""The Volumes service: relays the files of volumes between users and nodes."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import aclosing
from functools import partial

from google.protobuf.message import DecodeError
from swarm_api.control_pb2 import PlaceVolumeRequest, PlaceVolumeResponse
from swarm_api.kinds import STACK, VOLUME, name_of
from swarm_api.node_volumes_pb2 import VolumeCopy
from swarm_api.states import is_folder
from swarm_api.volumes_pb2 import (
    BackupVolumeRequest,
    ListVolumeSizesRequest,
    ReadBackupRequest,
    ReadBackupResponse,
    RestoreVolumeRequest,
    RestoreVolumeResponse,
    VolumeSize,
)

from swarm_manager.control.backup_restores import named_series
from swarm_manager.control.checks.volume_checks import node_with_data, refuse_used_volume
from swarm_manager.control.permitted import find, may_be_privileged, require, visible
from swarm_manager.control.volume_restores import RestorePlace, record_restore, restore_place, volume_to_restore
from swarm_manager.control.writes import write
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node, serialized
from swarm_manager.errors import ManagerError, RefusedError, UnavailableError
from swarm_manager.relay.backup_files import plan_reading
from swarm_manager.relay.fan_out import FanOut
from swarm_manager.relay.first_request import split_first
from swarm_manager.relay.service import Ask
from swarm_manager.relay.use_audit import Record, UseAudit
from swarm_manager.rpc.open_streams import open_stream
from swarm_manager.store.interface import Store

MEASURE_TIMEOUT_S = 300.0  # for all volumes of a node


class VolumeDataRpcs:
    """Every RPC of the Volumes service."""

    def __init__(self, store: Store, nodes: NodeCalls, record: Record, ask: Ask | None = None) -> None:
        """`ask` takes a call to the leader; without it, this manager has to lead."""
        self._ask = ask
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
        view = await self._store.catch_up()
        volume = find(view, VOLUME, request.volume)
        self._require_throughout("use", name_of(volume))
        node_id = node_with_data(view, volume, request.node, "--node")
        request.volume = name_of(volume)
        async with (
            self._audit.recorded(volume, verb="back up"),
            aclosing(self._nodes.call(node_id, "BackupVolume", serialized(request), open_stream().over)) as answers,
        ):
            async for answer in answers:
                yield answer

    async def ReadBackup(self, request: ReadBackupRequest) -> AsyncIterator[bytes]:
        """Relay files of a backup to those who could also mount its volume."""
        view = await self._store.catch_up()
        series = named_series(view, request.volume, request.from_node, request.snapshot_id)
        self._require_throughout("use", series.spec.owner)
        record, node_id, for_node, warnings = plan_reading(view, series, request, self._store.raft.node_id)
        what = f"{record.snapshot_id}:/{for_node.path.decode(errors='replace')}"
        async with (
            self._audit.recorded(series, verb="list" if request.without_data else "read", program=what),
            aclosing(self._nodes.call(node_id, "ReadSnapshot", serialized(for_node), open_stream().over)) as answers,
        ):
            yield ReadBackupResponse(record=record, path=for_node.path, warnings=warnings).SerializeToString()
            async for answer in answers:
                yield answer

    async def RestoreVolume(self, requests: AsyncIterator[RestoreVolumeRequest]) -> RestoreVolumeResponse:
        """Give a node the files of a volume, and only then record that it has them."""
        first, requests = await split_first(requests, "chunk")
        view = await self._store.catch_up()
        volume = volume_to_restore(view, first.volume)
        self._require_throughout("update", name_of(volume))
        if first.upload_for_stack:  # recording it would fail only after the node has the files
            require(view, ["update"], STACK.noun, first.upload_for_stack)
        place = restore_place(view, volume, first.node, first.source)
        if not first.upload_id:
            refuse_used_volume(view, volume, [place.node_id])
        first.volume, first.privileged = name_of(volume), may_be_privileged(view, name_of(volume))
        relayed = self._nodes.call(place.node_id, "RestoreVolume", serialized(first, requests), open_stream().over)
        async with self._audit.recorded(volume, verb="restore"), aclosing(relayed) as answers:
            if await anext(answers, None) is None:
                raise UnavailableError(f"Node {view.name_of_node(place.node_id)} did not confirm the restore.")
            view = await self._store.catch_up()
            if view.volumes.get(volume.id, volume).move.id != volume.move.id:
                raise RefusedError(f"Volume {first.volume} was moved meanwhile; restore it again.")
            if first.upload_id:
                return RestoreVolumeResponse()
            return RestoreVolumeResponse(warnings=(await self._record(first, place)).warnings)

    async def _record(self, first: RestoreVolumeRequest, place: RestorePlace) -> PlaceVolumeResponse:
        request = PlaceVolumeRequest(name=first.volume, node=place.node_id, source=place.source_id)
        request.upload_for_stack = first.upload_for_stack
        if self._ask is None:
            return await write(self._store, request, PlaceVolumeResponse, partial(record_restore, request=request))
        return PlaceVolumeResponse.FromString(await self._ask("/swarm.v1.Control/PlaceVolume", request))

    def _require_throughout(self, verb: str, name: str) -> None:
        """Check a permission now, and end the call when the caller loses it."""

        def check() -> None:
            require(self._store.snapshot, [verb], VOLUME.noun, name)

        check()
        open_stream().checks.append(check)


async def _measure(parts: FanOut[VolumeSize], node_id: str, names: list[str]) -> None:
    deadline = asyncio.get_running_loop().time() + MEASURE_TIMEOUT_S
    for name in names:
        size = VolumeSize(volume=name, node_id=node_id)
        try:
            async with asyncio.timeout_at(deadline):
                measured = await ask_node(parts, node_id, "MeasureVolume", VolumeCopy(volume=name), VolumeCopy)
            size.size_bytes = measured.size_bytes
        except (ManagerError, DecodeError, TimeoutError) as error:
            size.error = str(error) or "The node did not count it in time."
        await parts.send(size)
