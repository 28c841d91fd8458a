"""Where the data of a large folder are uploaded to, and how its services come to have that volume."""

from collections import Counter
from collections.abc import Iterable, Iterator

from swarm_api.control_pb2 import FolderUpload, SentFolder
from swarm_api.kinds import SERVICE, name_of
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service, Volume

from swarm_manager.core.data.claims import Claim, add_claim
from swarm_manager.core.data.copies import copies_of, folder_copies_by_age, place_of, records_of
from swarm_manager.core.data.project_folders import volume_mounts
from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.placing import NodeChooser, Pulls, first_task
from swarm_manager.core.project_files.deployed import unclaimed_upload, upload_volume
from swarm_manager.core.project_files.plan import FilePlan
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns


def due_uploads(view: View, files: FilePlan, after: View, survey: Survey) -> Iterator[FolderUpload]:
    """Yield what has to be uploaded, each to a node where its services can run. Raises FolderError."""
    for folder, order in files.due_uploads:
        volume, node_id = _present_place(view, folder) or _first_place(after, folder, survey)
        placed = copy_of(order)
        placed.volume = volume
        placed.node = after.name_of_node(node_id)
        files.findings.reminders.append(f"The data in {folder.node_path} are uploaded to {placed.node} first.")
        yield placed


def _present_place(view: View, folder: SentFolder) -> tuple[str, str] | None:
    """Return the volume and the node of the folder's oldest copy in use."""
    volumes = (volume for mount in volume_mounts(folder.name) for volume in records_of(view, mount))
    copies = [(volume, copy) for volume in volumes for copy in copies_of(view, volume)]
    copies.sort(key=lambda found: (not found[1].users, ns(found[1].created_at)))
    return next(((name_of(volume), copy.node_id) for volume, copy in copies), None)


def _first_place(after: View, folder: SentFolder, survey: Survey) -> tuple[str, str]:
    names = sorted({wanted.service for wanted in folder.partial_mounts})
    tasks = [first_task(service) for name in names if (service := after.named(SERVICE, name))]
    needed: Counter[str] = Counter()
    for mount in (mount for task in tasks for mount in task.spec.container.mounts):
        needed.update(copy.node_id for record in records_of(after, mount) for copy in copies_of(after, record))
        needed.update(node_id for node_id in survey if mount.source in survey[node_id].paths)
    ranked = NodeChooser(after, survey).ranked(tasks, Pulls(needed, Counter()))
    if not ranked:
        raise FolderError(f"There is no node to upload {folder.node_path} to; add one, and deploy again.")
    return upload_volume(folder.name), ranked[0]


def _unclaimed_volume(view: View, folder: str) -> Volume | None:
    """Return the folder's uploaded or restored volume, if no slot has a copy of the folder."""
    if folder_copies_by_age(view, folder):
        return None
    volumes = (volume for volume, _ in folder_copies_by_age(view, folder, unclaimed=True))
    return unclaimed_upload(view, folder) or next(volumes, None)


def claimed_uploads(view: View, files: FilePlan, services: Iterable[Service]) -> dict[str, Volume]:
    """Return the uploaded and the restored volumes by name, as members of the stack with a first user.

    Other tasks join that one.
    """
    claimed: dict[str, Volume] = {}
    users = {mount.project_folder: name_of(one) for one in services for mount in one.spec.task.container.mounts}
    for folder, service in users.items():
        if (uploaded := _unclaimed_volume(view, folder)) is None:
            continue
        volume = claimed[name_of(uploaded)] = copy_of(uploaded)
        volume.spec.annotations.labels[STACK_LABEL] = files.request.name
        copy = copies_of(view, volume)[0]
        add_claim(copy, Claim(service, 1))
        copy.ClearField("awaits_deploy")
        files.findings.notes.append(
            f"Service {service} begins with the data that came to {place_of(view, copy)} at "
            f"{copy.created_at.ToDatetime():%Y-%m-%d %H:%M} UTC, in the volume {name_of(volume)}."
        )
    return claimed
