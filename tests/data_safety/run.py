"""Plays a sequence of steps, and checks that the cluster recovers from it."""

import asyncio
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from random import Random
from types import SimpleNamespace
from typing import NamedTuple
from unittest.mock import patch

from swarm_api.control_pb2 import ListTasksRequest, PreviewNodeChangesRequest, RemoveNodeRequest
from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Task
from swarm_api.states import has_left, is_wanted
from swarm_api.types_pb2 import NODE_AVAILABILITY_ACTIVE, NODE_AVAILABILITY_DRAIN
from swarm_manager.core.orchestrate.slots.reconciler import slot_key
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.errors import AlreadyExistsError, RefusedError
from swarm_worker.core.events import Health

from tests.data_safety.host import Host, volumes_of
from tests.data_safety.manager import Manager
from tests.data_safety.oracle import require, writer_of
from tests.data_safety.project import Project
from tests.data_safety.remedies import Remedies, with_availability
from tests.data_safety.world import HOSTS, World
from tests.unit.core.simulated import START_NS

_MAX_REMEDIES = 30


class Step(NamedTuple):
    """A method of `Run` or `Project` with its arguments; `cut n1 +3` lets only three things happen before the next."""

    command: str
    moves: int | None = None

    def __str__(self) -> str:
        return self.command if self.moves is None else f"{self.command} +{self.moves}"


class _TimelessLoop(asyncio.SelectorEventLoop):
    """Its clock stands still, so nothing times out or expires on a slow machine."""

    def time(self) -> float:
        return 0.0


def parse(text: str) -> list[Step]:
    parts = (step.strip().partition(" +") for step in text.split(";"))
    return [Step(command, int(moves) if moves else None) for command, _, moves in parts]


@contextmanager
def seeded_run(seed: int, kind: type["Run"] | None = None) -> Iterator["Run"]:
    """Yield a new cluster that has no real clock, and whose ids follow from the seed."""
    with (
        patch("swarm_api.ids.secrets", SimpleNamespace(randbits=Random(seed).getrandbits)),
        (kind or Run).started() as run,
    ):
        yield run


def play(steps: Sequence[Step], seed: int, kind: type["Run"] | None = None) -> "Run":
    """Raise AssertionError if an invariant breaks. The seed decides the ids and the order of messages."""
    with seeded_run(seed, kind) as run:
        try:
            for step in steps:
                run.world.random.seed(f"{seed} {step.command}")  # so that it keeps its order when other steps go
                run.take(step)
            run.world.random.seed(seed)
            run.recover()
        except AssertionError as error:
            for note in run.notes():
                error.add_note(note)
            raise
    return run


