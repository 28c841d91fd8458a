"""The session of a build: how BuildKit asks for the context, secrets, logins and the user's ssh agent.

The worker opens a connection to the engine, on which the engine then is the gRPC client.  Python's gRPC cannot serve
on a given connection, so it serves on a private socket, and bytes are copied between the two.  Nothing is written to
disk, and the node needs neither the `docker` command nor buildx.
"""

import asyncio
import contextlib
import secrets
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import grpc
from swarm_api.buildkit_pb2 import Credentials, Data, FilePacket, Health, Question
from swarm_api.builds_pb2 import AgentRequest, BuildStart
from swarm_api.images.image_names import registry_host

from swarm_worker.engine.build_files import BuildFiles, BuildUpload
from swarm_worker.engine.http import EngineHttp

AskAgent = Callable[[AgentRequest], Awaitable[bytes]]

_LENGTH_BYTES = 4  # before each message of the ssh agent protocol
_MAX_MESSAGE_BYTES = 256 * 1024  # as in OpenSSH
_MAX_HEADERS_BYTES = 2**22  # BuildKit sends one for each line of .dockerignore
_DEFAULT_AGENT = "default"


@contextlib.asynccontextmanager
async def build_session(
    engine: EngineHttp, run_dir: Path, start: BuildStart, ask: AskAgent, files: BuildUpload | BuildFiles | None = None
) -> AsyncIterator[str]:
    """Answer BuildKit's questions about a build meanwhile; gives the session's id."""
    session_id, answers = secrets.token_hex(16), _Answers(start, ask)
    headers = [f"X-Docker-Expose-Session-Uuid: {session_id}"]
    if isinstance(files, BuildUpload):
        answers.methods["/moby.upload.v1.Upload/Pull"] = grpc.stream_stream_rpc_method_handler(files.send)
    elif files:
        sender = grpc.stream_stream_rpc_method_handler(files.send, FilePacket.FromString)
        answers.methods["/moby.filesync.v1.FileSync/DiffCopy"] = sender
        # Builds with the same key share the files whose size and time are the same.
        headers.append(f"X-Docker-Expose-Session-Sharedkey: {files.digest}")
    headers += [f"X-Docker-Expose-Session-Grpc-Method: {path}" for path in answers.methods]
    async with contextlib.AsyncExitStack() as stack:
        socket = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="build-", dir=run_dir)), "session")
        server = grpc.aio.server(handlers=[answers], options=[("grpc.max_metadata_size", _MAX_HEADERS_BYTES)])
        server.add_insecure_port(f"unix:{socket}")
        await server.start()
        stack.push_async_callback(server.stop, None)
        from_engine, to_engine = await stack.enter_async_context(engine.switched("/session", "h2c", headers))
        from_server, to_server = await asyncio.open_unix_connection(socket)
        stack.callback(to_server.close)
        for reader, writer in ((from_engine, to_server), (from_server, to_engine)):
            stack.callback(asyncio.create_task(copy_stream(reader, writer)).cancel)
        yield session_id


async def copy_stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy bytes until either side ends, then close the writer."""
    with contextlib.closing(writer), contextlib.suppress(ConnectionError):  # gRPC reports the loss
        while data := await reader.read(_MAX_MESSAGE_BYTES):
            writer.write(data)
            await writer.drain()


class _Answers(grpc.GenericRpcHandler):  # type: ignore[type-arg]  # generic in the stubs only
    """The services of a session."""

    def __init__(self, start: BuildStart, ask: AskAgent) -> None:
        self._start = start
        self._ask = ask
        unary, stream = grpc.unary_unary_rpc_method_handler, grpc.stream_stream_rpc_method_handler
        self.methods: dict[str, Any] = {
            "/grpc.health.v1.Health/Check": unary(self._health),
            "/moby.buildkit.secrets.v1.Secrets/GetSecret": unary(self._secret, Question.FromString),
            "/moby.filesync.v1.Auth/Credentials": unary(self._login, Question.FromString),
            "/moby.sshforward.v1.SSH/CheckAgent": unary(self._check_agent, Question.FromString),
            "/moby.sshforward.v1.SSH/ForwardAgent": stream(self._forward_agent, Data.FromString),
        }

    def service(self, handler_call_details: grpc.HandlerCallDetails) -> Any:
        return self.methods.get(handler_call_details.method)

    async def _health(self, *_: object) -> bytes:
        return Health(serving=True).SerializeToString()

    async def _secret(self, question: Question, context: Any) -> bytes:
        if question.name not in self._start.secrets:
            await context.abort(grpc.StatusCode.NOT_FOUND, f"build.secrets lacks {question.name}")
        return Data(data=self._start.secrets[question.name]).SerializeToString()

    async def _login(self, question: Question, _: object) -> bytes:
        logins = {one.host: Credentials(username=one.username, secret=one.password) for one in self._start.registries}
        return logins.get(registry_host(question.name), Credentials()).SerializeToString()

    async def _check_agent(self, question: Question, context: Any) -> bytes:
        if (agent := question.name or _DEFAULT_AGENT) not in self._start.ssh_agents:
            await context.abort(grpc.StatusCode.NOT_FOUND, f"build.ssh lacks {agent}")
        return b""

    async def _forward_agent(self, parts: AsyncIterator[Data], context: Any) -> AsyncIterator[bytes]:
        agent = dict(context.invocation_metadata()).get("buildkit.ssh.id") or _DEFAULT_AGENT
        unread = b""
        async for part in parts:
            unread += part.data
            if len(unread) > _MAX_MESSAGE_BYTES:
                return
            while len(unread) >= (end := _LENGTH_BYTES + int.from_bytes(unread[:_LENGTH_BYTES])):
                answer = await self._ask(AgentRequest(agent=agent, message=unread[_LENGTH_BYTES:end]))
                unread = unread[end:]
                yield Data(data=len(answer).to_bytes(_LENGTH_BYTES) + answer).SerializeToString()
