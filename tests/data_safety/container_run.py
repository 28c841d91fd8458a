"""Containers of Docker's API that bind folders, as docker and compose make them.

The user believes in one machine. So every container that starts must see all that was ever written below its path.
The exception is a folder that begins elsewhere because the node of its parent is drained, if a warning says so.
"""

import asyncio
import re
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count
from posixpath import normpath

from swarm_api.control_pb2 import CreateServiceRequest
from swarm_api.kinds import SERVICE
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.spec.host_paths import is_below, with_parents
from swarm_api.spec.templates import expand_container, values_of
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.standalone_pb2 import (
    CreateContainerRequest,
    RemoveContainerRequest,
    SetContainerRunRequest,
    UpdateContainerRequest,
)
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, FoundData, RestartPolicy
from swarm_manager.core.state.objects import copy_of, is_assigned
from swarm_manager.errors import RefusedError
from swarm_worker.core import effects, events

from tests.data_safety.host import Files, Host, Process
from tests.data_safety.oracle import require
from tests.data_safety.run import Run
from tests.data_safety.world import World

FIRST_EPISODE = "compose-up db {path}"
EPISODES = (
    "compose-up db {path}",
    "compose-up {role} {path}",
    "recreate db",
    "recreate {role}",
    "compose-down db; compose-up db {path}",
    "compose-down db; compose-up renamed {path}",
    "run-rm {path}",
    "service-create {path}",
    "docker-restart {role}",
    "leftover {host} {path}",
    "drain {host}; activate {host}",
    "cut {host}; recreate db; heal {host}",
    "cut {host}; run-rm {path}; heal {host}",
    "reboot {host}",
    "restart-daemon {host}",
    "node-rm {host}; join {host}",
    "failover {count}",
    "sleep",
)
OF_EACH_MACHINE = ("/etc/localtime", "/var/run/docker.sock", "/proc", "/usr/bin/docker")
WORDS = {"path": ("/app/data", "/app/data", "/app/data/", "/app", "/app/data/base", "/other")}


class FolderHost(Host):
    """Its disk has folders by their paths, and its engine starts a container more than once."""

    def make(self, path: str) -> Files:
        for folder in with_parents(normpath(path)):
            self.disk.setdefault(folder, Files())
        return self.disk[normpath(path)]

    def rows_below(self, path: str) -> set[str]:
        return {row for name, files in self.disk.items() if is_below(name, path) for row in files.rows}

    def identify(self, name: str, prefix: str = "") -> FoundData:
        found = super().identify(name, prefix)
        found.is_empty &= not any(other.startswith(f"{name}/") for other in self.disk)
        return found

    def write(self, process: Process, row: str) -> list[str]:
        """Put a row into each writable folder of the container, as its node notices. Return their paths."""
        writable = (mount for mount in process.task.spec.container.mounts if not mount.read_only)
        mounts = [mount for mount in writable if mount.source not in OF_EACH_MACHINE]
        for mount in mounts:
            self.make(mount.source).rows.add(row)
        if not is_standalone(process.task):
            targets = frozenset(mount.target for mount in mounts)
            process.container = replace(process.container, written_binds=targets)
            self._answers.append(events.VolumesWritten(process.task.id, (), targets))
        return [mount.source for mount in mounts]

    def _exit(self, process: Process) -> None:
        self.on_exit(self, process)
        super()._exit(process)

    def _answer(self, call: effects.Effect) -> events.Event:
        match call:
            case effects.Reconfigure(task, container_id):
                return events.StepDone(task.id, events.Step.RECONFIGURE, self.processes[container_id].container)
        return super()._answer(call)

    def _take_over(self, task: Task) -> events.Container | None:
        expanded = copy_of(task)
        values = values_of(task, task.node_id, NodeDescription())
        expanded.spec.container.CopyFrom(expand_container(task.spec.container, values))
        return super()._take_over(expanded)

    def _create(self, task: Task) -> events.Container:
        task = copy_of(task)
        container = task.spec.container
        container.CopyFrom(expand_container(container, values_of(task, task.node_id, NodeDescription())))
        for mount in container.mounts:
            mount.source = normpath(mount.source)
            self.make(mount.source)
        process = self.processes[super()._create(task).id]
        process.container = replace(process.container, image_id="app")
        return process.container


class FolderWorld(World):
    def __init__(self) -> None:
        self.written: dict[str, set[str]] = defaultdict(set)
        self.told_apart: dict[str, set[str]] = defaultdict(set)  # by host: folders that its own do not contain
        self.writes_at = "start"  # or `exit`, or `never`
        self._rows = count()
        super().__init__()

    def new_host(self, name: str) -> Host:
        host = FolderHost(name, self._check_start)
        host.on_exit = partial(self._write, "exit")
        host.make("/")
        return host

    def _check_start(self, host: FolderHost, process: Process) -> None:
        process.container = replace(process.container, started_at=f"start {next(self._rows)}")
        process.is_stopping = False
        for mount in process.task.spec.container.mounts:
            path, name = mount.source, process.task.service_annotations.name
            apart = [inner for inner in self.told_apart[host.name] if not is_below(path, inner)]
            folders = (folder for folder in self.written if not any(is_below(folder, inner) for inner in apart))
            wanted = {row for folder in folders if is_below(folder, path) for row in self.written[folder]}
            lacks = f"{name} starts on {host.name} without the files of {path}"
            require(wanted <= host.rows_below(path), "never empty in silence", lacks)
        self._write("start", host, process)

    def _write(self, moment: str, host: FolderHost, process: Process) -> None:
        if moment == self.writes_at:
            row = f"row {next(self._rows)}"
            for path in host.write(process, row):
                self.written[path].add(row)


