"""Writes the decided forms into a copy of the request. No other module makes a spec's mounts and configs."""

from collections import defaultdict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.control_pb2 import DeployStackRequest, FolderMount, KeptFolder
from swarm_api.kinds import CONFIG
from swarm_api.naming import STACK_LABEL
from swarm_api.spec._sent_files import IGNORED, SentFiles, is_of_git, is_within
from swarm_api.spec.archives import MAX_ARCHIVE_BYTES, MAX_ARCHIVE_ENTRIES, references_to, split
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec
from swarm_api.types_pb2 import ConfigReference, Mount, Remedy

from swarm_manager.core.mounts.container_folders import FolderError
from swarm_manager.core.project_files.deployed import DeployedService, DeployedStack
from swarm_manager.core.project_files.form import Decision, Form
from swarm_manager.core.project_files.inner_volumes import Apart, inner_volumes
from swarm_manager.core.project_files.paths import Deploy, Owner, Place
from swarm_manager.core.project_files.release import Release
from swarm_manager.core.project_files.stored_files import fits, inner_path, is_archive, is_single_file
from swarm_manager.core.state.objects import copy_of

M = TypeVar("M", bound=Message)
_EMPTY_FILE_OF_0_4 = b"\n"


@dataclass(frozen=True, slots=True)
class Specs:
    """The request to deploy, and what has to be stored with it."""

    request: DeployStackRequest
    parts: dict[str, ConfigSpec]  #: of new archives
    records: dict[str, KeptFolder | None]  #: of read-only paths; None ends one
    filled: Mapping[str, list[FolderMount]]  #: the mounts that bring a release, by folder
    apart: Sequence[Apart]  #: the inner volumes that a service does not get
    owned_by_root: Sequence[str]  #: the services whose files stay with root, to whom release 0.2 gave them


@dataclass(frozen=True, slots=True)
class _Change:
    """What a container gets at one place."""

    place: Place
    mount: Mount | None
    files: Sequence[ConfigReference] = ()
    replaced: Sequence[str] = ()  #: the targets of the configs that go


def write_specs(deploy: Deploy, stack: DeployedStack, decisions: Sequence[Decision]) -> Specs:
    """Raises FolderError if a release is too large."""
    return _Writer(deploy, stack, decisions).write()


