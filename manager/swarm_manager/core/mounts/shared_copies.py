"""What users learn when replicas are to have one copy of their data (`core/data/sharing.py`), or cannot."""

from collections.abc import Iterator
from typing import NamedTuple

from swarm_api.kinds import SERVICE, STACK, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec._mount_kinds import MountKind, kind_of, writable
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import PATH_KIND_SHARED, Mount

from swarm_manager.core.data.copies import folder_copies_by_age, place_of, records_of
from swarm_manager.core.data.folders import recorded_nodes
from swarm_manager.core.data.sharing import (
    ON_ONE_NODE,
    PER_REPLICA_LABEL,
    Copies,
    copies_for,
    has_one_copy,
    most_replicas,
    own_copies,
    rule_keeping_apart,
)
from swarm_manager.core.mounts.findings import Survey
from swarm_manager.core.mounts.folder_places import folders_to_place, new_paths
from swarm_manager.core.mounts.path_facts import Nodes, PathFacts, node_names
from swarm_manager.core.state.objects import has_started, is_live, stack_of
from swarm_manager.core.state.snapshot import View


class Obstacle(NamedTuple):
    """Why the replicas of a service cannot have one copy of a mount."""

    target: str
    copies: Copies
    cause: str
    remedy: str


def obstacles(view: View, service: Service, survey: Survey) -> Iterator[Obstacle]:
    """Yield one for each mount of which the replicas would see different files, although nobody has asked for that."""
    if service.pending_delete or most_replicas(service.spec) < 2:
        return
    for mount in writable(service.spec.task.container.mounts, *ON_ONE_NODE):
        copies, places = copies_for(view, service, mount), _places(view, service, mount)
        may_get_rows = copies is Copies.OF_DATABASES and not mount.volume_subpath
        if (_is_only_sent(view, mount) and not may_get_rows) or _is_on_file_server(view, mount, survey):
            continue
        if copies is Copies.ONE and len(places) > 1:
            copies = Copies.SPLIT
        if copies not in (Copies.ONE, Copies.SEPARATE):
            yield _worded(view, service, mount, copies, places)


def must_survey(view: View, spec: ServiceSpec) -> bool:
    """Say whether the nodes have to be asked for a new spec's folders: to place them, or to spare them a refusal."""
    if new_paths(view, spec):
        return True
    known = view.named(SERVICE, spec.annotations.name) or Service()
    changed = Service(id=known.id, meta=known.meta, spec=spec)
    return any(folders_to_place(spec).values()) and any(obstacles(view, changed, {}))


def _is_only_sent(view: View, mount: Mount) -> bool:
    """Say whether the mount has nothing but a project's files. Most such mounts are never written."""
    if kind_of(mount) is not MountKind.PROJECT_FOLDER or mount.has_ignored_database or mount.is_shared:
        return False
    return not folder_copies_by_age(view, mount.project_folder, unclaimed=True)


def _is_on_file_server(view: View, mount: Mount, survey: Survey) -> bool:
    if kind_of(mount) is not MountKind.NODE_FOLDER:
        return False
    is_recorded = any(copy.path_kind == PATH_KIND_SHARED for folder in records_of(view, mount) for copy in folder.data)
    return is_recorded or bool(PathFacts(view, survey, data_folder(mount)).shared)


def _places(view: View, service: Service, mount: Mount) -> list[str]:
    """Name the node of each copy. A replica may write its node's folder at any moment, so that counts while it runs."""
    copies = own_copies(view, service, mount)
    places = [place_of(view, copy) for _, copy in copies]
    if kind_of(mount) is MountKind.NODE_FOLDER:
        others = _nodes_at_work(view, service, data_folder(mount)) - {copy.node_id for _, copy in copies}
        places += [node_names(view, frozenset([node_id])) for node_id in others]
    return sorted(places)


def _nodes_at_work(view: View, service: Service, path: str) -> Nodes:
    if len(recorded_nodes(view, path, name_of(service))) == 1:
        return frozenset()
    tasks = view.tasks_of_service(service.id).values()
    running = (task for task in tasks if is_wanted(task) and is_live(task) and has_started(task))
    writers = (task for task in running if path in map(data_folder, writable(task.spec.container.mounts, *ON_ONE_NODE)))
    return frozenset(task.node_id for task in writers if not view.node_is_gone(task.node_id))


def _worded(view: View, service: Service, mount: Mount, copies: Copies, places: list[str]) -> Obstacle:
    name, data = name_of(service), _described(mount)
    key_line = _key_line(view, service, mount)
    separate = f"if each replica is to have its own files, {key_line}"
    if copies is Copies.KEPT_APART:
        rule = rule_keeping_apart(view, service)
        cause = f"The replicas of {name} can share {data} only on one node, and {rule} keeps them apart"
        remedy = f"drop that, or add ':ro' if they only read it; {separate}"
    elif copies is Copies.OF_DATABASES:
        cause = f"Service {name} is a database, and two servers would destroy {data}"
        remedy = (
            f"keep one replica, or, if the servers replicate their data themselves, {key_line} (with 'false', they "
            "all write the same files)"
        )
        if _is_only_sent(view, mount):
            remedy = f"add ':ro' if they only read there; otherwise {remedy}"
    else:
        cause = f"The replicas of {name} have separate copies of {data}, on {', '.join(places)}"
        remedy = f"{separate}. {_how_to_join(view, service, mount)}"
    return Obstacle(mount.target, copies, f"{cause}, so nothing was changed", f"{remedy}.")


def _described(mount: Mount) -> str:
    if kind_of(mount) is MountKind.NODE_FOLDER:
        return f"the folder {mount.source}"
    return f"the project's files at {mount.target}" if folder_of_mount(mount) else f"the volume {mount.source}"


def _key_line(view: View, service: Service, mount: Mount) -> str:
    if view.named(STACK, stack_of(service)) is None:
        return f"add 'per-replica=true' to its --mount, or give it the label '{PER_REPLICA_LABEL}=true'"
    is_named_volume = kind_of(mount) is MountKind.VOLUME and not folder_of_mount(mount)
    where = "the volume, under the top-level 'volumes'" if is_named_volume else "the mount, in its long form"
    return f"write 'x-per-replica: true' on {where}"


def _how_to_join(view: View, service: Service, mount: Mount) -> str:
    scale = f"To join them, run 'swarm-cli service scale {name_of(service)}=1'"
    volumes = sorted({volume for volume, _ in own_copies(view, service, mount)})
    if not volumes:
        return f"{scale}, and then scale up again"
    volume = volumes[0] if len(volumes) == 1 else "NAME"
    return (
        f"{scale}, save each copy that it no longer uses with 'swarm-cli volume backup --node NODE {volume} FILE', "
        f"remove it with 'swarm-cli volume rm --node NODE {volume}', and add the files that you need to the one that "
        "is left"
    )


def gathering_notes(view: View, service: Service) -> Iterator[str]:
    """Yield a sentence for each volume or project's path that brings the replicas to one node."""
    name = name_of(service)
    for mount in writable(service.spec.task.container.mounts, MountKind.VOLUME, MountKind.PROJECT_FOLDER):
        if not has_one_copy(view, service, mount):
            continue
        if _is_only_sent(view, mount):
            yield (
                f"The replicas of {name} begin on one node, because they may write {mount.target}; "
                "':ro' on that mount spreads them."
            )
        else:
            yield f"The replicas of {name} run on one node, because they share {_described(mount)}."
