"""The user's compose file, and the commands that change its services."""

from dataclasses import dataclass, replace

from swarm_api.control_pb2 import (
    ChangeServicesRequest,
    DeployStackRequest,
    RemoveStackRequest,
    RollbackStackRequest,
)
from swarm_api.naming import STACK_LABEL
from swarm_api.specs_pb2 import ServiceSpec
from swarm_manager.errors import ManagerError, RefusedError

from tests.data_safety.host import IMAGE_WITH_VOLUME
from tests.data_safety.manager import Manager
from tests.data_safety.oracle import require
from tests.data_safety.world import World
from tests.scenarios.script import apply_options

STACK = "s"
MAX_REPLICAS = 4  # more than there are machines
VOLUMES = {
    "a": "a",
    "b": "b",
    "per-slot": "c{{.Task.Slot}}",
    "per-name": "{{.Service.Name}}-d",
    "image": "",
    "none": "",
}


@dataclass(frozen=True)
class Entry:
    """A service in the file."""

    role: str
    volume: str = "none"
    replicas: str = "1"  # or "global"
    option: str = "order=stop-first"  # as in a scenario
    image: int = 1
    names: int = 0

    @property
    def key(self) -> str:
        return f"{self.role}{self.names % 3 or ''}"

    @property
    def count(self) -> int:
        """How many replicas it has. With separate copies of one name, each needs a machine of its own."""
        most = MAX_REPLICAS - 1 if self.volume in ("a", "b", "per-name") else MAX_REPLICAS
        return min(int(self.replicas), most)

    def spec(self) -> ServiceSpec:
        spec = ServiceSpec()
        spec.annotations.name = f"{STACK}_{self.key}"
        spec.task.container.labels["role"] = self.role
        image = IMAGE_WITH_VOLUME if self.volume == "image" else "app:"
        apply_options(spec, dict([("image", f"{image}{self.image}"), self.option.split("=")]))
        if self.replicas == "global":
            getattr(spec, "global").SetInParent()
        else:
            spec.replicated.replicas = self.count
        if source := VOLUMES[self.volume]:
            apply_options(spec, {"volume": source})
            spec.task.container.mounts[0].volume_labels[STACK_LABEL] = STACK
            spec.task.container.mounts[0].per_replica = True  # the oracle takes each replica for a database
        return spec

    def volumes(self) -> set[str]:
        source = VOLUMES[self.volume].replace("{{.Service.Name}}", f"{STACK}_{self.key}")
        return {source.replace("{{.Task.Slot}}", str(slot)) for slot in range(MAX_REPLICAS + 1) if source}


File = dict[str, Entry]  # by role


class Project:
    def __init__(self, world: World, manager: Manager) -> None:
        self._world, self._manager, self._oracle = world, manager, world.oracle
        self.file: File = {}
        self._revisions: list[File] = []

    def deploy(self, role: str, volume: str, replicas: str, option: str = Entry.option) -> None:
        if role not in self.file:
            self._up(Entry(role, volume, replicas, option))
        else:
            self._up(replace(self.file[role], volume=volume, option=option))

    def update(self, role: str) -> None:
        if entry := self.file.get(role):
            self._up(replace(entry, image=entry.image + 1))

    def rename(self, role: str) -> None:
        if entry := self.file.get(role):
            self._up(replace(entry, names=entry.names + 1))

    def swap_volumes(self) -> None:
        entries = list(self.file.values())
        if len(entries) == 2:
            self._up(*(replace(entry, volume=other.volume) for entry, other in (entries, entries[::-1])))

    def scale(self, role: str, replicas: str) -> None:
        if (entry := self.file.get(role)) and entry.replicas != "global":
            self._up(replace(entry, replicas=replicas))

    def rollback(self) -> None:
        if len(self._revisions) > 1:
            (stack,) = self._world.snapshot.stacks.values()
            request = RollbackStackRequest(id=STACK, revision=stack.history[1].number, allow_mount_changes=False)
            self._send(request, self._revisions[-2])

    def stop(self) -> None:
        self._change(ChangeServicesRequest.ACTION_STOP)

    def start(self) -> None:
        self._change(ChangeServicesRequest.ACTION_START)

    def down(self) -> None:
        if self._revisions:
            self._manager.request(RemoveStackRequest(id=STACK))
            self._revisions = []

    def up(self) -> None:
        if self.file:
            self._up()

    def volumes_of(self, role: str) -> set[str]:
        return self.file[role].volumes() if role in self.file else set()

    def shared_volumes(self) -> set[str]:
        volumes = [entry.volumes() for entry in self.file.values()]
        return set.intersection(*volumes) if len(volumes) > 1 else set()

    def _change(self, action: "ChangeServicesRequest.Action.ValueType") -> None:
        if self._revisions:
            self._manager.request(ChangeServicesRequest(stack=STACK, action=action))

    def _up(self, *changed: Entry) -> None:
        file = self.file | {entry.role: entry for entry in changed}
        specs = [entry.spec() for entry in file.values()]
        self._send(DeployStackRequest(name=STACK, services=specs, prune=True, allow_mount_changes=False), file)

    def _send(self, request: DeployStackRequest | RollbackStackRequest, file: File) -> None:
        try:
            self._manager.request(request)
        except RefusedError as refusal:
            if "--allow-mount-changes" not in str(refusal) or "rename one service at a time" in str(refusal):
                raise
            request.allow_mount_changes = True
            try:
                self._manager.request(request)
            except ManagerError as error:
                require(False, "way out", f"--allow-mount-changes does not help: {error}")
        else:
            self._check_nothing_is_hidden(file)
        if file not in self._revisions[-1:]:
            self._revisions.append(file)
        self.file = file
        self._oracle.shared |= self.shared_volumes()
        for entry in file.values():
            for volume in entry.volumes() if entry.replicas != "global" else ():
                most = self._oracle.most_replicas
                most[entry.role, volume] = max(most[entry.role, volume], int(entry.replicas))

    def _check_nothing_is_hidden(self, file: File) -> None:
        for role in sorted(self.file.keys() & file.keys()):
            filled = {writer.volume for writer in self._oracle.latest if writer.role == role}
            had = filled & self.file[role].volumes()
            goes_back = any(
                volume in host.disk for volume in file[role].volumes() for host in self._world.hosts.values()
            )
            goes_back |= bool(filled & file[role].volumes())  # if those have vanished, its tasks wait
            is_same = self.file[role].volumes() == file[role].volumes()
            is_renamed = self.file[role].key != file[role].key
            require(
                is_same or (is_renamed and goes_back) or not had,
                "never empty",
                f"{role} loses sight of {sorted(had)} without consent",
            )
