"""The workers' own code for volumes, images and builds, with real files and transfers, over fake engines."""

import asyncio
import base64
import json
import shutil
from collections import Counter
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

from aiohttp import web
from swarm_api.buildkit_pb2 import Status
from swarm_api.node_paths import NodePaths
from swarm_api.security.identity import ROLE_WORKER
from swarm_manager.rpc.status import StatusError
from swarm_worker.config import Config
from swarm_worker.core.record import TaskRecord
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.http import EngineHttp
from swarm_worker.errors import CallError
from swarm_worker.images.service import ImageService
from swarm_worker.images.store import ImageStore
from swarm_worker.node.images import IMAGE_RPCS, Images
from swarm_worker.rpc.service import ContainerService
from swarm_worker.transfers.service import Transfers

from tests.unit.worker.fake_ca import FakeCa
from tests.unit.worker.image_engine import Content, MemoryEngine

_CA = FakeCa()


async def _describe() -> None:
    """No session tells the managers."""


class Node:
    """A worker, its tasks, and what Docker's API says of volumes and builds."""

    def __init__(
        self, node_id: str, folder: Path, images: MemoryEngine | None = None, built: Content | None = None
    ) -> None:
        """`built` is the result of every build."""
        self.volumes: dict[str, dict[str, Any]] = {}
        self.containers: list[dict[str, Any]] = []  #: each has all volumes
        self.records: list[TaskRecord] = []
        self.after_listing: list[Callable[[], object]] = []  #: called once each, before the list arrives
        self.deletion_fails = False  #: once, half way
        self.folder = folder
        (folder / "volumes").mkdir(parents=True)
        credentials = _CA.credentials(node_id, ROLE_WORKER)
        self._engine = EngineHttp(DockerApi(f"unix://{folder}/socket"))
        self._images, self._built = images or MemoryEngine(), built or Content(b"")
        self.transfers = Transfers(lambda: credentials, lambda: ["unix:/none"])
        self.images = Images(Config(), self.transfers, cast("Any", None), _describe)
        self.images.service = ImageService(ImageStore(self._images, folder / "images"), self.transfers, _describe)
        self.service = ContainerService(
            self._engine, cast("Any", self), NodePaths(folder, folder), self.transfers, self.images.service
        )

    async def start(self) -> None:
        self._runner = web.ServerRunner(web.Server(self._answer), shutdown_timeout=0.01)
        await self._runner.setup()
        await web.UnixSite(self._runner, self.folder / "socket").start()

    async def stop(self) -> None:
        await self.service._background.cancel()
        await self._engine.close()
        await self._runner.cleanup()

    def executor_with(self, *_: object) -> Any:
        """Return an executor that has all images."""
        return SimpleNamespace(with_images=partial(asyncio.sleep, 0), close=lambda: None)

    def data(self, name: str) -> Path:
        return self.folder / "volumes" / name / "_data"

    def create(self, name: str, **keys: Any) -> Path:
        self.volumes[name] = {"Driver": "local", "Mountpoint": str(self.data(name)), **keys}
        self.data(name).mkdir(parents=True)
        return self.data(name)

    def delete(self, name: str) -> None:
        del self.volumes[name]
        shutil.rmtree(self.data(name).parent)

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        answer: object = {}
        match request.path.split("/")[2:]:
            case [] | ["info"]:
                answer = {"ApiVersion": "1.41", "DockerRootDir": str(self.folder)}
            case ["build"]:
                self._images.put(self._built)
                step = base64.b64encode(Status(logs=[{"msg": b"step"}]).SerializeToString()).decode()
                lines = (
                    {"id": "moby.buildkit.trace", "aux": step},
                    {"id": "moby.image.id", "aux": {"ID": self._built.id}},
                )
                return web.Response(text="\n".join(map(json.dumps, lines)))
            case ["containers", "json"]:
                answer = json.loads(json.dumps(self.containers))
                if self.after_listing:
                    self.after_listing.pop(0)()
            case ["containers", _, "json"] if not self.containers:
                return web.Response(status=404)
            case ["volumes", "create"]:
                body = await request.json()
                self.create(body["Name"], Labels=body["Labels"])
            case ["volumes", name] if name not in self.volumes:
                return web.Response(status=404)
            case ["volumes", name] if request.method == "GET":
                answer = self.volumes[name]
            case ["volumes", _] if self.containers:
                return web.Response(status=409, text="volume is in use")
            case ["volumes", name] if self.deletion_fails:
                self.deletion_fails = False
                next(self.data(name).iterdir()).unlink()
                return web.Response(status=503)
            case ["volumes", name]:
                self.delete(name)
        return web.json_response(answer)


class NodesWithVolumes(dict[str, Node]):
    """`NodeCalls`; the nodes by id."""

    def __init__(self) -> None:
        self.calls: Counter[str] = Counter()  #: by RPC
        self.last_request: dict[str, bytes] = {}  #: by RPC
        self.before: dict[str, Callable[[], object]] = {}  #: called once, before the RPC begins
        self.on_answer: dict[str, Callable[[bytes], object]] = {}  #: called with each answer of the RPC

    async def call(
        self, node_id: str, method: str, requests: AsyncIterator[bytes], over: asyncio.Event | None = None
    ) -> AsyncGenerator[bytes, None]:
        async def noted() -> AsyncIterator[bytes]:
            async for self.last_request[method] in requests:
                yield self.last_request[method]

        self.calls[method] += 1
        self.before.pop(method, lambda: None)()
        try:
            servicer = self[node_id].images if method in IMAGE_RPCS else self[node_id].service
            async with aclosing(servicer.answer(method, noted())) as answers:
                async for answer in answers:
                    self.on_answer.get(method, len)(answer)
                    yield answer
        except CallError as error:
            raise StatusError(error.code, str(error), reason=error.reason) from error
