"""Containers and their first process."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.containers_pb2 import (
    AttachStart,
    FileChanges,
    HealthLog,
    ListProcessesResponse,
    LogRead,
    ReadEngineStatsRequest,
    TerminalSize,
)

from swarm_worker.engine.calls.execs import key_names
from swarm_worker.engine.http import DELETE_TIMEOUT_S, EngineHttp, Streams
from swarm_worker.engine.parse import check_output
from swarm_worker.engine.removal import remove_container

#: Waits for the end of a container, and returns its exit code.
Exit = Callable[[], Awaitable[int]]


class Details(NamedTuple):
    """What the engine knows of a container."""

    pid: int
    was_started: bool
    is_running: bool
    is_paused: bool
    error: str  #: why it could not be started
    has_terminal: bool
    closes_stdin: bool  #: its input ends with that of the first caller
    log_driver: str
    mount_sources: list[Path]
    is_tmpfs: dict[str, bool]  #: by the target of each mount
    volumes: dict[str, str]  #: their names, by target


async def inspect(engine: EngineHttp, container_id: str) -> Details:
    """Describe the container."""
    found = await engine.get(f"/containers/{container_id}/json")
    state, config = found["State"], found["Config"]
    return Details(
        pid=state["Pid"],
        was_started=state["Status"] != "created",
        is_running=state["Running"],
        is_paused=state["Paused"],
        error=state["Error"],
        has_terminal=config["Tty"],
        closes_stdin=config["StdinOnce"],
        log_driver=found["HostConfig"]["LogConfig"]["Type"],
        mount_sources=[Path(mount.get("Source", "")) for mount in found["Mounts"] or ()],
        is_tmpfs={mount["Destination"]: mount["Type"] == "tmpfs" for mount in found["Mounts"] or ()}
        | dict.fromkeys(found["HostConfig"].get("Tmpfs") or (), True),
        volumes={mount["Destination"]: mount["Name"] for mount in found["Mounts"] or () if mount.get("Name")},
    )


async def health_log(engine: EngineHttp, container_id: str) -> HealthLog:
    """Return the results of the health check that the engine still has."""
    found = await engine.get(f"/containers/{container_id}/json")
    health = found["State"].get("Health") or {}
    log = HealthLog(failing_streak=health.get("FailingStreak", 0))
    for check in health.get("Log") or ():
        output = check_output(found, check)
        log.checks.add(started_at=check["Start"], finished_at=check["End"], exit_code=check["ExitCode"], output=output)
    return log


def attach(engine: EngineHttp, container_id: str, start: AttachStart) -> AbstractAsyncContextManager[Streams]:
    """Connect to the streams of the first process."""
    path = f"/containers/{container_id}/attach"
    stdin, logs, keys = str(int(start.stdin)), str(int(start.replay)), key_names(start.detach_keys)
    return engine.upgraded(path, stream="1", stdout="1", stderr="1", stdin=stdin, logs=logs, detachKeys=keys)


@asynccontextmanager
async def watch_exit(engine: EngineHttp, container_id: str, *, is_started: bool) -> AsyncIterator[Exit]:
    """Watch for the container's end; one that comes after this was entered is not missed."""
    query = {"condition": "not-running" if is_started else "next-exit"}
    async with engine.request("POST", f"/containers/{container_id}/wait", params=query) as response:

        async def exit_code() -> int:
            return int((await response.json())["StatusCode"])

        yield exit_code


async def resize(engine: EngineHttp, container_id: str, size: TerminalSize) -> None:
    """Set the size of the first process's terminal."""
    await engine.post(f"/containers/{container_id}/resize", h=str(size.rows), w=str(size.columns))


async def send_signal(engine: EngineHttp, container_id: str, signal: str) -> None:
    """Send a signal to the first process."""
    await engine.post(f"/containers/{container_id}/kill", signal=signal)


async def set_paused(engine: EngineHttp, container_id: str, *, paused: bool) -> None:
    """Freeze the processes, or let them continue, unless they are in that state already."""
    if (await inspect(engine, container_id)).is_paused != paused:
        await engine.post(f"/containers/{container_id}/{'pause' if paused else 'unpause'}")


async def stop(engine: EngineHttp, container_id: str) -> None:
    """Stop the container, however long its grace period is."""
    async with engine.request("POST", f"/containers/{container_id}/stop"):
        pass


async def remove(engine: EngineHttp, container_id: str) -> None:
    """Remove the container and its volumes without data; the engine refuses if it runs."""
    await asyncio.to_thread(remove_container, engine.api, container_id, force=False, timeout_s=DELETE_TIMEOUT_S)


async def processes(engine: EngineHttp, container_id: str, ps_options: str) -> ListProcessesResponse:
    """Return what `ps` prints for the container."""
    found = await engine.get(f"/containers/{container_id}/top", ps_args=ps_options)
    lines = [ListProcessesResponse.Process(values=values) for values in found["Processes"] or ()]
    return ListProcessesResponse(titles=found["Titles"], processes=lines)


async def changes(engine: EngineHttp, container_id: str) -> list[FileChanges.Change]:
    """Return the paths in which the container differs from its image, however long the comparison takes."""
    async with engine.request("GET", f"/containers/{container_id}/changes") as response:
        return [FileChanges.Change(path=found["Path"], kind=found["Kind"]) for found in await response.json() or ()]


@asynccontextmanager
async def stats(
    engine: EngineHttp, container_id: str, read: ReadEngineStatsRequest
) -> AsyncIterator[AsyncIterator[bytes]]:
    """Open the container's counters: a line of JSON for each reading."""
    query = {"stream": str(int(read.follow)), "one-shot": str(int(read.one_shot))}
    async with engine.request("GET", f"/containers/{container_id}/stats", params=query) as response:
        yield aiter(response.content)


@asynccontextmanager
async def log(engine: EngineHttp, container_id: str, read: LogRead) -> AsyncIterator[AsyncIterator[bytes]]:
    """Open the log, as the engine sends it: with times, and in frames unless there is a terminal."""
    async with engine.request("GET", f"/containers/{container_id}/logs", params=_log_parameters(read)) as response:
        yield response.content.iter_any()


def _log_parameters(read: LogRead) -> dict[str, str]:
    """Docker's names for what is to be read."""
    parameters = {
        "stdout": str(int(not read.without_stdout)),
        "stderr": str(int(not read.without_stderr)),
        "follow": str(int(read.follow)),
        "details": str(int(read.details)),
        "timestamps": "1",
    }
    if read.HasField("since"):
        parameters["since"] = _seconds(read.since)
    if read.HasField("until"):
        parameters["until"] = _seconds(read.until)
    if read.HasField("tail"):
        parameters["tail"] = str(read.tail)
    return parameters


def _seconds(moment: Timestamp) -> str:
    return f"{moment.seconds}.{moment.nanos:09}"
