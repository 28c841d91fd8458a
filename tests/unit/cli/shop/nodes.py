"""The shop's nodes: workers that run its tasks, and answers to all that a manager asks of a node."""

import time

from swarm_api.containers_pb2 import NodeUsage
from swarm_api.images.image_names import digest_of
from swarm_api.node_backups_pb2 import SnapshotProgress
from swarm_api.node_doctor_pb2 import ExamineResponse
from swarm_api.node_restores_pb2 import RestoreProgress
from swarm_api.types_pb2 import (
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_READY,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)
from swarm_api.volumes_pb2 import ReadBackupResponse
from swarm_manager.errors import RefusedError

from tests.unit.cli.test_containers import Container
from tests.unit.core.simulated import FakeWorker
from tests.unit.nodes_with_volumes import Node, NodesWithVolumes
from tests.unit.whole_repositories import WholeRepositories

_PUBLIC_IMAGES = ("postgres:15", "nginx:1.27", "redis:7")
_OF_CONTAINERS = ("Exec", "Attach", "StatPath", "GetArchive", "PutArchive", "ListProcesses", "LookUpName")
_OF_BACKUPS = ("StoreSnapshot", "RestoreSnapshot", "VerifySnapshot")
_WITHOUT_RESULT = ("SendProbes", "IdentifyData", "RemoveImage", "InspectImage")


class ShopWorker(FakeWorker):
    """Ends migrations and jobs, and fails the tasks of a bad release."""

    def __init__(self, node_id):
        super().__init__(node_id)
        self.only_good_image = {}  #: by service

    def _next(self, task, state):
        following = super()._next(task, state)
        if task.spec.one_off and following == TASK_STATE_STARTING:
            return TASK_STATE_READY  # it waits for its user
        if (state, following) != (TASK_STATE_STARTING, TASK_STATE_RUNNING):
            return following
        service, image = task.service_annotations.name, task.spec.container.image_pin
        if image != self.only_good_image.get(service, image):
            return TASK_STATE_FAILED
        return TASK_STATE_COMPLETE if service in ("shop_migrate", "shop_report") else following


class ShopNodes(WholeRepositories):
    """`NodeCalls`, and the repositories of backups. Volumes have real files, served by the worker's own code."""

    def __init__(self, cluster, folder):
        self._cluster = cluster
        self._folder = folder
        self._logs_and_images = cluster.nodes.call
        cluster.nodes.engines.registry = {image: digest_of(image.encode()) for image in _PUBLIC_IMAGES}
        self._disks = NodesWithVolumes()
        self.container = Container(folder / "container")
        self.container.root.mkdir()
        self.container.end.exit_code = 0

    async def call(self, node_id, method, requests, over=None):
        if self._cluster.snapshot.node_is_gone(node_id):
            raise RefusedError(f"Node {node_id} is down; try again when it is back.")
        if method in _OF_CONTAINERS:
            answers = self.container.call(node_id, method, requests)
        elif method.endswith("Volume") and method != "EraseVolume":
            await self._start_disk(node_id)
            answers = self._disks.call(node_id, method, requests)
        elif method in (*_OF_BACKUPS, *_WITHOUT_RESULT, "StageRestore", "Examine", "ReadSnapshot"):
            answers = self._answer(method, requests)
        elif method == "ReadRouteLogs":
            answers = self._logs_and_images(node_id, "ReadNodeLogs", requests)
        else:
            self._cluster.nodes.usage[node_id] = NodeUsage()
            answers = self._logs_and_images(node_id, method, requests)
        async for answer in answers:
            yield answer

    async def _answer(self, method, requests):
        await anext(requests)
        if method in _OF_BACKUPS:
            snapshot = {"id": f"{self._cluster.snapshot.index:08}", "size_bytes": 5}
            yield SnapshotProgress(is_complete=True, snapshot=snapshot).SerializeToString()
        elif method == "ReadSnapshot":
            dump = {"path": b"dump", "mode": 0o100600, "size_bytes": 5, "data": b"rows\n"}
            yield ReadBackupResponse(chunk={"parts": [dump], "is_last": True}).SerializeToString()
        elif method == "StageRestore":
            yield RestoreProgress(is_complete=True).SerializeToString()
        elif method == "Examine":
            yield ExamineResponse(now={"seconds": int(time.time())}).SerializeToString()
            await anext(requests)
            yield b""
        else:
            yield b""

    async def _start_disk(self, node_id):
        if node_id in self._disks:
            return
        node = self._disks[node_id] = Node(node_id, self._folder / node_id)
        for volume in self._cluster.snapshot.volumes.values():
            if volume.spec.annotations.name == "shop_data" and node_id in (copy.node_id for copy in volume.data):
                (node.create("shop_data") / "orders").write_text("teapot")
        await node.start()

    async def stop(self):
        for node in self._disks.values():
            await node.stop()
