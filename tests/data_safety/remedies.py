"""A user who does what messages say: takes the commands out of their text, and carries them out."""

import re

from swarm_api.control_pb2 import DeleteVolumesRequest, MoveVolumesRequest, UpdateNodeRequest
from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Node, Task
from swarm_api.states import is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE, TASK_STATE_RUNNING, NodeAvailability
from swarm_api.volumes_pb2 import RestoreVolumeRequest
from swarm_manager.errors import ManagerError, RefusedError

from tests.data_safety.host import Host
from tests.data_safety.manager import Manager
from tests.data_safety.oracle import Violation, require
from tests.data_safety.project import Project
from tests.data_safety.world import World

_COMMAND = re.compile(r"'((?:swarm-cli|docker) [^']+)'")
_HOST = re.compile(r"n\d")  # in a node's id, and in each of its names


def with_availability(node: Node, availability: NodeAvailability.ValueType) -> UpdateNodeRequest:
    request = UpdateNodeRequest(id=node.id, spec=node.spec)
    request.spec.availability = availability
    return request


class Remedies:
    def __init__(self, world: World, manager: Manager, project: Project) -> None:
        self._world, self._manager, self._project, self._oracle = world, manager, project, world.oracle
        self.done: list[str] = []

    def waiting(self) -> list[Task]:
        tasks = sorted(self._world.snapshot.tasks.values(), key=lambda task: task.id)
        return [task for task in tasks if is_wanted(task) and task.status.state < TASK_STATE_RUNNING]

    def follow(self) -> bool:
        """Carry out one of the commands that a waiting task names. Return whether there was any."""
        offers = [(task, command) for task in self.waiting() for command in _COMMAND.findall(task.status.err)]
        self._world.random.shuffle(offers)
        for task, command in offers:
            reason = task.status.err
            about = self._host_in(reason)
            if (filled := self._fill_in(command)) is None:
                continue
            self.insist(filled, about)
            still = [
                other for other in self.waiting() if (other.service_id, other.slot) == (task.service_id, task.slot)
            ]
            is_stuck = any((other.node_id, other.status.err) == (task.node_id, reason) for other in still)
            require(not is_stuck, "way out", f"'{filled}' changes nothing about: {reason}")
            return True
        return False

    def rescue(self, host: Host) -> None:
        """Restore elsewhere what a dead machine had."""
        for volume in sorted({writer.volume for writer, row in self._oracle.latest.items() if row.host == host.name}):
            if self._world.snapshot.named(VOLUME, volume) is None:
                continue  # an anonymous one that no user has seen
            has_one_place = not any(volume in other.disk for other in self._world.hosts.values() if other is not host)
            is_only = has_one_place and {row.host for row in self._oracle.rows_of(volume).values()} == {host.name}
            if is_only and (command := self._fill_in(f"swarm-cli volume restore --force --node NODE {volume} FILE")):
                self.insist(command, host)

    def insist(self, command: str, about: Host | None = None) -> None:
        """Carry out a command. If it is refused, do what the refusal says, which must lead somewhere."""
        refusals: list[str] = []
        while True:
            try:
                self._carry_out(command, about)
            except ManagerError as error:
                named = _COMMAND.findall(str(error))
                if about and "with --from" in str(error) and "--from" not in command:
                    named = [f"{command} --from {name}" for name in re.findall(rf"{about.name}[-\w]*", str(error))]
                if not named or str(error) in refusals:
                    raise Violation("way out", f"'{command}' is refused: {error}") from None
                refusals.append(str(error))
                if named[0].split()[:3] == command.split()[:3]:
                    command = named[0]
                else:
                    self.insist(named[0], about)
            else:
                self._world.settle()
                return

    def _fill_in(self, command: str) -> str | None:
        """Choose a NODE that works and has no other copy; None if there is none."""
        if "NODE" not in command:
            return command
        world, volume = self._world, command.removesuffix(" FILE").removesuffix(" NODE").split()[-1]
        taken = {row.host for row in self._oracle.rows_of(volume).values()}
        taken |= {self._host_in(copy.node_id).name for copy in world.snapshot.named(VOLUME, volume).data}
        for host in filter(world.is_connected, world.hosts.values()):
            if not world.snapshot.facts[host.node_id].refusal and volume not in host.disk and host.name not in taken:
                return command.replace("NODE", host.node_id)
        return None

    def _host_in(self, text: str) -> Host | None:
        found = _HOST.search(text)
        return self._world.hosts[found[0]] if found else None

    def _carry_out(self, command: str, about: Host | None) -> None:
        self.done.append(command)
        options = dict(re.findall(r"--(node|from) (\S+)", command))
        node, source, force = options.get("node", ""), options.get("from", ""), "--force" in command
        match re.sub(r"--(node|from) \S+|--force", "", command).split():
            case ["swarm-cli", "service", "stop", *_]:
                self._project.stop()
            case ["swarm-cli", "node", "activate", name]:
                named = self._world.snapshot.nodes[self._host_in(name).node_id]
                self._manager.request(with_availability(named, NODE_AVAILABILITY_ACTIVE))
            case ["swarm-cli", "volume", "rm", volume]:
                self._manager.request(DeleteVolumesRequest(volumes=[volume], force=force, **options))
                for host in [self._host_in(node)] if node else self._world.hosts.values():
                    self._oracle.note_deleted(volume, host, is_whole=not node)
                self._world.settle()
                if (kept := self._world.snapshot.named(VOLUME, volume)) and kept.removal_error:
                    raise RefusedError(kept.removal_error)
            case ["swarm-cli", "volume", "restore", "NEW_NAME", "FILE"]:
                self._manager.restore(RestoreVolumeRequest(volume=f"saved{len(self.done)}", node=node), {"restored"})
            case ["swarm-cli", "volume", "restore", volume, "FILE"]:
                self._restore(RestoreVolumeRequest(volume=volume, node=node, source=source, replace=force), about)
            case ["swarm-cli", "volume", "move", volume, target]:
                self._manager.request(MoveVolumesRequest(volumes=[volume], target=target, source=source))
            case ["docker", "volume", "rm", volume]:
                about.erase(volume)
                self._manager.look_again()
            case ["docker", "rm", "-f", container]:
                for host in self._world.hosts.values():
                    host.remove_by_hand([key for key in host.processes if key.startswith(container)])
            case _:
                raise NotImplementedError(f"the model user cannot type '{command}'")

    def _restore(self, request: RestoreVolumeRequest, source: Host) -> None:
        """The user has a backup of all that was written on the source."""
        rows = self._oracle.rows_of(request.volume).values()
        self._manager.restore(request, {"restored", *(row.task_id for row in rows if row.host == source.name)})
        self._oracle.note_moved(request.volume, source, self._host_in(request.node))
