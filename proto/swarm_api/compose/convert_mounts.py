"""Volumes and tmpfs of a service as mounts."""

from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from itertools import compress
from pathlib import Path
from typing import Any

from swarm_api.compose import ComposeError, TooLargeError
from swarm_api.compose._convert_recreation import add_recreation
from swarm_api.compose._sent_folders import SentFolders
from swarm_api.compose._written_folders import mounts_for
from swarm_api.compose.carried_files import CarriedFiles, NotCarriedError
from swarm_api.compose.convert_backups import add_backup
from swarm_api.compose.load import Project
from swarm_api.compose.names import Names
from swarm_api.compose.nested_folders import DataFolders, ProjectBind, SentBind
from swarm_api.compose.section import Section, Warnings, texts_by_key
from swarm_api.compose.volumes import long_volumes, volumes_of
from swarm_api.control_pb2 import DeployStackRequest, FolderMount, NestedMount
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._known_databases import is_database_image
from swarm_api.spec.constraints import parse_constraints
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_on_every_node
from swarm_api.spec.project_folders import put_in
from swarm_api.spec.validation_container import TMPFS_OPTION
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.syntax.mounts import check_mount, parse_type
from swarm_api.syntax.quantities import parse_mode, parse_size
from swarm_api.text.enums import as_listed
from swarm_api.types_pb2 import Checkout, ConfigReference, Mount

_MAX_NESTED = 1000  # mounts of one project
_ANY_NODE_KEY = "x-any-node"
_FILES_KEY = "x-files"
_PER_REPLICA_KEY = "x-per-replica"
_FILES_VALUES = {"checkout": Checkout.FILES_CHECKOUT, "cluster": Checkout.FILES_CLUSTER}
_ONE_NODE = (
    "mounts Docker's socket: through it a task sees the containers of one node only, its own. To route requests to "
    "all nodes, use 'x-routes'; the label swarm.docker.socket=true gives a socket with the cluster's view."
)
_TMPFS_DEFAULTS = frozenset({"rw", "noexec", "nosuid", "nodev"})

#: Has the folder that a path was relative to, where it is written out: it still names something of the project.
FOLDER_KEY = "x-project-folder"


def add_mounts(spec: ServiceSpec, project: Project, carried: CarriedFiles, short: str, section: Section) -> None:
    """Add all mounts of a service, and the files that it mounts from the project's folder.

    The spec must have its mode and placement: they say whether a path of "the node" means a certain one.
    """
    container, is_pinned = spec.task.container, _is_pinned(spec)
    for key in ("volumes", "volumes_from"):
        section.take(key)
    volumes = list(volumes_of(project, short, section.warnings))
    scratch = list(
        section.warnings.each(
            section.items("tmpfs"), lambda item, at: _tmpfs(str(item), Section({}, at, section.warnings))
        )
    )
    mounted = {*(str(volume.keys.get("target")) for volume in volumes), *(mount.target for mount in scratch)}
    for volume in volumes:
        place = Section(volume.keys, volume.position, section.warnings)
        folder = folder_of(project, place)
        whose = place.parse(_FILES_KEY, _parse_files)
        per_replica = _per_replica(project, place)
        mount = section.warnings.attempt(partial(_mount, project, carried.names, place))
        if mount is None:
            continue
        if mount.type == Mount.TYPE_BIND and Path(mount.source).name == "docker.sock":
            place.warnings.note(place.position, _ONE_NODE)
        sent = None
        if volume.kept_as:
            mount.source = carried.volume_for(project.folder / volume.kept_as, project.folder) + volume.suffix
            mount.volume_labels[STACK_LABEL] = carried.names.stack
        elif mount.type == Mount.TYPE_BIND and folder is not None:
            folders = _data_folders(project, carried)
            section.warnings.attempt(partial(_check_files_key, mount, whose, folders, place))
            stays = is_pinned and volume.keys.get("read_only") is False and Path(mount.source) not in folders.whose
            sent = _mount_from_project(
                spec, mount, project, carried, place, folder=folder, mounted=mounted, stays=stays
            )
        if whose and sent is None:
            place.warnings.add((*place.position, _FILES_KEY), "has no effect: this is not a path of the project.")
        if _ANY_NODE_KEY in volume.keys and mount.source and not mount.HasField("bind_any_node"):
            place.warnings.add((*place.position, _ANY_NODE_KEY), "has no effect: this is not a path on the nodes.")
        if mount.bind_create_source and not (is_pinned or mount.bind_any_node):
            mount.bind_create_source, mount.bind_create_on_only_node = False, True
        for path in (mount.source, mount.volume_driver_opts.get("device", "")):
            section.warnings.attempt(partial(place.parsed, path, project.files.node_path, place.position))
        if per_replica is not None:
            mount.per_replica = per_replica
            carried.per_replica[spec.annotations.name, str(volume.keys.get("target"))] = per_replica
        if mount.target:
            container.mounts.append(mount)
        section.warnings.attempt(partial(add_backup, spec, project, short, volume, section.warnings))
        if sent is not None:
            carried.sent.append(_with_mount_for_backups(spec, sent, project, carried))
        add_recreation(spec, project, volume, mount, section.warnings)
    container.mounts.extend(scratch)


