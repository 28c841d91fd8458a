"""Compose files that arrive as text.

Theory of operation
    Loading a file is pure computation, up to seconds of it.  On a thread it would compete with Raft's thread for the
    interpreter's lock, and could not be stopped.  So each file gets a process (`compose_process.py`), whose time and
    memory the kernel limits, and which is killed when its caller goes away.

    What comes back is the request that swarm-cli would have sent.  The files go no further.
"""

import asyncio
import base64
import contextlib
import errno
import json
import re
import sys
from collections import Counter
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

import grpc
from swarm_api.compose._notes import Note
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.kinds import SERVICE, STACK, name_of
from swarm_api.releases import Release, cluster_version
from swarm_api.types_pb2 import ErrorDetail, FileRemark, Remedy

from swarm_manager.control import permitted
from swarm_manager.control.references import visible_members
from swarm_manager.control.stack_source import deployed_stack
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError
from swarm_manager.rpc.auth import caller_name
from swarm_manager.rpc.status import StatusError
from swarm_manager.store.interface import Store

_MAX_STATUS_BYTES = 2500  # sent as text and as data; gRPC's clients drop a status whose metadata exceed 8 KiB
_PLACE = re.compile(r"(?:\./)?([^:\n]+):([0-9]{1,9})(?::([0-9]{1,9}))?: ")


@dataclass(frozen=True, slots=True)
class Limits:
    """What compose files may cost a manager."""

    size_bytes: int = 22 * 2**20  # of a request, before and after it is loaded
    files: int = 10_000
    cpu_s: int = 10
    memory_bytes: int = 512 * 2**20
    wait_s: float = 25.0  # for a turn and the work; a follower waits 30 s for the leader
    running: int = 2
    admitted: int = 32  # running or waiting
    admitted_of_user: int = 16


class ComposeFileError(BadRequestError):
    """A compose file is wrong.  Each problem is a line of the text."""

    #: The problems may quote the values of variables, so the audit log gets this instead.
    audited = "The compose file cannot be deployed."

    def __init__(self, problems: Sequence[str]) -> None:
        lines = ["The compose file cannot be deployed:"]
        for number, problem in enumerate(problems):
            if len(quote("\n".join([*lines, problem]), safe=" ")) > _MAX_STATUS_BYTES:
                lines += [f"{problem[:100]}...", f"Errors that are not shown in full: {len(problems) - number}."]
                break
            lines.append(problem)
        super().__init__("\n".join(lines))
        self.detail = ErrorDetail(cause=self.audited, problems=map(remark_of, lines[1:]))


def remark_of(sentence: str) -> FileRemark:
    """Split an error or a warning of the compose loader into its place and its text."""
    if (place := _PLACE.match(sentence)) is None:
        return FileRemark(text=sentence)
    return FileRemark(file=place[1], line=int(place[2]), column=int(place[3] or 0), text=sentence[place.end() :])


