"""Lets a followed service that is not root write `./data`, for which git records no owner."""

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE
from swarm_api.spec._mount_kinds import MountKind, writable
from swarm_api.spec._owners import numeric_owner
from swarm_api.spec.archives import archives_of
from swarm_api.spec.project_folders import is_folder_volume
from swarm_api.specs_pb2 import ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import FileTarget

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_writable_folders(view: View, spec: ServiceSpec, request: DeployStackRequest) -> ServiceSpec:
    """Return the spec with an owner for the volume of each empty folder. No task is replaced only for that."""
    changed, known = copy_of(spec), view.named(SERVICE, spec.annotations.name)
    new, old = changed.task.container, ContainerSpec() if known is None else known.spec.task.container
    if new.user.partition(":")[0] in ("0", "root"):
        return changed
    uid, gid = numeric_owner(new.user) or (0, 0)
    owner = FileTarget(uid=str(uid), gid=str(gid), mode=0o755 if uid else 0o777)  # else only the image knows the user
    keeps_image = (old.image, old.image_pin) == (new.image, new.image_pin)
    earlier = old.mounts if old.user == new.user else ()
    settled = {mount.source for mount in earlier if keeps_image or mount.HasField("volume_owner")}
    # These get their owner from the files that are sent, or from the service that names the inner folder.
    places = (place for folder in request.sent_folders for place in folder.places if place.is_nested)
    inner = {place.target for place in places if place.service == spec.annotations.name}
    inner |= {nested.mount.target for nested in request.nested_mounts if nested.service == spec.annotations.name}
    owned = inner.union(archives_of(new))
    for mount in writable(new.mounts, MountKind.VOLUME):
        is_folder = is_folder_volume(mount.source) and mount.source not in request.plain_volumes
        if is_folder and not (mount.target in owned or mount.source in settled):
            mount.volume_owner.CopyFrom(owner)
    return changed