def _per_replica(project: Project, place: Section) -> bool | None:
    """Return `x-per-replica` of the mount, or else of its named volume; None if neither has it."""
    holders = [place]
    if place.get("type", "volume") == "volume" and (source := str(place.get("source") or "")):
        holders.append(Section(project.definition("volumes", source), ("volumes", source), place.warnings))
    stated = [holder.get(_PER_REPLICA_KEY) is not None for holder in holders]
    values = [holder.switch(_PER_REPLICA_KEY) for holder in holders]
    return next(compress(values, stated), None)


def add_per_replica(request: DeployStackRequest, carried: CarriedFiles) -> None:
    """Give `x-per-replica` also to the other forms that the request has of a mount."""
    mounts = [(spec.annotations.name, mount) for spec in request.services for mount in spec.task.container.mounts]
    offers = [*request.folder_mounts, *(offer for folder in request.sent_folders for offer in folder.partial_mounts)]
    mounts += ((offer.service, offer.mount) for offer in offers)
    for service, mount in mounts:
        if (stated := carried.per_replica.get((service, mount.target))) is not None:
            mount.per_replica = stated


def _parse_files(value: object) -> Checkout.Files.ValueType:
    word = as_listed(str(value).strip(), _FILES_VALUES)
    if word not in _FILES_VALUES:
        raise ValueError(f"{value!r} does not say whose files these are; use checkout or cluster")
    return _FILES_VALUES[word]


def _check_files_key(mount: Mount, whose: int | None, folders: DataFolders, place: Section) -> None:
    """The key holds for the path, so also for its mounts without it."""
    source = Path(mount.source)
    if whose and whose != folders.whose.get(source, whose):
        raise place.error(
            "another mount of this path has the other value; give all the same", (*place.position, _FILES_KEY)
        )
    if mount.bind_any_node and folders.belongs_to_cluster(source):
        raise place.error("'x-files: cluster' keeps what containers write, and 'x-any-node: true' drops it; choose one")


def folder_mounts(project: Project, carried: CarriedFiles) -> Iterator[FolderMount]:
    """Yield the writable form of the converted services' folders. It takes only the room that they have left."""
    if not carried.sent:
        return
    folders = _data_folders(project, carried)
    writable = [mounts_for(sent, carried, folders) for sent in carried.sent]
    described = SentFolders(project.folder, carried, folders)
    for sent, mounts in zip(carried.sent, writable, strict=True):
        is_offered = described.add(sent, is_writable=bool(mounts))
        if not (mounts or is_offered) and sent.remark is not None:
            sent.remark()
        yield from mounts
    for sent in carried.sent:
        described.add_keyed_inside(sent)
    carried.described = described.all()


def _with_mount_for_backups(spec: ServiceSpec, sent: SentBind, project: Project, carried: CarriedFiles) -> SentBind:
    """Give the spec the writable form at once if it has a backup policy for the path, which needs a mount."""
    has_policy = any(backup.path == sent.bind.target for backup in spec.backups)
    if not (has_policy and sent.replaced):
        return sent
    for mount in mounts_for(sent, carried, _data_folders(project, carried))[:1]:
        put_in(spec.task.container, mount)
    return sent._replace(replaced=[sent.bind.target])


