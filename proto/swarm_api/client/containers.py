"""The client's requests about containers: find a task, run commands in it, connect to its process."""

import time
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import closing, suppress
from itertools import chain
from typing import Any

import grpc
from google.protobuf.message import Message

from swarm_api.client.channel import ManagerConnection, answers_of, broken_stream
from swarm_api.client.errors import ClientError, NotFoundError, StreamBrokenError
from swarm_api.client.streams import BACKOFF_S, StreamRetries
from swarm_api.containers_pb2 import (
    AttachRequest,
    AttachStart,
    DeleteVolumeDataRequest,
    ExecRequest,
    ExecStart,
    FindTaskRequest,
    FindTaskResponse,
    GetArchiveRequest,
    InterruptCommandRequest,
    ListProcessesRequest,
    ListProcessesResponse,
    NodeUsage,
    PathStat,
    PauseTaskRequest,
    ProcessInput,
    ProcessOutput,
    PutArchiveRequest,
    PutArchiveStart,
    RunRequest,
    RunStart,
    SignaledTask,
    SignalServicesRequest,
    SignalTaskRequest,
    StatPathRequest,
    WatchUsageRequest,
)
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.streams.payloads import carrying
from swarm_api.trace_pb2 import TraceNetworkRequest, TraceStep

_PUT_ARCHIVE = "/swarm.v1.Containers/PutArchive"
_GOES_ON = (
    "The command goes on without its output, unless its input was cut short or its node has failed; check what it has "
    "done before you start it again."
)