def binding(name: str, *binds: str, constraint: str = "") -> ServiceSpec:
    """Return the spec of `docker run --restart always -v PATH[:ro]`."""
    spec = ServiceSpec(annotations={"name": name}, task={"container": {"image": "app", "labels": {"role": name}}})
    spec.task.restart.condition = RestartPolicy.CONDITION_ANY
    spec.task.placement.constraints.extend(filter(None, [constraint]))
    for number, bind in enumerate(binds):
        path, _, mode = bind.partition(":")
        spec.task.container.mounts.add(source=path, target=f"/{number}", read_only=bool(mode), bind_create_source=True)
    return spec


class ContainerRun(Run):
    world_type = FolderWorld

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(loop)
        self.request = self._manager.request
        self._paths: dict[str, str] = {}
        self._numbers = count()

    def compose_up(self, name: str, path: str) -> bool:
        """Create a container, or replace it as compose does. Return whether that worked."""
        exists = name in self._paths
        created = f"{next(self._numbers):012x}_{name}" if exists else name
        if not self._create(binding(created, path)):
            return False
        if exists:
            self.compose_down(name)
            self.request(UpdateContainerRequest(container=created, name=name))
        self._paths[name] = path
        self.request(SetContainerRunRequest(container=name))
        return True

    def recreate(self, name: str) -> None:
        if name in self._paths:
            self.compose_up(name, self._paths[name])

    def compose_down(self, name: str) -> None:
        if self._paths.pop(name, None):
            self.request(RemoveContainerRequest(container=name, force=True))

    def run_rm(self, path: str) -> None:
        spec = binding(name := f"once{next(self._numbers)}", path)
        spec.task.ClearField("restart")
        spec.task.standalone.auto_remove = True
        if self._create(spec):
            self.request(SetContainerRunRequest(container=name))
            self.world.settle()
            self.request(SetContainerRunRequest(container=name, action=SetContainerRunRequest.ACTION_STOP))

    def docker_restart(self, name: str) -> None:
        if name in self._paths:
            with suppress(RefusedError):
                self.request(SetContainerRunRequest(container=name, action=SetContainerRunRequest.ACTION_RESTART))

    def service_create(self, path: str) -> None:
        """After the removal of a node, a new service only gets a warning, and may start empty."""
        self._settle()
        if all(host.node_id in self.world.snapshot.nodes for host in self.world.hosts.values()):
            spec = binding(f"service{next(self._numbers)}", path)
            spec.replicated.replicas = 1
            self.request(CreateServiceRequest(spec=spec))

    def leftover(self, host: FolderHost, path: str) -> None:
        host.make(path)

    def _create(self, spec: ServiceSpec) -> bool:
        """Docker's API waits for the node, and removes a container that finds none."""
        name = spec.annotations.name
        try:
            created = self.request(CreateContainerRequest(spec=spec))
        except RefusedError:
            return False
        self._note_parting(normpath(spec.task.container.mounts[0].source), " ".join(created.warnings))
        self.world.settle()
        view = self.world.snapshot
        has_node = all(map(is_assigned, view.tasks_of_service(view.named(SERVICE, name).id).values()))
        if not has_node:
            self.request(RemoveContainerRequest(container=name))
        return has_node

    def _note_parting(self, path: str, warnings: str) -> None:
        """Accept that a host will lack the path, if it is drained or lacks a part already, and a warning names it."""
        for host in self.world.hosts.values():
            node, apart = self.world.snapshot.nodes.get(host.node_id), self.world.told_apart[host.name]
            is_drained = node is not None and node.spec.availability == NODE_AVAILABILITY_DRAIN
            has_reason = is_drained or any(is_below(inner, path) for inner in apart)
            is_warned = re.search(rf"gets {path} of \w+, not that of [^;]*{host.name}", warnings)
            if has_reason and is_warned and not host.rows_below(path):
                apart.add(path)

    def _check_warning(self, *_: object) -> None:
        """It is about the volumes of a stack."""

    def _settle(self) -> None:
        self.world.settle()

    def recover(self) -> None:
        """All machines return, and `up` must then work without any help."""
        for host in self.world.hosts.values():
            self.heal(host)
            self.join(host)
            self.activate(host)
        self._manager.look_again()
        self._settle()
        for name, path in list(self._paths.items()):
            require(self.compose_up(name, path), "convergence", f"{name} cannot be created again")
            self._settle()
            running = {process.task.service_id for host in self.world.hosts.values() for process in host.running()}
            require(self.world.snapshot.named(SERVICE, name).id in running, "convergence", f"{name} does not run")