class ComposeLoader:
    """Loads the compose files of one manager's callers."""

    def __init__(self, store: Store, limits: Limits | None = None) -> None:
        self._store = store
        self._limits = limits or Limits()
        self._running = asyncio.Semaphore(self._limits.running)
        self._admitted: Counter[str] = Counter()  # by user

    async def load(self, request: DeployStackRequest) -> tuple[DeployStackRequest, list[str]]:
        """Return the request with the specs of its text, and the warnings.  One that has specs is returned as it is."""
        loaded, warnings = await self._load_text(request) if _is_text(request) else (request, [])
        _refuse_empty(self._store.snapshot, loaded)
        return loaded, warnings

    async def _load_text(self, request: DeployStackRequest) -> tuple[DeployStackRequest, list[str]]:
        view = await self._store.read()
        permitted.require(view, ["update", "create"], STACK.noun, request.name)
        self._check(request)
        deployed = deployed_stack(view, request.name) if request.compose.keep_deployed else DeployStackRequest()
        async with self._turn():
            answer = await self._run(request, deployed)
        if "problems" in answer:
            raise ComposeFileError(answer["problems"])
        if answer["objections"] and cluster_version(view.cluster) >= Release(0, 8):
            raise ComposeFileError(answer["objections"])
        loaded = DeployStackRequest.FromString(base64.b64decode(answer["request"]))
        if not loaded.services:
            if _may_be_converted(request):
                return request, []
            raise BadRequestError("The compose file has no service to deploy; add one, or name one of its profiles.")
        return loaded, [Note(text) if text in answer["notes"] else text for text in answer["warnings"]]

    def _check(self, request: DeployStackRequest) -> None:
        limits = self._limits
        if _has_specs(request) or not request.source:
            raise BadRequestError("With 'compose', put the file's text into 'source', and send no specs.")
        if request.ByteSize() > limits.size_bytes or len(request.compose.files) > limits.files:
            raise BadRequestError(
                f"A compose file may come with at most {limits.files} files and {limits.size_bytes // 1024} KiB in "
                "all; send only the files that it names."
            )

    @contextlib.asynccontextmanager
    async def _turn(self) -> AsyncIterator[None]:
        limits, user = self._limits, caller_name()
        if self._admitted.total() >= limits.admitted or self._admitted[user] >= limits.admitted_of_user:
            raise _busy()
        self._admitted[user] += 1
        try:
            async with asyncio.timeout(limits.wait_s), self._running:
                yield
        except TimeoutError:
            raise _busy() from None
        finally:
            self._admitted -= Counter([user])

    async def _run(self, request: DeployStackRequest, deployed: DeployStackRequest) -> Any:
        limits = self._limits
        process = await asyncio.create_subprocess_exec(
            *(sys.executable, "-I" if sys.flags.isolated else "-P", "-m", f"{__package__}.compose_process"),
            *map(str, (limits.cpu_s, limits.memory_bytes, limits.size_bytes, request.ByteSize())),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
        )
        try:
            output, _ = await process.communicate(request.SerializeToString() + deployed.SerializeToString())
        except asyncio.CancelledError:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.communicate()
            raise
        status = await process.wait()
        if status < 0 or status == errno.ENOMEM:
            raise BadRequestError(
                f"The compose file could not be loaded within {limits.cpu_s} s of CPU time and "
                f"{limits.memory_bytes // 2**20} MiB of memory; make it smaller, or nest it less deeply."
            )
        if status:
            raise ChildProcessError(f"loading a compose file ended with status {status}")
        return json.loads(output)


def _refuse_empty(view: View, request: DeployStackRequest) -> None:
    """Refuse what comes of a wrong or unfinished file, or of a client that has failed to read it."""
    if request.prune and not request.services and _has_orphans(view, request):
        raise BadRequestError(
            f"With no active service in the compose file, this would remove every service of {request.name} that it "
            "lacks",
            Remedy(
                action="Check the file and its profiles, or remove the stack.",
                cli="check the file and its profiles, or use 'swarm-cli down --remove-orphans'",
            ),
        )
    if not (request.source or request.keep_services or _has_specs(request) or request.external_volumes):
        raise BadRequestError("An empty 'source' would only erase the stored one; send the compose file's text.")


def _has_orphans(view: View, request: DeployStackRequest) -> bool:
    return any(name_of(one) not in request.keep_services for one in visible_members(view, SERVICE, request.name))


def _has_specs(request: DeployStackRequest) -> bool:
    return any((request.services, request.networks, request.secrets, request.configs))


def _may_be_converted(request: DeployStackRequest) -> bool:
    """Whether swarm-cli may have sent it: for a project without active services, it too has only the text."""
    return bool(request.folder) and not request.HasField("compose")


def _is_text(request: DeployStackRequest) -> bool:
    if _may_be_converted(request) and request.keep_services:  # all services are of inactive profiles
        return False
    return request.HasField("compose") or (bool(request.source) and not _has_specs(request))


def _busy() -> StatusError:
    return StatusError(
        grpc.StatusCode.RESOURCE_EXHAUSTED, "The manager is too busy to load the compose file; try again in a moment."
    )