class _Writer:
    def __init__(self, deploy: Deploy, stack: DeployedStack, decisions: Sequence[Decision]) -> None:
        self._deploy, self._stack, self._decisions = deploy, stack, decisions
        self._parts: dict[str, ConfigSpec] = {}
        self._records: dict[str, KeptFolder | None] = {}
        self._filled: dict[str, list[FolderMount]] = defaultdict(list)

    def write(self) -> Specs:
        deploy, stack = self._deploy, self._stack
        changes: dict[str, list[_Change]] = defaultdict(list)
        for change in (change for decision in self._decisions for change in self._changes(decision)):
            changes[change.place.service].append(change)
        request = copy_of(deploy.request)
        containers = {spec.annotations.name: spec.task.container for spec in request.services}
        for name, container in containers.items():
            _set(container, *_changed(container, changes[name]))
        self._settle_volumes(request)
        self._settle_configs(request)
        inner, apart = inner_volumes(deploy, stack, self._decisions, containers)
        owned_by_root = []
        for name, container in containers.items():
            service = stack.service(name)
            container.mounts.extend(inner[name])
            if service.may_have_run and not (deploy.allows_changes or deploy.is_rollback):
                owned_by_root += [name] if _leave_to_root(service.latest.container, container) else []
            if service.exists and (changes[name] or request.sent_folders or request.folder_mounts):
                _set(container, *_in_deployed_order(container, service))
        return Specs(request, self._parts, self._records, self._filled, apart, owned_by_root)

    # One change for each form

    def _changes(self, decision: Decision) -> Iterator[_Change]:
        if decision.volume is not None:
            yield from self._filled_volume(decision, decision.volume)
        for place, form in decision.forms:
            had = decision.deployed.at(place)
            if form is Form.KEPT_VOLUME:
                yield self._kept_volume(decision, place)
            elif form is Form.KEPT_BIND:
                yield _Change(place, had.mount, replaced=_names(place.copies))
            elif form is Form.KEPT_PLACEHOLDERS:
                yield _Change(place, None, list(map(_by_name, had.placeholders)))
            elif form is Form.COPIES and place.key in decision.copies:
                yield self._copies(decision, place, decision.copies[place.key])
            elif form is Form.COPIES and place.partial_offer is not None and place.mount is None:
                yield _Change(place, None, place.copies, _names(place.copies))
            elif form is Form.EMPTY_VOLUME and (place.offer or place.partial_offer):
                yield _Change(place, _empty_volume(decision, place))

    def _filled_volume(self, decision: Decision, release: Release) -> Iterator[_Change]:
        deployed = decision.deployed
        places = list(decision.in_volume.values())
        if release.is_deployed and deployed.release and deployed.files:
            files, parts = deployed.files, list(deployed.release.parts)
        else:
            files, parts = release.changes.files, self._store(release.changes.files, places[0].target)
        for place in (place for place in places if decision.form(place) is Form.FILLED_VOLUME):
            mount = self._volume(decision, place)
            if files.ignored_databases:
                mount.has_ignored_database = True
            if files.tracked_folders:
                mount.has_tracked_files = True
            references = references_to(parts, place.target)
            self._filled[decision.path.name].append(FolderMount(service=place.service, mount=mount, files=references))
            yield _Change(place, mount, references, _replaced(place))

    def _kept_volume(self, decision: Decision, place: Place) -> _Change:
        """It is the mount that a checkout without the path gets, so that both give the same spec."""
        mount = self._volume(decision, place)
        if place.key in decision.with_files:
            mount.volume_no_copy = place.is_nested
        is_unreadable = place.offer is not None and not decision.has_begun_without_release
        return _Change(place, mount, place.offer.files if place.offer and is_unreadable else (), _replaced(place))

    def _volume(self, decision: Decision, place: Place) -> Mount:
        """Return the offered mount, or else the one that a client with the path's files would have offered."""
        if place.offer is not None and place.key in decision.with_files:
            return copy_of(place.offer.mount)
        had = decision.deployed.at(place).mount
        model = place.nested_offer.mount if place.nested_offer else place.mount or had
        mount = Mount(type=Mount.TYPE_VOLUME, project_folder=decision.path.name, target=place.target)
        mount.read_only = place.key in decision.with_files or (model is not None and model.read_only)
        mount.volume_no_copy = True
        mount.volume_labels[STACK_LABEL] = self._deploy.request.name
        mount.volume_subpath = decision.deployed.subpath(place)
        return mount

    def _copies(self, decision: Decision, place: Place, release: Release) -> _Change:
        old, changes = decision.deployed.at(place).copies, release.changes
        if is_archive(place.copies) or (changes.kept and is_archive(old)) or changes.files.belongs_to_cluster:
            parts = (
                [part.config_name for part in old] if release.is_deployed else self._store(changes.files, place.target)
            )
            files = references_to(parts, place.target)
        else:
            files = [_with_owner(file, changes.files, place.target) for file in place.copies]
            kept = {path for path in changes.kept if not is_within(path, place.inner_keyed)}
            files += (_by_name(file) for file in old if inner_path(file.target.name, place.target) in kept)
        self._record(decision, place, release, files)
        is_same = files == list(place.copies) and place.partial_offer is None
        return _Change(place, None) if is_same else _Change(place, None, files, _names(place.copies))

    def _record(self, decision: Decision, place: Place, release: Release, copies: Sequence[ConfigReference]) -> None:
        """Let the copies that other checkouts may lack outlast a `down` and a renamed service."""
        files = release.changes.files
        name, had_record = decision.path.name, bool(decision.deployed.at(place).recorded_copies)
        ignored = {path for path in files.files if files.entries[path].git == IGNORED and not is_of_git(path)}
        if not (ignored or files.belongs_to_cluster):
            if had_record:
                self._records.setdefault(name, None)
            return
        kept = [file for file in copies if file.archive_part or inner_path(file.target.name, place.target) in ignored]
        self._records[name] = KeptFolder(
            mount=Mount(type=Mount.TYPE_VOLUME, source=name, target=place.target),
            path=decision.path.listed.facts.path,
            copies=kept,
            parts=(file.config_name for file in kept),
            sole_checkout=self._deploy.request.folder if release.is_as_sent or files.facts.is_sole else "",
        )

    def _store(self, files: SentFiles, target: str) -> list[str]:
        """Add the parts of an archive, and return their names."""
        archive = files.archive()
        if not fits(archive):
            raise FolderError(
                f"With the deployed files that this checkout lacks, {target} exceeds {MAX_ARCHIVE_BYTES // 2**20} MiB "
                f"or {MAX_ARCHIVE_ENTRIES:,} files",
                Remedy(
                    action="Send fewer files, or remove deployed ones.",
                    cli="send fewer, or remove deployed ones with --overwrite-files=PATH",
                    rpc="DeployStack",
                    field="overwrite_files",
                ),
            )
        parts = list(split(archive, self._deploy.request.name))
        self._parts.update((part.annotations.name, part) for part in parts)
        return [part.annotations.name for part in parts]

    # What holds for all forms

    def _settle_volumes(self, request: DeployStackRequest) -> None:
        """Point each mount of a folder at the volume that it has, also in a rollback.

        So a folder keeps its volume when it gets its first file, and when it is missing. With backups, it has a volume
        from the start.
        """
        stack = self._stack
        mounts = [(spec, mount) for spec in request.services for mount in spec.task.container.mounts]
        policies = ((spec, backup) for spec in request.services for backup in spec.backups)
        backed_up_at = {(spec.annotations.name, backup.path) for spec, backup in policies if not backup.policy.disabled}
        backed_up = {one.project_folder for spec, one in mounts if (spec.annotations.name, one.target) in backed_up_at}
        described = {decision.path.name: decision.path for decision in self._decisions if decision.path.is_described}
        for spec, mount in mounts:
            name, service = stack.folder_of(mount), stack.service(spec.annotations.name)
            if not name:
                continue
            is_filled, is_plain = stack.volumes(name)
            if is_filled:
                mount.source, mount.project_folder, mount.volume_no_copy = "", name, True
                mount.ClearField("volume_owner")
            elif is_plain or name in backed_up:
                mount.source, mount.project_folder = name, ""
            if mount.source in service.owners and not mount.HasField("volume_owner"):  # the folder is missing here
                mount.volume_owner.CopyFrom(service.owners[mount.source])
            if name in described and described[name].owner is Owner.CLUSTER:  # its replicas begin on one copy
                mount.is_shared = True
            if mount.source in described and self._deploy.is_finalized and not mount.volume_no_copy:
                mount.volume_no_copy = stack.hides_image_files(service, mount)

    def _settle_configs(self, request: DeployStackRequest) -> None:
        """Drop the single files that volumes have replaced, and add the placeholders that stay."""
        view, sent = self._stack.view, self._deploy.configs
        used = {file.config_name for spec in request.services for file in spec.task.container.configs}
        has_volumes = any(one.volume or one.with_files or one.earlier_forms for one in self._decisions)
        for index in reversed(range(len(request.configs))):
            config = request.configs[index]
            name = config.annotations.name
            if has_volumes and name not in used and is_single_file(name):
                del request.configs[index]
            elif not (config.data or self._deploy.allows_changes) and is_single_file(name):
                known = view.named(CONFIG, name)
                config.data = _EMPTY_FILE_OF_0_4 if known and known.spec.data == _EMPTY_FILE_OF_0_4 else b""
        forms = ((decision, *found) for decision in self._decisions for found in decision.forms)
        kept = (decision.deployed.at(place) for decision, place, form in forms if form is Form.KEPT_PLACEHOLDERS)
        for name in dict.fromkeys(file.config_name for had in kept for file in had.placeholders):
            if name not in sent and (known := view.named(CONFIG, name)) is not None:
                request.configs.append(known.spec)