class Containers:
    """Requests about the containers of tasks, which any manager relays to the tasks' nodes."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def find(self, *names: str, only_deployed: bool = False) -> FindTaskResponse:
        """The task that the first name that exists stands for: a service, SERVICE.SLOT, or a task's id.

        PreconditionError when none of the service's tasks runs or, with `only_deployed`, none of the last deploy.
        """
        request = FindTaskRequest(names=names, only_deployed=only_deployed or None)
        self._connection.refuse_new_feature(request)
        found: FindTaskResponse = self._call(lambda stub: stub.FindTask, request)
        return found

    def processes(self, task_id: str, ps_options: str = "") -> ListProcessesResponse:
        """The processes in a task's container, as `ps` prints them with these options."""
        request = ListProcessesRequest(task_id=task_id, ps_options=ps_options)
        listed: ListProcessesResponse = self._call(lambda stub: stub.ListProcesses, request)
        return listed

    def signal(self, task_id: str, signal: str) -> None:
        """Send a signal, by name or number, to the first process of a task's container."""
        self._call(lambda stub: stub.SignalTask, SignalTaskRequest(task_id=task_id, signal=signal))

    def pause(self, task_id: str, *, paused: bool = True) -> None:
        """Freeze the processes of a task's container, or let them continue. A paused task receives no traffic."""
        self._call(lambda stub: stub.PauseTask, PauseTaskRequest(task_id=task_id, paused=paused))

    def signal_services(self, services: Iterable[str], signal: str) -> list[SignaledTask]:
        """Send a signal to all running tasks of these services. Return the result for each task."""
        request = SignalServicesRequest(services=services, signal=signal)
        return self._signal_services(request)

    def pause_services(self, services: Iterable[str], *, paused: bool = True) -> list[SignaledTask]:
        """Pause or unpause all running tasks of these services. Return the result for each task."""
        request = SignalServicesRequest(services=services, paused=paused)
        return self._signal_services(request)

    def _signal_services(self, request: SignalServicesRequest) -> list[SignaledTask]:
        if not request.services:
            return []
        self._connection.refuse_old_cluster()
        return list(answers_of(ContainersStub(self._connection.current_channel()).SignalServices(request)))

    def delete_volume_data(self, volume: str, node_id: str) -> None:
        """Delete what a node has under a volume's name; PreconditionError when a container there uses it."""
        self._connection.refuse_old_cluster()
        self._call(lambda stub: stub.DeleteVolumeData, DeleteVolumeDataRequest(volume=volume, node_id=node_id))

    def exec(self, start: ExecStart, inputs: Iterable[ProcessInput] = ()) -> Generator[ProcessOutput]:
        """Run a command; the last output says how it ended.  `inputs` is consumed on another thread.

        StreamBrokenError when a manager or the node is lost.  Without a terminal the command then goes on, as it does
        when this program dies, unless its input has begun and not ended.  Closing the iterator ends the command; with
        `start.outlives_caller`, that counts as such a loss instead.
        """
        self._connection.refuse_new_feature(start)
        first = ExecRequest(start=start)
        first.start.outlives_caller = True
        requests = chain([first], (ExecRequest(input=one) for one in inputs))
        return self._command(self._stream(lambda stub: stub.Exec, requests), ends_on_close=not start.outlives_caller)

    def interrupt(self, request: InterruptCommandRequest) -> None:
        """Pass Ctrl-C on to the command whose first output has this as its `interrupt`."""
        self._call(lambda stub: stub.InterruptCommand, request)

    def attach(self, start: AttachStart, inputs: Iterable[ProcessInput] = ()) -> Generator[ProcessOutput]:
        """The output of the task's first process from now on; otherwise as `exec`."""
        self._connection.refuse_new_feature(start)
        requests = chain([AttachRequest(start=start)], (AttachRequest(input=one) for one in inputs))
        return self._stream(lambda stub: stub.Attach, requests)

    def run(self, start: RunStart, inputs: Iterable[ProcessInput] = ()) -> Generator[ProcessOutput]:
        """Run a command in a task of its own, which is removed afterwards; otherwise as `exec`."""
        self._connection.refuse_old_cluster()
        self._connection.refuse_new_feature(start)
        first = RunRequest(start=start)
        first.start.outlives_caller = True
        requests = chain([first], (RunRequest(input=one) for one in inputs))
        return self._command(self._stream(lambda stub: stub.Run, requests), ends_on_close=not start.outlives_caller)

    def trace(self, task_id: str, host: str, port: int = 0, *, ipv6: bool = False) -> Generator[TraceStep]:
        """The stages of the way from a task to a name or an address, as they are checked; `port` is one of TCP."""
        request = TraceNetworkRequest(task_id=task_id, host=host, port=port, ipv6=ipv6)
        return self._stream(lambda stub: stub.TraceNetwork, request)

    def usage(self, names: Iterable[str] = (), period_s: float | None = None) -> Generator[NodeUsage]:
        """What the containers of services, nodes or tasks use (of all, without names), one answer of each node.

        With `period_s`, again and again, until the iterator is closed.  Another manager continues when one is lost, and
        nodes may then answer again.  NoManagerError when none has answered for 30 s.
        """
        request = WatchUsageRequest(names=names)
        if period_s is not None:
            request.period.FromMilliseconds(round(period_s * 1000))
        retries = StreamRetries(self._connection)
        while True:
            index = self._connection.current()
            call: Any = ContainersStub(self._connection.channel(index)).WatchUsage(request)
            try:
                for answer in call:
                    retries.answered()
                    yield answer
                if period_s is None:
                    return
                time.sleep(BACKOFF_S)  # the manager ended the stream because it is stopping
            except grpc.RpcError as error:
                retries.failed(index, error)
            finally:
                call.cancel()

    def stat(self, task_id: str, path: str) -> PathStat | None:
        """What a path in a task's container is; None: nothing."""
        try:
            found: PathStat = self._call(lambda stub: stub.StatPath, StatPathRequest(task_id=task_id, path=path))
        except NotFoundError:
            return None
        return found

    def get_archive(self, task_id: str, path: str) -> tuple[PathStat, Iterator[bytes]]:
        """What a path in a task's container is, and it as a tar archive, in chunks."""
        chunks = self._stream(lambda stub: stub.GetArchive, GetArchiveRequest(task_id=task_id, path=path))
        return next(chunks).stat, (chunk.data for chunk in chunks)

    def put_archive(self, task_id: str, folder: str, chunks: Iterable[bytes]) -> None:
        """Extract a tar archive in a folder of a task's container.  `chunks`, of at most CHUNK_BYTES, may raise."""
        raised: list[Exception] = []

        def requests() -> Iterator[bytes]:
            yield PutArchiveRequest(start=PutArchiveStart(task_id=task_id, folder=folder)).SerializeToString()
            try:
                yield from (carrying(PutArchiveRequest.DATA_FIELD_NUMBER, chunk) for chunk in chunks)
            except Exception as error:  # on another thread, where it would only cancel the call
                raised.append(error)
                raise

        try:
            self._connection.current_channel().stream_unary(_PUT_ARCHIVE, None, None)(requests())
        except grpc.RpcError as error:
            raise (raised[0] if raised else broken_stream(error)) from None

    def _command(self, outputs: Generator[ProcessOutput], *, ends_on_close: bool) -> Generator[ProcessOutput]:
        """Yield the outputs of a command that may outlive its call."""
        interrupt = None
        with closing(outputs):
            try:
                for output in outputs:
                    if output.HasField("interrupt"):
                        interrupt = output.interrupt
                    elif output.HasField("end"):
                        interrupt = None
                    yield output
            except StreamBrokenError as error:
                if interrupt is None:
                    raise
                cause = str(error).partition(";")[0].rstrip(".")  # without its advice to try again
                raise StreamBrokenError(f"{cause}. {_GOES_ON}") from None
            except (GeneratorExit, KeyboardInterrupt):
                if interrupt is not None and ends_on_close:
                    with suppress(ClientError, ValueError):  # ValueError: the client was closed first
                        self.interrupt(interrupt)
                raise

    def _call(self, method: Callable[[Any], Any], request: Message) -> Any:
        return self._connection.call_on(lambda channel: method(ContainersStub(channel)), request)

    def _stream(self, method: Callable[[Any], Any], requests: Iterator[Message] | Message) -> Generator[Any]:
        """The answers to a request or a stream of them, from the manager that answered last."""
        yield from answers_of(method(ContainersStub(self._connection.current_channel()))(requests))
