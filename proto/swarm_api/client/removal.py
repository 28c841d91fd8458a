"""Takes compose projects down, and deletes volumes with their data."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import NotConvergedError, NotFoundError, PreconditionError
from swarm_api.control_pb2 import (
    DeleteVolumesRequest,
    GetRequest,
    RemoveStackRequest,
    RemoveStackResponse,
)
from swarm_api.ids import new_id
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import Volume

_POLL_INTERVAL_S = 0.1


class Removals:
    """Removals that the cluster finishes by itself, whether the caller waits or not."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def take_down(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Remove what `down` removes of the project named `request.id`, which need not be deployed."""
        stamped = RemoveStackRequest(request_id=new_id(), as_project=True)
        stamped.MergeFrom(request)
        return self._connection.call(lambda stub: stub.RemoveStack, stamped)

    def delete_volumes(
        self,
        names: Iterable[str],
        *,
        force: bool = False,
        node: str = "",
        warn: Callable[[str], object] = lambda _: None,
    ) -> list[str]:
        """Begin to delete volumes on all nodes, or only their copies on `node`, and return the ids to wait for.

        Raises PreconditionError if one is in use, or, without `force`, has data on a node that is down.
        """
        request = DeleteVolumesRequest(volumes=names, force=force, node=node, request_id=new_id())
        response = self._connection.call(lambda stub: stub.DeleteVolumes, request)
        for warning in response.warnings:
            warn(warning)
        return list(response.volume_ids)

    def wait_for_volume(self, volume_id: str, timeout_s: float | None = None, *, one_copy: bool = False) -> None:
        """Wait until a volume, or one copy of it, is deleted, however long its nodes work on that.

        Raises NotConvergedError if something holds it up for `timeout_s`, and PreconditionError if it is kept.
        """
        request, advanced_at = GetRequest(id=volume_id), time.monotonic()

        def ask() -> Volume:
            return self._connection.call(lambda stub: stub.GetVolume, request).volume

        volumes = poll(ask, interval_s=_POLL_INTERVAL_S, patient=self._connection)
        with suppress(NotFoundError):
            while (volume := next(volumes)).HasField("removal"):
                if not volume.removal.message:
                    advanced_at = time.monotonic()
                elif timeout_s and time.monotonic() - advanced_at > timeout_s:
                    raise NotConvergedError(
                        f"Volume {name_of(volume)} is not deleted yet, and the cluster keeps trying. "
                        f"{volume.removal.message}"
                    )
            if volume.removal_error or not one_copy:
                raise PreconditionError(f"Volume {name_of(volume)} is kept. {volume.removal_error}".strip())
