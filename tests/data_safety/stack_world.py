"""A world with a registry, in which each service of a stack is a program, with or without a health check."""

from dataclasses import replace
from functools import partial
from hashlib import sha256
from math import ceil

from swarm_api.objects_pb2 import Sockets
from swarm_api.types_pb2 import NODE_ROLE_MANAGER
from swarm_manager.core.orchestrate.updates.late_images import images_to_look_for
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.times import SECOND_NS, seconds_ns
from swarm_manager.leader.late_images import LateImages
from swarm_manager.relay.pin_images import PinImages
from swarm_worker.core import effects, events
from swarm_worker.core.early_checks import early_pause_s

from tests.data_safety.manager import Manager
from tests.data_safety.oracle import require
from tests.data_safety.plain_world import PlainHost, PlainWorld, Program
from tests.unit.engines_with_images import EnginesWithImages

LOOKS_UP = "looks-up"  # an argument of a program that resolves the names of all services when it starts
UNCALLED = "uncalled"  # an argument of a program to which no client connects
NEEDS_RUN = "needs-run"  # a release that exits until a one-off command has succeeded with its image
CHECK_INTERVAL_S = 30
_UNHEALTHY_AFTER_S = 3 * CHECK_INTERVAL_S
_TRAFFIC_WITHIN_S = 3


def service_of(process):
    return process.task.service_annotations.name


def image_of(process):
    return process.task.spec.container.image


def _has_check(process):
    return "CMD" in process.task.spec.container.healthcheck.test


class StackHost(PlainHost):
    def __init__(self, name, on_start, world):
        self.served = set()  # the ids of the services that have had traffic here
        self._traffic_due_ns = {}  # by task id
        super().__init__(name, on_start, world)

    def agenda(self):
        yield from super().agenda()
        for process in self.running():
            if process.container.health is events.Health.STARTING:
                pause_s = early_pause_s(process.task, ()) or CHECK_INTERVAL_S
                passes_s = max(1, ceil(self._program_of(process).listens_after_s / pause_s)) * pause_s
                health = events.Health.HEALTHY if passes_s <= _UNHEALTHY_AFTER_S else events.Health.UNHEALTHY
                at_ns = self._started_ns[process.task.id] + seconds_ns(min(passes_s, _UNHEALTHY_AFTER_S))
                yield at_ns, partial(self._report_health, process, health)

    def is_overdue(self, process):
        """Say whether the task should have traffic by now."""
        return self._traffic_due_ns.get(process.task.id, self._world.now_ns) < self._world.now_ns

    def end(self, process, exit_code):
        if process.task.spec.one_off and exit_code == 0:
            self._migrated.add(image_of(process))
        super().end(process, exit_code)

    def _program_of(self, process):
        if process.task.spec.one_off:
            return Program(listens_after_s=2, ends_after_s=1, exit_code=0)
        if image_of(process).endswith(NEEDS_RUN) and image_of(process) not in self._migrated:
            return Program(listens_after_s=2, ends_after_s=1)
        return super()._program_of(process)

    def _begin_checks(self, process):
        is_early, volumes = early_pause_s(process.task, ()) is not None, process.container.writes
        has_new_data = not all(self.disk[name].rows for name in volumes)
        require(not (is_early and has_new_data), "no early check on new data", f"{service_of(process)} gets one")
        if not volumes or process.task.service_id in self.served:  # data count as new after a rename
            due_s = self._program_of(process).listens_after_s + _TRAFFIC_WITHIN_S
            self._traffic_due_ns[process.task.id] = self._world.now_ns + due_s * SECOND_NS
        usual_ms = CHECK_INTERVAL_S * 1000 if is_early else 0
        process.container = replace(process.container, health=events.Health.STARTING, usual_first_check_ms=usual_ms)

    def _report_health(self, process, health):
        for name in process.container.writes if health is events.Health.HEALTHY else ():
            self.disk[name].rows.add(process.task.id)
        process.container = replace(process.container, health=health)
        self._answers.append(events.HealthChanged(process.task.id, process.container.id, health))

    def _sockets(self, process, port):
        reached = [] if UNCALLED in process.task.spec.container.args else [port]
        return Sockets(
            decide=not _has_check(process), ports=[port], reached_ports=reached, looked_up=self._lookups(process)
        )

    def _lookups(self, process):
        if LOOKS_UP not in process.task.spec.container.args:
            return []
        services = self._world.snapshot.services.values()
        return sorted(virtual.address for service in services for virtual in service.endpoint.virtual_ips)

    def _answer(self, call):
        if isinstance(call, effects.Prepare) and call.task.spec.container.image not in self._world.engines.registry:
            return events.StepRefused(call.task.id, events.Step.PREPARE, "manifest unknown", is_image_refused=True)
        if isinstance(call, effects.Prepare) and call.task.spec.one_off:
            self._answers.append(events.UserConnected(call.task.id))
        process = self.processes.get(call.container_id) if isinstance(call, effects.Start) else None
        if process and _has_check(process):
            self._begin_checks(process)
        return super()._answer(call)


class StackWorld(PlainWorld):
    def __init__(self):
        self.engines = EnginesWithImages()
        self.engines.registry = {}
        super().__init__()
        for node in sorted(map(copy_of, self.snapshot.nodes.values()), key=lambda node: node.id):
            node.role = node.spec.role = NODE_ROLE_MANAGER
            node.description.engine.version = "28.0.0"
            self.put(node)

    def new_host(self, name):
        return StackHost(name, self._check_start, self)

    def push(self, image):
        self.engines.registry[image] = f"sha256:{sha256(image.encode()).hexdigest()}"

    def running(self):
        return [process for host in self.hosts.values() for process in host.running()]

    def listeners(self):
        return [process for host in self.hosts.values() for process in host.running() if process.task.id in host.ports]

    def published_ports(self):
        """Return the ports in the assignments of the nodes that the leader reaches."""
        return {sent.port.published_port for sent in self._sent_items("port")}

    def traffic_targets(self):
        return {sent.task_id for sent in self._sent_items("endpoint") if sent.serving}

    def _sent_items(self, kind):
        workers = (worker for node_id, worker in self.workers.items() if self.host_of(node_id))
        return [
            getattr(item, kind) for worker in workers for item in worker.assignments.values() if item.HasField(kind)
        ]

    def _check_start(self, host, process):
        """Services change one by one here, so their releases need not match."""

    def _check_stop(self, before, new):
        """Some of these updates may stop several tasks at once."""


class PinningManager(Manager):
    def _preparation(self):
        return [PinImages(self._store, self), *super()._preparation()]

    def look_for_images(self):
        """Do one round of the leader's loop."""
        for awaited in sorted(images_to_look_for(self._world.snapshot)):
            self._run(LateImages(self._store, self, lambda _: True).look_for(awaited, self._store.term))

    async def call(self, node_id, method, requests, *_):
        if answer := getattr(self._world.engines, method, None):
            yield (await answer(requests)).SerializeToString()
            return
        async for part in super().call(node_id, method, requests):
            yield part
