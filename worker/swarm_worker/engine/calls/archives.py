"""The files of a container, as tar archives."""

import base64
import json
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import NamedTuple

import aiohttp
from swarm_api.containers_pb2 import PathStat, PutArchiveStart
from swarm_api.streams.payloads import CHUNK_BYTES

from swarm_worker.engine.http import EngineHttp

_STAT = "X-Docker-Container-Path-Stat"
# Go's os.FileMode
_FOLDER = 1 << 31
_NO_REGULAR_FILE = _FOLDER | 1 << 27 | 1 << 26 | 1 << 25 | 1 << 24 | 1 << 21 | 1 << 19


class Archive(NamedTuple):
    """An archive that the engine is sending."""

    stat: PathStat
    chunks: AsyncIterator[list[bytes]]
    close: Callable[[], None]  #: breaks it off, which unlocks the container


async def stat(engine: EngineHttp, container_id: str, path: str) -> PathStat:
    """Describe a path in the container."""
    async with engine.request("HEAD", _url(container_id), params={"path": path}) as response:
        return _stat(response.headers[_STAT])


@asynccontextmanager
async def read(engine: EngineHttp, container_id: str, path: str) -> AsyncIterator[Archive]:
    """Open a path in the container as an archive."""
    request = engine.request("GET", _url(container_id), params={"path": path}, read_bufsize=CHUNK_BYTES // 4)
    async with request as response:
        yield Archive(_stat(response.headers[_STAT]), _in_chunks(response.content), response.close)


@asynccontextmanager
async def export(engine: EngineHttp, container_id: str) -> AsyncIterator[AsyncIterator[list[bytes]]]:
    """Open all files of the container as an archive. Unlike `read`, this does not lock the container."""
    async with engine.request("GET", f"/containers/{container_id}/export", read_bufsize=CHUNK_BYTES // 4) as response:
        yield _in_chunks(response.content)


async def extract(
    engine: EngineHttp, container_id: str, start: PutArchiveStart, archive: AsyncIterator[memoryview]
) -> None:
    """Extract an archive in a folder of the container."""
    query = {
        "path": start.folder,
        "noOverwriteDirNonDir": str(int(not start.replace_other_kind)),
        "copyUIDGID": str(int(start.as_container_user)),
    }
    async with engine.request("PUT", _url(container_id), params=query, data=archive):
        pass


def _url(container_id: str) -> str:
    return f"/containers/{container_id}/archive"


async def _in_chunks(content: aiohttp.StreamReader) -> AsyncIterator[list[bytes]]:
    """The parts of large chunks: the engine sends 32 KiB at a time, and each message costs the same."""
    parts: list[bytes] = []
    size = 0
    while data := await content.readany():
        parts.append(data)
        size += len(data)
        if size >= CHUNK_BYTES:
            yield parts
            parts, size = [], 0
    yield parts


def _stat(header: str) -> PathStat:
    found = json.loads(base64.b64decode(header))
    mode = found["mode"]
    return PathStat(
        name=found["name"],
        is_folder=bool(mode & _FOLDER),
        is_file=not mode & _NO_REGULAR_FILE,
        link_target=found["linkTarget"],
        size_bytes=found["size"],
        mode=mode,
        modified=found["mtime"],
    )
