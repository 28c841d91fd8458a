"""The stream of log lines: it survives managers that fail, and it ends."""

import queue
import threading
import time
from collections.abc import Callable, Generator, Iterator
from contextlib import closing

import grpc

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.errors import InvalidRequestError
from swarm_api.client.log_merge import LogLine, LogMerge, LogOptions
from swarm_api.client.streams import StreamRetries
from swarm_api.containers_pb2 import LogSelection, LogSource, ReadLogsRequest, ReadLogsResponse
from swarm_api.containers_pb2_grpc import ContainersStub
from swarm_api.spec._log_pattern import LogPattern
from swarm_api.spec.patterns import PatternError

_POLL_INTERVAL_S = 0.5  # at what could not be read
_BATCH_WINDOW_S = 0.02  # lines of several nodes that arrive within this time are put in order


class LogStream:
    """Lines of many tasks, in batches; iterate over it once.

    `on_problem` gets a sentence for each log that cannot be read, when that is known; `missing` has their tasks.
    Raises NoManagerError when no manager has answered for 30 s, and RequestError when one refuses.
    """

    def __init__(
        self,
        connection: ManagerConnection,
        selection: LogSelection,
        options: LogOptions,
        on_problem: Callable[[str], None],
    ) -> None:
        if options.grep:
            _check_search(options.grep)
        connection.refuse_new_feature(ReadLogsRequest(selection=selection))
        self._connection = connection
        self._selection = LogSelection()
        self._selection.CopyFrom(selection)
        self._selection.follow = options.follow
        self._merge = LogMerge(options)
        self._on_problem = on_problem

    @property
    def missing(self) -> list[LogSource]:
        """The tasks whose logs could not be read, or not to the end."""
        return self._merge.missing

    def __iter__(self) -> Generator[list[LogLine]]:
        retries = StreamRetries(self._connection)
        while True:
            # Root on a manager's machine may not do this on the other managers.
            index = 0 if self._connection.endpoints[0].is_local else self._connection.current()
            call = _Call(ContainersStub(self._connection.channel(index)), self._selection, retries.answered)
            try:
                with closing(call):
                    yield from self._read(call)
            except grpc.RpcError as error:
                retries.failed(index, error)
                self._merge.resume()
            else:
                return

    def _read(self, call: "_Call") -> Iterator[list[LogLine]]:
        merge = self._merge
        while not merge.is_over:
            for message in call.messages(gathers=merge.is_live):
                merge.take(message, time.monotonic())
            merge.tick(time.monotonic())
            if lines := merge.release(time.monotonic()):
                yield lines
            for request in merge.requests():
                call.send(request)
            for problem in merge.problems():
                self._on_problem(problem)


def _check_search(pattern: str) -> None:
    try:
        LogPattern(pattern)
    except PatternError as error:
        raise InvalidRequestError(str(error)) from None


class _Call:
    """A call of ReadLogs. A thread takes its messages, of which the manager sends only a few without being asked."""

    def __init__(self, stub: ContainersStub, selection: LogSelection, on_answer: Callable[[], None]) -> None:
        self._requests: queue.SimpleQueue[ReadLogsRequest | None] = queue.SimpleQueue()
        self._messages: queue.SimpleQueue[ReadLogsResponse | grpc.RpcError] = queue.SimpleQueue()
        self._on_answer = on_answer
        self.send(ReadLogsRequest(selection=selection))
        read = stub.ReadNodeLogs if selection.nodes else stub.ReadLogs
        if selection.HasField("routes"):
            read = stub.ReadRouteLogs
        self._call = read(iter(self._requests.get, None))
        threading.Thread(target=self._take, name="logs", daemon=True).start()

    def send(self, request: ReadLogsRequest) -> None:
        """Send a request."""
        self._requests.put(request)

    def messages(self, *, gathers: bool) -> Iterator[ReadLogsResponse]:
        """What has arrived, at least one message if there is one soon; with `gathers`, also what follows closely."""
        try:
            yield self._next(_POLL_INTERVAL_S)
            if gathers:
                time.sleep(_BATCH_WINDOW_S)
            while True:
                yield self._next(0.0)
        except queue.Empty:
            return

    def close(self) -> None:
        """End the call."""
        self._requests.put(None)
        self._call.cancel()  # type: ignore[no-untyped-call]  # as grpc-stubs has it

    def _next(self, timeout_s: float) -> ReadLogsResponse:
        message = self._messages.get(timeout=timeout_s) if timeout_s else self._messages.get_nowait()
        if isinstance(message, grpc.RpcError):
            raise message
        self._on_answer()
        return message

    def _take(self) -> None:
        try:
            for message in self._call:
                self._messages.put(message)
            self._messages.put(_Ended())
        except grpc.RpcError as error:
            self._messages.put(error)


class _Ended(grpc.RpcError):
    """The manager ended the call, because it stops."""

    def code(self) -> grpc.StatusCode:
        return grpc.StatusCode.UNAVAILABLE

    def details(self) -> str:
        return "The manager ended the call."
