"""The five ways in which a request mounts something, and the one way in which answers show it."""

from collections.abc import Iterator, Mapping
from copy import deepcopy

from swarm_api.objects_pb2 import Task
from swarm_api.spec.validation_container import TMPFS_OPTION
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.standalone_pb2 import ClusterContainer
from swarm_api.syntax.mounts import parse_short_volume
from swarm_api.syntax.quantities import parse_mode, parse_size
from swarm_api.types_pb2 import Mount

from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.service_container import MOUNT

_PROPAGATIONS = {"shared", "rshared", "slave", "rslave", "private", "rprivate"}
_BIND_OPTIONS = {"ro", "rw", "nocopy", "cached", "delegated", "consistent", *_PROPAGATIONS}
_TMPFS_DEFAULTS = ("", "rw", "noexec", "nosuid", "nodev")


def add_mounts(body: Fields, spec: ContainerSpec, others: Mapping[str, ClusterContainer]) -> list[str]:
    """Add all but `HostConfig.Mounts`, and return warnings. Raise ValueError for a malformed one."""
    host, ignored = body.child("HostConfig"), list[str]()
    driver = host.text("VolumeDriver")
    spec.mounts.extend(_bind(text, driver, ignored) for text in host.texts("Binds"))
    spec.mounts.extend(_tmpfs(target, options, ignored) for target, options in host.mapping("Tmpfs").items())
    borrowed = [mount for entry in host.texts("VolumesFrom") for mount in _borrowed(entry, others)]
    anonymous = [_bind(target, driver, ignored) for target in body.named_children("Volumes")]
    targets = {mount.target.rstrip("/") for mount in spec.mounts}
    for mount in (*borrowed, *anonymous):
        if mount.target.rstrip("/") not in targets:
            targets.add(mount.target.rstrip("/"))
            spec.mounts.append(mount)
    return [f"Raftswarm ignores the mount options {', '.join(sorted(set(ignored)))}."] if ignored else []


def _bind(text: str, driver: str, ignored: list[str]) -> Mount:
    short = parse_short_volume(text)
    mount = Mount(source=short.source, target=short.target, read_only="ro" in short.options)
    if short.is_path:
        mount.bind_create_source = True
        mount.bind_propagation = next((option for option in short.options if option in _PROPAGATIONS), "")
    else:
        mount.type, mount.volume_no_copy = Mount.TYPE_VOLUME, "nocopy" in short.options
        mount.volume_driver = "" if driver == "local" else driver
    ignored.extend(set(short.options) - _BIND_OPTIONS)
    return mount


def _tmpfs(target: str, options: str, ignored: list[str]) -> Mount:
    mount = Mount(type=Mount.TYPE_TMPFS, target=target)
    for option in options.split(","):
        match option.partition("="):
            case _ if TMPFS_OPTION.fullmatch(option):
                mount.tmpfs_options.append(option)
            case "size", _, size:
                mount.tmpfs_size_bytes = parse_size(size)
            case "mode", _, mode:
                mount.tmpfs_mode = parse_mode(mode)
            case "ro", _, _:
                mount.read_only = True
            case _ if option not in _TMPFS_DEFAULTS:
                ignored.append(option)
    return mount


def _borrowed(entry: str, others: Mapping[str, ClusterContainer]) -> Iterator[Mount]:
    name, _, mode = entry.partition(":")
    for mount in map(deepcopy, mounts_of(others[name].task)):
        if mount.source:
            mount.read_only, mount.inherited = mount.read_only or mode == "ro", False
            yield mount


def mounts_of(task: Task) -> list[Mount]:
    """Return what a task mounts, with the names that the engine gave to anonymous volumes."""
    mounts = {mount.target: mount for mount in task.spec.container.mounts}
    for volume in task.status.container.anonymous_volumes:
        read_only = mounts.get(volume.target, Mount()).read_only
        mounts[volume.target] = Mount(
            type=Mount.TYPE_VOLUME, source=volume.name, target=volume.target, read_only=read_only
        )
    return list(mounts.values())


def mount_json(mount: Mount) -> Json:
    """Return an entry of a container's `Mounts`."""
    shown = {
        "Type": MOUNT["Type"].show(mount),
        "Source": mount.source,
        "Destination": mount.target,
        "Mode": "ro" if mount.read_only else "rw",
        "RW": not mount.read_only,
        "Propagation": mount.bind_propagation or ("rprivate" if mount.type == Mount.TYPE_BIND else ""),
    }
    if mount.type == Mount.TYPE_VOLUME:
        shown |= {"Name": mount.source, "Driver": mount.volume_driver or "local"}
    return shown
