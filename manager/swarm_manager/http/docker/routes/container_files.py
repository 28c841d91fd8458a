"""The files of containers: `docker cp`, `export` and `diff`."""

import base64
from collections.abc import AsyncGenerator, AsyncIterator
from http import HTTPStatus

from swarm_api.containers_pb2 import (
    ArchiveChunk,
    ExportFilesRequest,
    GetArchiveRequest,
    ListFileChangesRequest,
    PathStat,
    PutArchiveRequest,
    PutArchiveStart,
    StatPathRequest,
)

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.answers import TAR, Response, empty_answer, json_answer, json_line, stream_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.containers import named_container
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTAINERS
from swarm_manager.http.docker.translate.times import NEVER

routes = Routes()

_NO_TMPFS = "Paths in a tmpfs, which an engine cannot reach, are refused."


@routes.head("/containers/{id}/archive")
async def describe_path(call: Call) -> Response:
    """Describe a path, in a header."""
    request = StatPathRequest(task_id=(await named_container(call)).task.id, path=_path(call))
    answer = empty_answer(HTTPStatus.OK)
    answer.headers.update(_stat_header(await call.ask(CONTAINERS.StatPath, request)))
    return answer


@routes.get("/containers/{id}/archive", differs=_NO_TMPFS)
async def get_archive(call: Call) -> Response:
    """Send a path as a tar archive."""
    request = GetArchiveRequest(task_id=(await named_container(call)).task.id, path=_path(call))
    async with call.stream(CONTAINERS.GetArchive, request) as chunks:
        headers = _stat_header((await anext(chunks)).stat)
        return await stream_answer(call, _data(chunks), TAR, headers)


@routes.put("/containers/{id}/archive", differs=_NO_TMPFS)
async def put_archive(call: Call) -> Response:
    """Extract a tar archive in a folder."""
    start = PutArchiveStart(
        task_id=(await named_container(call)).task.id,
        folder=_path(call),
        replace_other_kind=not call.flag("noOverwriteDirNonDir"),
        as_container_user=call.flag("copyUIDGID"),
    )

    async def requests() -> AsyncIterator[PutArchiveRequest]:
        yield PutArchiveRequest(start=start)
        async for chunk in call.chunks():
            yield PutArchiveRequest(data=chunk)

    await call.ask(CONTAINERS.PutArchive, requests())
    return empty_answer(HTTPStatus.OK)


@routes.get("/containers/{id}/export")
async def export_files(call: Call) -> Response:
    """Send all files as a tar archive."""
    request = ExportFilesRequest(task_id=(await named_container(call)).task.id)
    async with call.stream(CONTAINERS.ExportFiles, request) as chunks:
        return await stream_answer(call, _data(chunks), TAR)


@routes.get("/containers/{id}/changes")
async def list_changes(call: Call) -> Response:
    """List the paths in which a container differs from its image."""
    request = ListFileChangesRequest(task_id=(await named_container(call)).task.id)
    async with call.stream(CONTAINERS.ListFileChanges, request) as parts:
        changes = [{"Path": change.path, "Kind": change.kind} async for part in parts for change in part.changes]
    return json_answer(changes or None)


def _path(call: Call) -> str:
    if not (path := call.text("path")):
        raise BadRequestError("The parameter 'path' is missing; name a path in the container")
    return path


def _stat_header(stat: PathStat) -> dict[str, str]:
    fields = {
        "name": stat.name,
        "size": stat.size_bytes,
        "mode": stat.mode,
        "mtime": stat.modified or NEVER,
        "linkTarget": stat.link_target,
    }
    return {"X-Docker-Container-Path-Stat": base64.b64encode(json_line(fields)).decode()}


async def _data(chunks: AsyncIterator[ArchiveChunk]) -> AsyncGenerator[bytes]:
    async for chunk in chunks:
        yield chunk.data
