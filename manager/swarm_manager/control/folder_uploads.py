"""Asks a client to upload the data of a large folder, once nothing else stands in the way of its deploy."""

from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, FolderUpload

from swarm_manager.control.writes import Decide, rehearse
from swarm_manager.core.state.snapshot import Snapshot
from swarm_manager.errors import RefusedError
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store


async def due_upload(
    store: Store, request: DeployStackRequest, decide: Decide[DeployStackResponse]
) -> FolderUpload | None:
    """Return what the deploy still lacks. Raises ManagerError if it would be refused."""
    is_repeated = store.snapshot.requests.get(request.request_id) is not None
    if not request.can_upload or request.dry_run or is_repeated:
        return None
    response = await rehearse(store, decide)
    return response.upload if response.HasField("upload") else None


def after_uploads(
    decide: Decide[DeployStackResponse], snapshot: Snapshot, changes: ChangeSetBuilder
) -> DeployStackResponse:
    """Decide the deploy, and refuse it if a service would start without its data."""
    response = decide(snapshot, changes)
    if response.HasField("upload"):
        raise RefusedError(f"The data for {response.upload.folder} have not been uploaded; deploy again.")
    return response
