"""The container in which a node loads a dump: its service's next task, without network and ports."""

import posixpath
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import SERVICE, name_of
from swarm_api.node_backups_pb2 import TaskCommand
from swarm_api.node_claims import machine_hostname
from swarm_api.node_restores_pb2 import DumpLoader
from swarm_api.objects_pb2 import Node, Service, Task, Volume
from swarm_api.spec._mount_kinds import MountKind, of_kind
from swarm_api.spec._server_dumps import FOREIGN_DUMP
from swarm_api.spec.host_paths import data_folder
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import shared_service
from swarm_api.spec.templates import TemplateError, expand_container
from swarm_api.spec.written_data import written_data
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, BackupPolicy, ContainerSpec, TaskSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import NODE_STATE_READY, Mount

from swarm_manager.core.backups.databases import recipe_env
from swarm_manager.core.backups.inner_volumes import is_in_dump
from swarm_manager.core.backups.policies import (
    Covered,
    copy_of_series,
    is_restoring,
    mounts_of,
    series_named,
    with_defaults,
)
from swarm_manager.core.data.claims import slots_of
from swarm_manager.core.data.copies import BLOCKED, Copy, copy_on
from swarm_manager.core.data.inherited_mounts import inherit, kept_for
from swarm_manager.core.data.project_folders import inherit_folders
from swarm_manager.core.data.template_values import values_on
from swarm_manager.core.dispatch.network_part import aliases_of
from swarm_manager.core.dispatch.task_part import needs_of
from swarm_manager.core.orchestrate.slot_data.hostnames import next_hostname
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View

_HOST = re.compile(r"""(?:\s-h\s*|host[= ]|@|://)["']?([\w.-]++)(?![^\s/]*@)""", re.IGNORECASE)
_VARIABLE = re.compile(r"\$\{?(\w+)\}?")
_PROGRAM = re.compile(r"(?:^|[;&|(\n]|sh\s+(?:-\w+\s+)*|(?:source|exec|\s\.)\s)\s*(?=([\w./-]+))")
_COMMENT = re.compile(r"(?<!\S)#.*")
_HOST_VARIABLES = ("PGHOST", "MYSQL_HOST")


@dataclass(frozen=True)
class Loader:
    """What loads the dump of one copy on a node."""

    task: Task  # without an id
    policy: BackupPolicy
    written: frozenset[str]  # the volumes and folders that it may write
    foreign_path: str = ""  # where it has the volume that gets the dump of another service
    new_volume_path: str = ""  # where it has a new volume in place of the dumped data; it then keeps nothing else

    def command(self, task_id: str) -> TaskCommand:
        """Return the load."""
        timeout_s = min(self.policy.timeout.seconds, 2**31)
        env = recipe_env(self.policy, self.task.spec.container)
        if self.policy.database and self.foreign_path:
            env += [FOREIGN_DUMP, f"SWARM_NAMED_VOLUME={self.foreign_path}"]
        if self.policy.database and self.new_volume_path:
            env.append(f"SWARM_NEW_VOLUME={self.new_volume_path}")
        return TaskCommand(task_id=task_id, command=self.policy.load.command, env=env, timeout_seconds=timeout_s)

    def as_sent(self, view: View, task_id: str) -> DumpLoader:
        """Return it with all that its node needs."""
        task = copy_of(self.task)
        task.id = task_id
        keeps_new_volumes = _keeps_new_volumes(view.services[task.service_id]) and not self.new_volume_path
        return DumpLoader(task=task, needs=needs_of(view, task), keeps_new_volumes=keeps_new_volumes)


def loads_live(restore: BackupRestore) -> bool:
    """Say whether a dump goes into the running task."""
    return restore.loads and not restore.is_isolated


def restored_hostnames(series: BackupSeries) -> dict[str, str]:
    """Return the host names under which the files of the series' restore were written."""
    records = (record for record in series.records if record.snapshot_id == series.restore.snapshot_id)
    return next((dict(record.hostnames) for record in records), {})