def node_folder_warnings(specs: Iterable[ServiceSpec]) -> Iterator[str]:
    """Say what a deploy does about absolute folders, as far as that is known without a cluster."""
    mounts = (mount for spec in specs for mount in spec.task.container.mounts if mount.bind_create_on_only_node)
    if paths := sorted({path for path in map(data_folder, mounts) if path and "{{" not in path}):
        yield (
            f"Paths on the nodes: {', '.join(paths)}. A service runs where its paths are, and a missing one is made "
            "on a single node; a dry run says where."
        )


def _is_pinned(spec: ServiceSpec) -> bool:
    """Whether the file says on which nodes the tasks run: on all, or on one by its name."""
    constraints = parse_constraints(spec.task.placement.constraints, skip_unreadable=True)
    is_named = any(one.equal and not one.soft and one.key in ("node.hostname", "node.id") for one in constraints)
    return is_named or is_on_every_node(spec)


def folder_of(project: Project, volume: Section) -> Path | None:
    """The folder of the project that a bind's path belongs to; None when the path is the nodes'."""
    if written := volume.take(FOLDER_KEY):
        return project.folder / str(written)
    return None if str(volume.get("source", "")).startswith(("/", "~")) else project.folder


def _mount_from_project(
    spec: ServiceSpec,
    mount: Mount,
    project: Project,
    carried: CarriedFiles,
    place: Section,
    *,
    folder: Path,
    mounted: set[str],
    stays: bool,
) -> SentBind | None:
    """Turn the bind of a relative path into a volume or sent files, with the folders for data that lie inside it."""
    source, data_folders = Path(mount.source), _data_folders(project, carried)
    bind = ProjectBind(source, mount.target, frozenset(mounted), mount.read_only, mount.bind_any_node)
    inside = list(data_folders.inside(source, mount.target, mounted))
    place.warnings.attempt(partial(_require_sent, mount, carried, data_folders, place))
    with_key = {target for _, target in data_folders.keyed_inside(bind)}
    references: list[ConfigReference] = []
    remark = None
    if source in data_folders.volumes:
        _replace_by_volume(mount, carried, folder, place, has_key=source in data_folders.whose)
    else:
        mount.bind_create_source = False  # an empty folder cannot stand for the user's files
        if not stays:
            # Only an archive can stay as it is deployed: a single file's config takes the data of each deploy.
            as_archive = data_folders.belongs_to_cluster(source)
            references, remark = _carry(mount, carried, folder, place, mounted | with_key, as_archive=as_archive)
        if source in data_folders.whose and not references:
            data_folders.too_large_for_copies.add(source)
        if references and carried.files.is_file(source) and source not in data_folders.whose:
            _say_if_written_elsewhere(source, data_folders, folder, place)
    spec.task.container.configs.extend(references)
    # Such a mount is for the project's code. It must not make its service a second writer of a database's files.
    writes_project = folder.is_relative_to(source) and not bind.read_only
    for name, target in inside:
        is_withheld = writes_project and name in data_folders.of_databases
        can_nest = mount.type == Mount.TYPE_VOLUME or not (mount.source or is_withheld)
        is_only_writer = not (mount.source or bind.read_only) and data_folders.is_only_read(name)
        if can_nest or is_only_writer or target in with_key:
            _nest(carried, spec, mount, _folder_volume(carried, name, target, read_only=bind.read_only), place)
        else:
            place.warnings.add(place.position, f"does not show the data of the volume {name} at {target}.")
    if stays and source not in data_folders.volumes:
        return None
    return SentBind(spec.annotations.name, bind, [file.target.name for file in references], remark, folder)


def _say_if_written_elsewhere(file: Path, folders: DataFolders, project: Path, place: Section) -> None:
    """The whole project is left out: it is mounted for its code, and such a file is one of settings."""
    written = (outer for outer in file.parents if outer in folders.written and not project.is_relative_to(outer))
    if (outer := next(written, None)) is not None:
        place.warnings.note(
            place.position,
            f"is a copy of your file, and does not show what containers write in {outer.name}/. "
            "If they change it, mount that folder instead.",
        )


