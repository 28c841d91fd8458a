"""The client's requests about volumes and their data."""

from collections.abc import Iterable, Iterator, Sequence

import grpc

from swarm_api import control_pb2 as api
from swarm_api.client.channel import answers_of, broken_stream
from swarm_api.client.errors import StreamBrokenError
from swarm_api.client.resources import Collection
from swarm_api.ids import new_id
from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Volume
from swarm_api.specs_pb2 import VolumeSpec
from swarm_api.volumes_pb2 import (
    BackupVolumeRequest,
    ListVolumeSizesRequest,
    RestoreVolumeRequest,
    VolumeChunk,
    VolumeSize,
)
from swarm_api.volumes_pb2_grpc import VolumesStub


class Volumes(Collection[Volume, VolumeSpec]):
    """Requests for volumes.  `remove` only forgets one: `Removals.delete_volumes` also deletes its data."""

    _kind = VOLUME

    def get_with_verdict(self, name: str) -> api.GetVolumeResponse:
        """Return a volume, and whether its latest move is over."""
        response: api.GetVolumeResponse = self._call("GetVolume", api.GetRequest(id=name))
        return response

    def unused(self, wanted: api.Filter | None = None) -> Sequence[Volume]:
        """The volumes that match and that no service names, whether it runs or not."""
        response = self._call("ListVolumes", api.ListRequest(filter=wanted))
        unused = set(response.unused_ids)
        return [volume for volume in response.volumes if volume.id in unused]

    def services(self) -> dict[str, Sequence[str]]:
        """Return the names of the services that use each volume now, by its id. Other objects are listed too."""
        uses = self._connection.call(lambda stub: stub.ListUses, api.ListUsesRequest()).uses
        return {object_id: use.services for object_id, use in uses.items()}

    def place(self, name: str, node: str = "") -> None:
        """Do nothing: `restore` creates the volume, and chooses its node."""

    def move(self, names: Iterable[str], target: str, source: str = "", *, ignore_budget: bool = False) -> str:
        """Start to move volumes to a node, and return the id in their `move`; empty if there is nothing to copy.

        PreconditionError when one is moving already, or its tasks could not follow.
        """
        request = api.MoveVolumesRequest(
            volumes=names, target=target, source=source, ignore_budget=ignore_budget, request_id=new_id()
        )
        return str(self._call("MoveVolumes", request).move_id)

    def cancel_move(self, name: str) -> None:
        """End a move, with the data where they were; PreconditionError when none is under way."""
        self._call("CancelVolumeMove", api.CancelVolumeMoveRequest(volume=name, request_id=new_id()))

    def sizes(self, names: Iterable[str] = ()) -> Iterator[VolumeSize]:
        """The size of these volumes, or of all, on each node that has data."""
        request = ListVolumeSizesRequest(volumes=names)
        self._connection.refuse_new_feature(request)
        yield from answers_of(self._stub().ListVolumeSizes(request))

    def backup(self, request: BackupVolumeRequest) -> Iterator[VolumeChunk]:
        """The files of a volume.  They are complete only if the iterator ends without an error."""
        self._connection.refuse_new_feature(request)
        chunk = VolumeChunk()
        for chunk in answers_of(self._stub().BackupVolume(request)):
            yield chunk
        if not chunk.is_last:
            raise StreamBrokenError("The backup ended before its last file; try again.")

    def restore(self, first: RestoreVolumeRequest, chunks: Iterable[VolumeChunk]) -> Sequence[str]:
        """Put files into a volume, all or none, and return warnings.

        `chunks` is consumed on another thread, and may raise.
        """
        self._connection.refuse_old_cluster()
        self._connection.refuse_new_feature(first)
        raised: list[Exception] = []

        def requests() -> Iterator[RestoreVolumeRequest]:
            yield first
            try:
                yield from (RestoreVolumeRequest(chunk=chunk) for chunk in chunks)
            except Exception as error:  # noqa: BLE001 - raised below, when the node has missed the last chunk
                raised.append(error)

        try:
            return list(self._stub().RestoreVolume(requests()).warnings)
        except grpc.RpcError as error:
            raise (raised[0] if raised else broken_stream(error)) from None

    def _stub(self) -> VolumesStub:
        return VolumesStub(self._connection.current_channel())