def is_made_by_load(view: View, volume: Volume, node_id: str) -> bool:
    """Say whether a load makes a new volume in place of this anonymous one, whose copy on that node is lost."""
    service, copy = view.named(SERVICE, volume.anonymous.service), copy_on(volume, node_id)
    if service is None or copy is None or not (_keeps_new_volumes(service) and is_in_dump(view, volume)):
        return False
    is_up = node_id in view.nodes and view.nodes[node_id].status.state == NODE_STATE_READY
    is_lost = not is_up or copy.state in BLOCKED
    return is_lost and not any(map(is_restoring, series_named(view, name_of(volume))))


def _keeps_new_volumes(service: Service) -> bool:
    """Say whether the next task gets what a node makes for a load."""
    return not is_job(service.spec) and not is_standalone(service)


def loader_of(view: View, series: BackupSeries, node_id: str) -> Loader | None:
    """Return the loader of the series' dumps; None if no service has a `load` that works without network."""
    covered = copy_of_series(view, series)
    return loader_for(view, covered, node_id) if covered else None


def restore_loader(view: View, series: BackupSeries) -> Loader | None:
    """Return the loader of the series' restore, which may be of another series' dump, or into a new volume."""
    restore, covered = series.restore, copy_of_series(view, series)
    if covered is None:
        return None
    loader = loader_for(view, with_database(view, covered, restore.database), restore.node_id)
    if loader is None:
        return None
    if restore.volume != name_of(series):
        return _with_new_volume(view, loader, name_of(series), restore.volume)
    if not restore.from_series_id:
        return loader
    mount = next(iter(mounts_of(covered.service, loader.task.spec, covered.volume)), None)
    return replace(loader, foreign_path=mount.target) if mount else None


def with_database(view: View, covered: Covered, database: "BackupPolicy.Database.ValueType") -> Covered:
    """Return the copy with the built-in loader of this database, if one is named. Its service need have no backups."""
    if not database or (covered.policy and covered.policy.database == database):
        return covered
    return replace(covered, policy=with_defaults(view, BackupPolicy(database=database)))


def _with_new_volume(view: View, loader: Loader, old_name: str, new_name: str) -> Loader | None:
    task, path = copy_of(loader.task), ""
    for mount in task.spec.container.mounts:
        expanded = ContainerSpec(mounts=[mount])
        with suppress(TemplateError):
            expanded = expand_container(expanded, values_on(task, view.nodes[task.node_id]))
        if old_name in (expanded.mounts[0].source, data_folder(expanded.mounts[0])):
            mount.CopyFrom(_volume_mount(mount, new_name))
            path = path or mount.target
    written = loader.written - {old_name} | {new_name}
    return replace(loader, task=task, written=written, new_volume_path=path) if path else None


def _volume_mount(old: Mount, name: str) -> Mount:
    if old.type != Mount.TYPE_VOLUME:
        return Mount(type=Mount.TYPE_VOLUME, source=name, target=old.target, read_only=old.read_only)
    mount = copy_of(old)
    mount.source = name
    return mount


def loader_for(view: View, covered: Covered, node_id: str) -> Loader | None:
    """As `loader_of`, for a copy."""
    service, policy, node = view.named(SERVICE, covered.service), covered.policy, view.nodes.get(node_id)
    if not (service and node and policy and policy.load.command):
        return None
    task = _task(view, service, covered, node)
    spec = copy_of(task.spec)
    for mount in of_kind(task.spec.container.mounts, MountKind.OF_ONE_TASK):
        spec.container.mounts.remove(mount)
    with suppress(TemplateError):  # the node says what is wrong
        spec.container.CopyFrom(expand_container(spec.container, values_on(task, node)))
    written = written_data(spec)
    if name_of(covered.volume) not in written or _calls_other_service(view, service, policy):
        return None
    return Loader(task, policy, written)