class Run:
    """A step that makes no sense at its moment does nothing, so that any part of a sequence is a sequence."""

    world_type = World

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.world = self.world_type()
        self._manager = Manager(self.world, loop)
        self._project = Project(self.world, self._manager)
        self.remedies = Remedies(self.world, self._manager, self._project)
        self._has_lost_data = False
        self._is_at_rest = True

    @classmethod
    @contextmanager
    def started(cls) -> Iterator["Run"]:
        with (
            closing(_TimelessLoop()) as loop,
            patch("swarm_manager.store.change_sets.time", SimpleNamespace(time_ns=lambda: START_NS)),
        ):
            yield cls(loop)

    def notes(self) -> list[str]:
        return [f"the user ran: {command}" for command in self.remedies.done]

    def take(self, step: Step) -> None:
        verb, *words = step.command.split()
        verb = verb.replace("-", "_")
        self.world.oracle.undisturbed -= set(words)
        if hasattr(self._project, verb):
            with suppress(RefusedError, AlreadyExistsError):  # such as a name whose last tasks still stop
                getattr(self._project, verb)(*words)
        else:
            getattr(self, verb)(*(self.world.hosts.get(word, word) for word in words))
        self._manager.look_again()
        self._is_at_rest = step.moves is None
        if step.moves is None:
            self._settle()
        else:
            self.world.advance(step.moves)

    # Faults

    def cut(self, host: Host) -> None:
        host.is_cut = True
        if host.node_id:
            self.world.lose(host.node_id)

    def heal(self, host: Host) -> None:
        host.is_cut = False
        self.world.open_session(host)

    def reboot(self, host: Host) -> None:
        host.lose_power()
        self.world.open_session(host)

    def restart_daemon(self, host: Host) -> None:
        host.restart_daemon()
        self.world.open_session(host)

    def unhealthy(self, host: Host) -> None:
        host.fall_ill()

    def ready(self, host: Host) -> None:
        host.get_ready()

    def prune(self, host: Host) -> None:
        """`docker system prune`, with all volumes."""
        for volume in list(host.disk):
            self._has_lost_data |= not host.erase(volume)

    def failover(self, committed: str) -> None:
        self.world.plan_and_die(int(committed))
        self.world.unheard_s.clear()

    def silence(self, seconds: str) -> None:
        self.world.prolong_silences(int(seconds))

    def sleep(self) -> None:
        self.world.now_ns += 2 * 86400 * SECOND_NS

    # Commands

    def drain(self, host: Host) -> None:
        if node := self.world.snapshot.nodes.get(host.node_id):
            request = with_availability(node, NODE_AVAILABILITY_DRAIN)
            if request.spec != node.spec:
                self._check_warning(host, PreviewNodeChangesRequest(updates=[request]))
            self._manager.request(request)

    def activate(self, host: Host) -> None:
        if node := self.world.snapshot.nodes.get(host.node_id):
            self._manager.request(with_availability(node, NODE_AVAILABILITY_ACTIVE))

    def leave(self, host: Host) -> None:
        self.world.leave(host, stops_tasks=True)

    def leave_running(self, host: Host) -> None:
        """Its containers outlast the wait for them, or its engine does not answer."""
        self.world.leave(host, stops_tasks=False)

    def join(self, host: Host) -> None:
        if host.node_id not in self.world.snapshot.nodes:
            self.leave(host)
            self.world.join(host)

    def node_rm(self, host: Host) -> None:
        """Remove the oldest node that the machine has been."""
        for node_id in sorted(key for key in self.world.snapshot.nodes if key.endswith(host.name))[:1]:
            if node_id == host.node_id:
                self._check_warning(host, PreviewNodeChangesRequest(removals=[node_id]))
            self.world.cut_off.add(node_id)
            self._manager.request(RemoveNodeRequest(id=node_id, force=True))

    def volume_rm(self, volume: str) -> None:
        self._settle()
        if self.world.snapshot.named(VOLUME, volume):
            self.remedies.insist(f"swarm-cli volume rm {volume}")

    def rescue(self, host: Host) -> None:
        if not self.world.is_connected(host):
            self._settle()
            self.remedies.rescue(host)

    def follow_advice(self) -> None:
        self._settle()
        self.remedies.follow()

    def _check_warning(self, host: Host, preview: PreviewNodeChangesRequest) -> None:
        """A command names the volumes in use that it strands."""
        warnings = " ".join(self._manager.request(preview).stranded)
        for process in host.running() if self._is_at_rest and self.world.is_connected(host) else ():
            if process.task.slot and process.task.node_id == host.node_id:
                for volume in process.container.writes & self._project.volumes_of(writer_of(process.task).role):
                    require(f" {volume} " in warnings, "says so first", f"{volume} is stranded on {host.name}")

    # Checks

    def _settle(self) -> None:
        world = self.world
        world.settle()
        for task in self.remedies.waiting():
            is_out_of_reach = task.node_id and world.host_of(task.node_id) is None
            what = f"{task.service_annotations.name}.{task.slot} waits without a reason: {task.status.message}"
            require(task.status.err or is_out_of_reach or self._is_explained_in_listing(task), "says why", what)
        self._check_readiness()
        if all(map(world.is_connected, world.hosts.values())):
            world.oracle.note_reported(world.hosts.values())
        mounted = {
            (writer_of(p.task).role, v) for h in world.hosts.values() for p in h.running() for v in p.container.writes
        }
        file = self._project.file
        if all(role in file and volume in file[role].volumes() for role, volume in mounted):
            world.oracle.shared = self._project.shared_volumes()

    def _is_explained_in_listing(self, task: Task) -> bool:
        """Waiting for its turn is a reason only while another slot does not serve."""
        status, view = self.as_listed(task).status, self.world.snapshot
        if status.err:
            return True
        siblings = [other for other in view.tasks_of_service(task.service_id).values() if is_wanted(other)]
        slots = {slot_key(other) for other in siblings}
        serving = {slot_key(other) for other in siblings if view.is_ready(other)}
        return "waits for its turn" in status.message and bool(slots - serving - {slot_key(task)})

    def as_listed(self, task: Task) -> Task:
        """Return the task as `service ps` gets it."""
        return next(listed for listed in self._manager.request(ListTasksRequest()).tasks if listed.id == task.id)

    def _check_readiness(self) -> None:
        """The manager knows the result of each readiness check, and none has ended a task."""
        view = self.world.snapshot
        for host in filter(self.world.is_connected, self.world.hosts.values()):
            for process in host.processes.values():
                task = view.tasks_on_node(host.node_id).get(process.task.id)
                if task is not None and process.has_readiness_check:
                    passes = process.runs and process.container.health is Health.HEALTHY
                    require(not task.status.unhealthy, "never kills", f"a check ended a task on {host.name}")
                    require(view.is_ready(task) == passes, "readiness", f"a task on {host.name} is misjudged")

    def recover(self) -> None:
        """All machines return. Every slot must then run; a user has to help only where data were deleted."""
        for name in HOSTS:
            host = self.world.hosts[name]
            if host.is_cut:
                self.heal(host)
            self.join(host)
            self.activate(host)
            self.ready(host)
        self._settle()
        self.silence("3600")  # of the nodes that these machines were before
        self._settle()
        for _ in range(_MAX_REMEDIES):
            self._project.up()
            self._project.start()
            self._settle()
            if not (self._has_lost_data or self.remedies.done) or not self.remedies.follow():
                break
        self._check_converged()

    def _check_converged(self) -> None:
        view = self.world.snapshot
        waiting = [task for task in self.remedies.waiting() if task.slot or not view.node_is_gone(task.node_id)]
        reasons = sorted({task.status.err for task in waiting if not self._is_global_guest(task)})
        require(not reasons, "convergence", f"tasks wait for good: {reasons}")
        hosts = self.world.hosts.values()
        tasks = [process.task for host in hosts for process in host.running() if process.task.node_id == host.node_id]
        slots = [*map(writer_of, tasks), *set(map(writer_of, waiting)).difference(map(writer_of, tasks))]
        found = Counter(slot.role for slot in slots)
        for role, entry in self._project.file.items():
            wanted = len(HOSTS) if entry.replicas == "global" else entry.count
            require(found[role] == wanted, "convergence", f"{role} has {found[role]} of {wanted} containers")
            awaited = progress(view, self.world.service(entry.spec().annotations.name).id).wanted
            is_kept = entry.option == "on_disconnect=keep" and any(
                view.node_is_gone(node.id) and not has_left(node) for node in view.nodes.values()
            )
            require(awaited == wanted or is_kept, "convergence", f"a deploy of {role} waits for {awaited} tasks")

    def _is_global_guest(self, task: Task) -> bool:
        """A global service that mounts another service's volume runs only on the nodes that have it."""
        others = {role for name in volumes_of(task) for role in self.world.oracle.roles[name]} - {writer_of(task).role}
        return not task.slot and bool(others) and "lacks the data" in task.status.err
