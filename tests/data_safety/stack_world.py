"""A world with a registry, in which each service of a stack is a program without a health check."""

from hashlib import sha256

from swarm_api.types_pb2 import NODE_ROLE_MANAGER
from swarm_manager.core.orchestrate.updates.retries import images_to_look_for
from swarm_manager.core.state.objects import copy_of
from swarm_manager.leader.late_images import LateImages
from swarm_manager.relay.pin_images import PinImages
from swarm_worker.core import effects, events

from tests.data_safety.manager import Manager
from tests.data_safety.plain_world import PlainHost, PlainWorld
from tests.unit.engines_with_images import EnginesWithImages

LOOKS_UP = "looks-up"  # an argument of a program that resolves the names of all services when it starts


class StackHost(PlainHost):
    def _lookups(self, process):
        if LOOKS_UP not in process.task.spec.container.args:
            return []
        services = self._world.snapshot.services.values()
        return sorted(virtual.address for service in services for virtual in service.endpoint.virtual_ips)

    def _answer(self, call):
        if isinstance(call, effects.Prepare) and call.task.spec.container.image not in self._world.engines.registry:
            return events.StepRefused(call.task.id, events.Step.PREPARE, "manifest unknown", is_image_refused=True)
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