def loading_specs(view: View, node_id: str) -> Iterator[TaskSpec]:
    """Yield the specs with which the node may be loading dumps."""
    for series in view.backup_series.values():
        is_restored = is_restoring(series) and series.restore.is_isolated and series.restore.node_id == node_id
        is_tested = series.test.id and series.spec.node_id == node_id
        if is_restored and (loader := restore_loader(view, series)):
            yield loader.task.spec
        if is_tested and (loader := loader_of(view, series, node_id)):
            yield loader.task.spec


def _task(view: View, service: Service, covered: Covered, node: Node) -> Task:
    task = Task(service_id=service.id, service_annotations=service.spec.annotations, node_id=node.id)
    task.spec.CopyFrom(admitted_spec(service).task)
    task.slot = _slot(service, covered)
    task.node_hostname = machine_hostname(node)
    policy, bind_roots = policy_of(view.cluster, name_of(service))
    if policy == PRIVILEGE_POLICY_RESTRICTED:
        task.restricted = True
        task.bind_roots.extend(bind_roots)
    of_slot = (volume for volume in kept_for(view, service) if volume.anonymous.slot == task.slot)
    source_id = covered.copy.node_id
    near = (volume for volume in of_slot if copy_on(volume, source_id) or copy_on(volume, node.id))
    inherit(
        task, (volume for volume in near if volume == covered.volume or not is_made_by_load(view, volume, source_id))
    )
    inherit_folders(view, task)
    if hostname := next_hostname(view, task, source_id, list(_restored_with(view, covered))):
        task.spec.container.hostname = hostname
    del task.spec.networks[:]
    del task.spec.container.devices[:]  # a disk among them would be live data
    task.spec.container.hosts.extend(f"{name}:127.0.0.1" for name in sorted(_names(service)))
    return task


def _restored_with(view: View, covered: Covered) -> Iterator[Copy]:
    """Yield the host names that the files bring which are restored together with the dump."""
    if covered.series is None or not is_restoring(covered.series):
        return
    for series in view.backup_series.values():
        if series.restore.id == covered.series.restore.id:
            yield Copy(hostnames=restored_hostnames(series), has_restored_hostnames=True)


def _slot(service: Service, covered: Covered) -> int:
    first_slot = 1 if service.spec.HasField("replicated") else 0
    return min(slots_of(covered.copy, name_of(service)), default=first_slot)


def _names(service: Service) -> set[str]:
    networks = ["", *(attachment.target for attachment in service.spec.task.networks)]
    return {name_of(service), *(alias for network in networks for alias in aliases_of(service, network))}


def _calls_other_service(view: View, service: Service, policy: BackupPolicy) -> bool:
    """Say whether the load is seen to be the client of another service, as `psql -h db` is in a helper of `db`."""
    spec = admitted_spec(service).task
    if policy.database:
        return False
    if shared_service(spec):
        return True
    env = {name: value for name, _, value in (entry.partition("=") for entry in spec.container.env)}
    command = " ".join(policy.load.command)
    text = _VARIABLE.sub(lambda found: env.get(found[1], ""), "\n".join([command, *_scripts(view, spec, command)]))
    hosts = {*_HOST.findall(text), *(env.get(name) for name in _HOST_VARIABLES)} - _names(service)
    neighbours = {other for attachment in spec.networks for other in view.services_in_network(attachment.target)}
    return any(hosts & _names(view.services[other]) for other in neighbours)


def _scripts(view: View, spec: TaskSpec, command: str) -> Iterator[str]:
    """Yield the mounted files that the command runs, without comments. One that it only reads may name any host."""
    programs = set(map(posixpath.basename, _PROGRAM.findall(command)))
    for file in spec.container.configs:
        config = view.configs.get(file.config_id)
        if config and posixpath.basename(file.target.name) in programs:
            yield _COMMENT.sub("", config.spec.data.decode(errors="replace"))
