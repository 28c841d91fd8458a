"""Commands that run next to the first process of a container."""

from contextlib import AbstractAsyncContextManager
from typing import NamedTuple

from swarm_api.containers_pb2 import ExecStart, TerminalSize

from swarm_worker.engine.http import EngineHttp, Streams


class Details(NamedTuple):
    """What the engine knows of a command."""

    container_id: str
    pid: int  #: 0 until it has started
    is_running: bool
    exit_code: int


def key_names(keys: bytes) -> str:
    """Return keys as the engine names them, such as `ctrl-p,q`."""
    return ",".join(f"ctrl-{chr(key + ord('@')).lower()}" if key < ord(" ") else chr(key) for key in keys)


async def create(engine: EngineHttp, container_id: str, start: ExecStart) -> str:
    """Prepare a command, and return its id."""
    body = {
        "Cmd": list(start.command),
        "Env": list(start.env),
        "User": start.user,
        "WorkingDir": start.working_dir,
        "Privileged": start.privileged,
        "AttachStdin": start.stdin,
        "AttachStdout": not start.detach,
        "AttachStderr": not start.detach,
        "DetachKeys": key_names(start.detach_keys),
        "Tty": start.HasField("terminal"),
    }
    return str((await engine.post(f"/containers/{container_id}/exec", body))["Id"])


def start_attached(engine: EngineHttp, exec_id: str, *, terminal: bool) -> AbstractAsyncContextManager[Streams]:
    """Start the command, connected to its streams."""
    return engine.upgraded(f"/exec/{exec_id}/start", {"Detach": False, "Tty": terminal})


async def start_detached(engine: EngineHttp, exec_id: str) -> None:
    """Start the command in the background."""
    await engine.post(f"/exec/{exec_id}/start", {"Detach": True})


async def resize(engine: EngineHttp, exec_id: str, size: TerminalSize) -> None:
    """Set the size of the command's terminal."""
    await engine.post(f"/exec/{exec_id}/resize", h=str(size.rows), w=str(size.columns))


async def inspect(engine: EngineHttp, exec_id: str) -> Details:
    """Describe the command."""
    found = await engine.get(f"/exec/{exec_id}/json")
    return Details(found["ContainerID"], found.get("Pid") or 0, found["Running"], found["ExitCode"] or 0)
