"""Which folders of its node a mount gives to a container, and which of them are out of bounds.

The managers judge a path as it is written.  The node judges it again (`detour`) once templates are expanded and
symbolic links resolved, so that neither leads to a place that the service was not allowed to name.
"""

import posixpath
import re
from collections.abc import Callable, Iterable, Iterator

from swarm_api.defaults import CONFIG_FILE, RUN_DIR, STATE_DIR
from swarm_api.naming import LOCAL_VOLUME_DRIVERS
from swarm_api.types_pb2 import Mount

#: Makes the run directory's name that of the folder with the pinned binds of restricted tasks.
BINDS_SUFFIX = "-binds"
#: The cluster's own folders and the engines' sockets: a container that can write there controls the cluster.
_OUT_OF_BOUNDS = (
    STATE_DIR,
    RUN_DIR,
    RUN_DIR + BINDS_SUFFIX,
    posixpath.dirname(CONFIG_FILE),
    "/run/docker.sock",
    "/run/docker",
    "/run/containerd",
)
_ENGINE_SOCKET = "docker.sock"  # of an engine without root, wherever it is
_PROCESS = re.compile(r"/proc/(?:\d+|self|thread-self)(?:/|$)")  # has links to every file of the node
_SHARE_TYPES = frozenset({"nfs", "nfs4", "cifs", "smb3"})
#: File systems that a volume may mount; others are disks of the node, or are put together from its folders.
_VOLUME_TYPES = frozenset({"", "none", "bind", "tmpfs", *_SHARE_TYPES})
#: What the system or its programs provide on each machine, and no application keeps its data in.
_OF_THE_MACHINE = re.compile(
    r"/|/(etc|tmp|var/tmp|var/log)|/etc/(localtime|timezone|passwd|group|hosts|hostname|machine-id|resolv\.conf)"
    r"|/(dev|proc|sys|run|lib/modules|etc/ssl/certs|usr/share/zoneinfo)(/.*)?|.*\.sock"
)


def data_folder(mount: Mount) -> str:
    """Return the path of a bind that may hold an application's data; empty for any other mount."""
    if mount.type != Mount.TYPE_BIND:
        return ""
    path = canonical(mount.source)
    return "" if _OF_THE_MACHINE.fullmatch(path) else path


def folder_of(mount: Mount) -> str:
    """The folder or file of the node that the mount gives to the container; empty for volumes, tmpfs and images."""
    if mount.type == Mount.TYPE_BIND:
        return mount.source
    options = _local_options(mount)
    flags = options.get("o", "")
    may_bind = "{{" in flags or {"bind", "rbind"} & {word.strip() for word in flags.split(",")}
    return options.get("device", "") or "/" if may_bind else ""  # a template may become anything


def share_type(mount: Mount) -> str:
    """Return the file system with which the engine mounts a share of a file server; empty for any other mount."""
    kind = _local_options(mount).get("type", "").lower()
    return kind if kind in _SHARE_TYPES else ""


def as_bind(mount: Mount) -> Mount:
    """A bind that gives the container what a mount with a `folder_of` gives it, and that creates no source."""
    flags = _local_options(mount).get("o", "").split(",")
    return Mount(
        type=Mount.TYPE_BIND,
        source=canonical(canonical(folder_of(mount)) + canonical(mount.volume_subpath)),
        target=mount.target,
        read_only=mount.read_only or "ro" in flags,
        bind_propagation=mount.bind_propagation,
    )


def forbidden_source(mount: Mount, roots: Iterable[str] | None = None, real: Callable[[str], str] = str) -> str:
    """The forbidden part of the node that the mount gives to the container, as users write it; empty: there is none.

    `roots`: the only folders that may be given; None: all but the cluster's and the engine's. `real` resolves links.
    """
    options = _local_options(mount)
    kind, flags = options.get("type", "").lower(), options.get("o", "")
    # The kernel ignores the type of a bind. The engine takes only these exact words for one.
    is_surely_bind = "{{" not in flags and not {"bind", "rbind"}.isdisjoint(flags.split(","))
    if kind not in _VOLUME_TYPES and not is_surely_bind:
        return f"{mount.source} with the volume option type={kind}"
    if not (folder := folder_of(mount)):
        return ""
    allowed = None if roots is None else [canonical(real(canonical(root))) for root in roots]
    # The engine removes `..` from the path of a bind by itself, and leaves it to the kernel in a volume's.
    for path in {canonical(real(canonical(folder))), canonical(real("/" + folder))}:
        if _is_out_of_bounds(path) or (allowed is not None and not any(is_below(path, root) for root in allowed)):
            return folder
    return ""


def detour(written: Mount, expanded: Mount, roots: Iterable[str], real: Callable[[str], str]) -> str:
    """The forbidden place that only the mount's templates or symbolic links lead to; empty: there is none."""
    for allowed in (None, list(roots) or None):
        if not forbidden_source(written, allowed) and (place := forbidden_source(expanded, allowed, real)):
            return real(place) if place == folder_of(expanded) else place
    return ""


def canonical(path: str) -> str:
    """The path without `..`, doubled and final slashes, and with /run for /var/run, which is a link to it."""
    plain = posixpath.normpath("/" + path.lstrip("/"))
    return plain.removeprefix("/var") if is_below(plain, "/var/run") else plain


def data_name(written: str) -> str:
    """Return the name under which the state knows a volume, or a folder however its path is spelled."""
    return canonical(written) if written.startswith("/") else written


def is_below(path: str, folder: str) -> bool:
    """Whether the path is the folder, or in it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def with_parents(path: str) -> Iterator[str]:
    """Yield the path, and then each folder around it."""
    yield path
    while path != (parent := posixpath.dirname(path)):
        path = parent
        yield path


def is_unmountable(path: str) -> bool:
    """Whether the path contains a folder that is out of bounds, as /etc does: no container gets it by any root."""
    return any(is_below(folder, path) for folder in _OUT_OF_BOUNDS)


def _is_out_of_bounds(path: str) -> bool:
    """Whether the path is forbidden, or contains a folder that is."""
    if posixpath.basename(path) == _ENGINE_SOCKET or _PROCESS.match(path):
        return True
    return is_unmountable(path) or any(is_below(path, folder) for folder in _OUT_OF_BOUNDS)


def _local_options(mount: Mount) -> dict[str, str]:
    """The options of a volume that the engine mounts itself: those of mount(8)."""
    if mount.type != Mount.TYPE_VOLUME or mount.volume_driver not in LOCAL_VOLUME_DRIVERS:
        return {}
    return {name.lower(): value for name, value in mount.volume_driver_opts.items()}