def _data_folders(project: Project, carried: CarriedFiles) -> DataFolders:
    """Return those of all services, so that a service's mounts do not depend on which others are deployed."""
    if carried.data_folders is None:
        mounted: dict[Path, str] = {}
        binds: list[ProjectBind] = []
        of_databases: set[str] = set()
        whose: dict[Path, Checkout.Files.ValueType] = {}
        unreported = Warnings(project.document)  # a service's own conversion reports its problems
        for short, service in project.defined.items():
            with suppress(ComposeError):
                volumes = long_volumes(Section(service, ("services", short), unreported))
                targets = frozenset(str(volume.keys.get("target")) for volume in volumes)
                for volume in volumes:
                    folder = folder_of(project, Section(volume.keys, volume.position, unreported))
                    if str(volume.keys.get("type")).lower() == "bind" and folder is not None:
                        path = Path(project.absolute(str(volume.keys.get("source", ""))))
                        mounted[path] = carried.volume_for(path, folder)
                        read_only = bool(volume.keys.get("read_only"))
                        binds.append(ProjectBind(path, str(volume.keys.get("target")), targets, read_only))
                        if not read_only and is_database_image(str(service.get("image") or "")):
                            of_databases.add(mounted[path])
                        if value := Section(volume.keys, volume.position, unreported).parse(_FILES_KEY, _parse_files):
                            whose.setdefault(path, value)
        written = {bind.source for bind in binds if not bind.read_only}
        carried.data_folders = DataFolders(mounted, carried.files, written, binds, whose)
        carried.data_folders.of_databases = of_databases
    return carried.data_folders


def _folder_volume(carried: CarriedFiles, name: str, target: str, *, read_only: bool) -> Mount:
    mount = Mount(type=Mount.TYPE_VOLUME, source=name, target=target, read_only=read_only)
    mount.volume_labels[STACK_LABEL] = carried.names.stack
    return mount


def _replace_by_volume(mount: Mount, carried: CarriedFiles, folder: Path, place: Section, *, has_key: bool) -> None:
    name = carried.volume_for(Path(mount.source), folder)
    mount.CopyFrom(_folder_volume(carried, name, mount.target, read_only=mount.read_only))
    if has_key:  # only the manager knows what the path gets
        return
    place.warnings.note(
        place.position,
        f"names a folder that is missing or empty: the data go to the volume {mount.source}, on the task's node.",
    )


def _nest(carried: CarriedFiles, spec: ServiceSpec, outer: Mount, inner: Mount, place: Section) -> None:
    if len(carried.nested) == _MAX_NESTED:
        raise place.error(f"more than {_MAX_NESTED} mounted folders lie in others; mount fewer", kind=TooLargeError)
    inner.volume_no_copy = True  # its first files and its owner come from the service that names it
    outer_volume = outer.source if outer.type == Mount.TYPE_VOLUME else ""
    carried.nested.append(NestedMount(service=spec.annotations.name, mount=inner, outer_volume=outer_volume))


def _carry(
    mount: Mount, carried: CarriedFiles, folder: Path, place: Section, mounted: set[str], *, as_archive: bool
) -> tuple[list[ConfigReference], Callable[[], None] | None]:
    """Carry what a relative path names to the nodes (`carried_files`); then the mount itself is emptied.

    Also return what tells the user the limits of this read-only form.
    """
    source = Path(mount.source)
    references = None if as_archive else carried.carry(source, mount.target, folder, mounted)
    takes_new_files = references is not None and not carried.files.is_file(source)
    if references is None:
        try:
            references = carried.archive(source, mount.target, mounted)
        except NotCarriedError as reason:
            try:
                carried.files.source.node_path(mount.source)
            except ValueError:
                raise place.error(f"{source} {reason}; write an absolute path of the nodes") from reason
            text = f"{reason}: {source} must exist on the node of each task."
            return [], partial(place.warnings.add, place.position, text)
    loss = " Files added there are lost with the container." if takes_new_files else ""
    say = place.warnings.add if takes_new_files and not mount.bind_any_node else place.warnings.note
    remark = partial(say, place.position, f"is sent to the nodes; containers see it read-only.{loss}")
    is_expected = mount.read_only
    mount.Clear()
    return references, None if is_expected else remark


def _require_sent(mount: Mount, carried: CarriedFiles, folders: DataFolders, place: Section) -> None:
    """Refuse to put an empty volume in the place of what looks like a file that the user forgot to send."""
    files, source = carried.files, Path(mount.source)
    if (
        not files.source.is_complete
        and not files.exists(source)
        and ("." in source.name or not folders.is_filled(source))
    ):
        raise place.error(
            f"{source} is not among the files that were sent; send it, or send '{source}/' if it is a folder for data"
        )


