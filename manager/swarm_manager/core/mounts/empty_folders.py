"""Lets an empty or missing folder of a project hide the image's files, as a bind does under Docker.

Release 0.7 let the engine copy them into the folder's volume. Such a mount stays, because a change would restart its
service, and the volume has those files by now.
"""

from collections.abc import Mapping

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.releases import Release, cluster_version
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_hiding_folders(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec]
) -> DeployStackRequest:
    """Return the request with `volume_no_copy` for its empty folders, unless they are deployed without it."""
    if cluster_version(view.cluster) < Release(0, 8) or not request.sent_folders:
        return request
    folders = {folder.name for folder in request.sent_folders}
    deployed = {(name, mount.source, mount.target): mount for name, old in latest.items() for mount in old.mounts}
    with_image_files = {mount.source for mount in deployed.values() if not mount.volume_no_copy}
    hiding = copy_of(request)
    for spec in hiding.services:
        for mount in spec.task.container.mounts:
            if mount.source in folders and not mount.volume_no_copy:
                had = deployed.get((spec.annotations.name, mount.source, mount.target))
                mount.volume_no_copy = had.volume_no_copy if had else mount.source not in with_image_files
    return hiding