def _empty_volume(decision: Decision, place: Place) -> Mount | None:
    """Return the mount with the folder's owner, unless another checkout has made it, or release 0.4 without one."""
    deployed, had = decision.deployed, decision.deployed.at(place)
    is_made = had.mount is not None and had.mount.source == decision.path.name
    if place.offer is None or (is_made and not deployed.is_sole_checkout) or decision.keeps_default_owner:
        return place.mount
    return place.offer.mount


def _changed(container: ContainerSpec, changes: Sequence[_Change]) -> tuple[list[Mount], list[ConfigReference]]:
    """Return the container's mounts and configs after these changes."""
    new = {change.place.target: change.mount for change in changes}
    staying = [new.pop(mount.target, mount) for mount in container.mounts]
    mounts = list(filter(None, [*staying, *new.values()]))
    replaced = {name for change in changes for name in change.replaced}
    covered = {name for change in changes if change.mount for name in change.replaced}
    # A single file that has a mount of its own may also be among the copies of the folder around it.
    copies_first = sorted(changes, key=lambda change: change.mount is not None)
    added = (file for one in copies_first for file in one.files if one.mount or file.target.name not in covered)
    files = [file for file in container.configs if file.target.name not in replaced]
    present = set(map(_key, files))
    return mounts, files + list({_key(file): file for file in added if _key(file) not in present}.values())


