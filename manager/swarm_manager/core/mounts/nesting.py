"""Keeps a project's folder for data inside the folder around it.

`./data` and `./data/uploads` are two volumes.  A service that mounts the first also gets the second, at its place in
the first.  That needs no subpath, which engines before 26 lack, and a volume's name does not depend on what else the
file mounts.  Volumes that were in use side by side stay apart until the user consents: both may have files there.
"""

from collections.abc import Mapping

from swarm_api.control_pb2 import DeployStackRequest, NestedMount
from swarm_api.specs_pb2 import ContainerSpec

from swarm_manager.core.data.volumes import nodes_of_volume
from swarm_manager.core.mounts.findings import Findings
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View


def with_nested_mounts(
    view: View, request: DeployStackRequest, latest: Mapping[str, ContainerSpec], findings: Findings
) -> DeployStackRequest:
    """Return the request with its `nested_mounts` in the specs, and warn of those that are left out."""
    if not request.nested_mounts:
        return request
    completed = copy_of(request)
    containers = {spec.annotations.name: spec.task.container for spec in completed.services}
    had = {name: {(m.source, m.target) for m in latest[name].mounts} for name in containers if name in latest}
    joined = {
        (nested.outer_volume, nested.mount.source)
        for nested in request.nested_mounts
        if (nested.mount.source, nested.mount.target) in had.get(nested.service, ())
    }
    mounted = {mount.source for container in containers.values() for mount in container.mounts}
    for nested in request.nested_mounts:
        if nested.service not in containers:
            continue
        remedy = None
        if (nested.outer_volume, nested.mount.source) not in joined:
            is_used = nested.mount.source in mounted or nodes_of_volume(view, nested.mount.source)
            if nested.service in had and not is_used:  # nothing restarts for a service that may never run
                continue
            container, is_new = containers[nested.service], nested.service not in had
            remedy = _obstacle(view, nested, container, is_new=is_new, may_hide=request.allow_mount_changes)
        if remedy is None:
            containers[nested.service].mounts.append(nested.mount)
        else:
            findings.warnings.append(
                f"At {nested.mount.target}, service {nested.service} does not see the files of the volume "
                f"{nested.mount.source}, although the file nests their folders; {remedy}."
            )
    return completed


def _obstacle(view: View, nested: NestedMount, container: ContainerSpec, *, is_new: bool, may_hide: bool) -> str | None:
    """Say what the user has to do before the volume can be nested."""
    inner, outer = nodes_of_volume(view, nested.mount.source), nodes_of_volume(view, nested.outer_volume)
    for mount in container.mounts:
        nodes = nodes_of_volume(view, mount.source)
        if inner and nodes and inner.isdisjoint(nodes):  # no node could run the service
            return f"move it to the node of {mount.source}, and deploy with --allow-mount-changes"
    is_outer_in_use = bool(outer) if nested.outer_volume else not is_new
    if inner and is_outer_in_use and not may_hide:
        return "--allow-mount-changes mounts it over what the service has there now"
    return None
