"""The commands of `docker exec`, and the keys that detach from a terminal."""

import re

from swarm_api.containers_pb2 import ExecStart, TerminalSize

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import Fields, Json

MAX_TERMINAL_SIDE = 2**16 - 1


def detach_keys(names: str) -> bytes:
    """Return the keys of a sequence such as `ctrl-p,q`."""
    return bytes(map(_key, names.split(","))) if names else b""


def _key(name: str) -> int:
    if re.fullmatch(r"ctrl-[a-z@\[\\\]^_]", name):
        return ord(name[-1].upper()) - ord("@")
    if name == "DEL":
        return 0x7F
    if len(name) != 1 or not name.isascii():
        raise BadRequestError(f"Invalid detach key {name[:20]!r}; use a sequence such as ctrl-p,q")
    return ord(name)


def console_size(body: Fields) -> TerminalSize:
    """Return the field `ConsoleSize`, which is 0 by 0 when it is missing."""
    match body.raw("ConsoleSize") or [0, 0]:
        case [int(rows), int(columns)] if min(rows, columns) >= 0 and max(rows, columns) <= MAX_TERMINAL_SIDE:
            return TerminalSize(rows=int(rows), columns=int(columns))
    raise BadRequestError(f"ConsoleSize must be a height and a width from 0 to {MAX_TERMINAL_SIDE}")


def exec_start(body: Fields, task_id: str) -> ExecStart:
    """Return the command of a request that creates an exec instance."""
    size = console_size(body)
    start = ExecStart(
        task_id=task_id,
        command=body.texts("Cmd"),
        env=body.texts("Env"),
        user=body.text("User"),
        working_dir=body.text("WorkingDir"),
        privileged=body.flag("Privileged"),
        stdin=body.flag("AttachStdin"),
        terminal=size if body.flag("Tty") else None,
        detach_keys=detach_keys(body.text("DetachKeys")),
    )
    if not start.command:
        raise BadRequestError("No exec command specified")
    return start


def process_config(start: ExecStart) -> Json:
    """Return a command as the inspection of an exec instance shows it."""
    return {
        "entrypoint": start.command[0],
        "arguments": start.command[1:],
        "privileged": start.privileged,
        "tty": start.HasField("terminal"),
        "user": start.user,
    }