def _name_volume(project: Project, names: Names, mount: Mount, short: str) -> None:
    """The full name, driver and labels of a named volume; nothing for an anonymous one."""
    if not short:
        return
    mount.source = names.volumes[short]
    definition = project.definition("volumes", short)
    if definition.get("external"):
        return
    mount.volume_driver = str(definition.get("driver") or "")
    mount.volume_driver_opts.update(driver_options(project, definition))
    mount.volume_labels.update(texts_by_key(definition.get("labels")))
    mount.volume_labels[STACK_LABEL] = names.stack


def driver_options(project: Project, definition: dict[str, Any]) -> dict[str, str]:
    """The `driver_opts` of a definition; the folder that a local volume binds is relative to the project's."""
    options = texts_by_key(definition.get("driver_opts"))
    if definition.get("driver") == "local" and options.get("o") == "bind" and "device" in options:
        options["device"] = project.absolute(options["device"])
    return options


def _mount(project: Project, names: Names, section: Section) -> Mount:
    kind = str(section.take("type", "volume"))
    mount = Mount(
        type=section.parsed(kind, parse_type, (*section.position, "type")), target=str(section.take("target", ""))
    )
    source = str(section.take("source", ""))
    if mount.type == Mount.TYPE_BIND:
        mount.source = project.absolute(source)
    elif mount.type == Mount.TYPE_VOLUME:
        _name_volume(project, names, mount, source)
    else:
        mount.source = source
    mount.read_only = bool(section.take("read_only", False))
    section.take("consistency")
    has_bind_options = mount.type == Mount.TYPE_BIND and "bind" in section  # as the short form has
    bind, volume, tmpfs = (section.section(key) for key in ("bind", "volume", "tmpfs"))
    mount.bind_propagation = str(bind.take("propagation", ""))
    if option := bind.take("selinux"):
        section.warnings.note(section.position, f"has the option {option!r} (SELinux), which is not supported yet.")
    if bind.get("recursive") == "disabled":
        bind.take("recursive")
        section.warnings.refuse_deploy(
            (*bind.position, "recursive"),
            "has no effect, so containers would also see the file systems that are mounted below this path; mount the "
            "folders that they need one by one, and remove the key.",
        )
    mount.bind_create_source = bool(bind.take("create_host_path", has_bind_options))
    is_stated = _ANY_NODE_KEY in section
    takes_any_node = section.switch(_ANY_NODE_KEY)
    if is_stated:
        mount.bind_any_node = takes_any_node
    mount.volume_no_copy = bool(volume.take("nocopy", False))
    mount.volume_subpath = str(volume.take("subpath", ""))
    mount.volume_labels.update(texts_by_key(volume.take("labels")))
    mount.tmpfs_size_bytes = tmpfs.parse("size", parse_size) or 0
    mount.tmpfs_mode = tmpfs.parse("mode", parse_mode) or 0
    for part in (bind, volume, tmpfs, section):
        part.finish()
    section.parsed(f"{source}:{mount.target}", lambda text: check_mount(mount, text), section.position)
    return mount


def _tmpfs(text: str, place: Section) -> Mount:
    """`/run` or `/run:size=64m,mode=1777`."""
    target, _, options = text.partition(":")
    mount = Mount(type=Mount.TYPE_TMPFS, target=target)
    for option in filter(None, options.split(",")):
        key, _, value = option.partition("=")
        if TMPFS_OPTION.fullmatch(option):
            mount.tmpfs_options.append(option)
        elif key == "size":
            mount.tmpfs_size_bytes = place.parsed(value, parse_size, place.position)
        elif key == "mode":
            mount.tmpfs_mode = place.parsed(value, parse_mode, place.position)
        elif key == "ro":
            mount.read_only = True
        elif key not in _TMPFS_DEFAULTS:
            place.warnings.add(place.position, f"has the option {option!r}, which is not supported yet.")
    place.parsed(text, lambda value: check_mount(mount, value), place.position)
    return mount


def check_volumes(project: Project, warnings: Warnings) -> None:
    """Warn about unsupported keys in the definitions of volumes."""
    for short, definition in project.section("volumes").items():
        section = Section(definition, ("volumes", short), warnings)
        for key in ("name", "external", "driver", "driver_opts", "labels"):
            section.take(key)
        section.finish()