def _in_deployed_order(container: ContainerSpec, service: DeployedService) -> tuple[list[Mount], list[ConfigReference]]:
    """Another order of the same mounts and files would restart the service."""
    old = service.latest.container
    return _sorted_as(old.mounts, container.mounts, lambda mount: mount.target), _sorted_as(
        old.configs, container.configs, _key
    )


def _sorted_as(old: Iterable[M], new: Sequence[M], key: Callable[[M], Hashable]) -> list[M]:
    order = {key(item): index for index, item in enumerate(old)}
    return sorted(new, key=lambda item: order[key(item)]) if order.keys() == set(map(key, new)) else list(new)


def _set(container: ContainerSpec, mounts: Iterable[Mount], configs: Iterable[ConfigReference]) -> None:
    new = ContainerSpec(mounts=mounts, configs=configs)
    if (new.mounts, new.configs) != (container.mounts, container.configs):
        del container.mounts[:], container.configs[:]
        container.MergeFrom(new)


def _leave_to_root(old: ContainerSpec, new: ContainerSpec) -> bool:
    """Leave root the sent files whose owner may read and run no more than others. Say whether there are any."""
    had, is_kept = {(file.config_name, file.target.name): file.target for file in old.configs}, False
    for file in new.configs:
        before, mode = had.get((file.config_name, file.target.name)), file.target.mode
        if before is None or before == file.target or not is_single_file(file.config_name):
            continue
        if (before.uid, before.gid, before.mode) == ("0", "0", mode) and mode & 0o555 in (0o444, 0o555):
            file.target.CopyFrom(before)
            is_kept = True
    return is_kept


def _with_owner(file: ConfigReference, release: SentFiles, target: str) -> ConfigReference:
    owned = copy_of(file)
    if entry := release.entries.get(inner_path(file.target.name, target)):
        owned.target.uid, owned.target.gid = str(entry.uid), str(entry.gid)
    return owned


def _by_name(file: ConfigReference) -> ConfigReference:
    """Return a deployed reference as a request has it, without the id."""
    return ConfigReference(config_name=file.config_name, target=file.target)


def _replaced(place: Place) -> Sequence[str]:
    return place.offer.replaced if place.offer else _names(place.copies)


def _names(files: Iterable[ConfigReference]) -> list[str]:
    return [file.target.name for file in files]


def _key(file: ConfigReference) -> tuple[str, int]:
    return file.target.name, file.archive_part
