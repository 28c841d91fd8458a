"""Stores the parts of a deploy's archives (`swarm_api.spec.archives`) ahead of it.

Each new part is a commit of its own, so other writes pass between them, and the deploy's commit has only their names.
An interrupted deploy continues with the parts that are missing.
"""

from collections.abc import Iterable
from functools import partial

from swarm_api.control_pb2 import DeployStackRequest, DeployStackResponse, KeptFolder
from swarm_api.ids import new_id
from swarm_api.kinds import CONFIG
from swarm_api.objects_pb2 import Config
from swarm_api.spec.archives import is_part
from swarm_api.specs_pb2 import ConfigSpec

from swarm_manager.control.data_objects import new_data_object
from swarm_manager.control.writes import Decide, rehearse, write
from swarm_manager.core.project_files.deployed_folders import record_of
from swarm_manager.core.state.snapshot import Snapshot, View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.deadline import time_left_s
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store


async def store_parts(
    store: Store, request: DeployStackRequest, decide: Decide[DeployStackResponse], *, may_pause: bool = False
) -> DeployStackResponse | None:
    """Commit the parts that the deploy would create, or return the answer that has its client come again.

    That is for an upload or, with `may_pause`, when half of the caller's time has passed: far managers need longer for
    all parts than a caller waits. Raises ManagerError if the deploy would be refused.
    """
    is_repeated = store.snapshot.requests.get(request.request_id) is not None
    may_have_parts = request.sent_folders or any(map(is_part, request.configs))
    if request.dry_run or is_repeated or not may_have_parts:
        return None
    parts: list[ConfigSpec] = []

    def collect(snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
        response = decide(snapshot, changes)
        created = (change.object.config.spec for change in changes.change_set.changes if not change.expected_version)
        parts.extend(filter(is_part, created))
        return response

    response = await rehearse(store, collect)
    if response.HasField("upload"):
        return DeployStackResponse(upload=response.upload) if request.can_upload else None
    reserve_s = time_left_s() / 2
    for number, part in enumerate(parts):
        if may_pause and number and time_left_s() < reserve_s:
            return _paused(parts[number:])
        await write(store, part, DeployStackResponse, partial(_create, part))
    return None


def _paused(unstored: Iterable[ConfigSpec]) -> DeployStackResponse:
    return DeployStackResponse(unstored_bytes=sum(len(part.data) for part in unstored))


def after_uploads(
    decide: Decide[DeployStackResponse], snapshot: Snapshot, changes: ChangeSetBuilder
) -> DeployStackResponse:
    """Decide the deploy, and refuse it if a service would start without its data."""
    response = decide(snapshot, changes)
    if response.HasField("upload"):
        raise RefusedError(f"The data for {response.upload.folder} have not been uploaded; deploy again.")
    return response


def _create(part: ConfigSpec, snapshot: Snapshot, changes: ChangeSetBuilder) -> DeployStackResponse:
    if snapshot.named(CONFIG, part.annotations.name) is None:
        changes.create(new_data_object(snapshot, part))
    return DeployStackResponse()


def keep_folders(view: View, changes: ChangeSetBuilder, stack: str, folders: Iterable[KeptFolder]) -> list[Config]:
    """Store the records of these folders that are missing, and return all."""
    records = []
    for spec in (record_of(stack, folder) for folder in folders):
        record = view.named(CONFIG, spec.annotations.name)
        if record is None:
            record = Config(id=new_id(), spec=spec)
            changes.followers.add(record.id)
            changes.create(record)
        records.append(record)
    return records
