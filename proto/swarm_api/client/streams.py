"""The streams of events, audit records and backups, and when a stream that broke is opened again."""

import json
import time
from collections.abc import Callable, Iterator

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.audit_pb2 import ReadAuditRequest
from swarm_api.audit_pb2_grpc import AuditStub
from swarm_api.backup_pb2 import BackupHead
from swarm_api.client.channel import ManagerConnection, refusal
from swarm_api.client.errors import NoManagerError
from swarm_api.client.manager_channel import is_retried
from swarm_api.control_pb2 import BackupMessage, BackupRequest
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.events_pb2 import ClusterEvent, ReadEventsRequest

TIMEOUT_S = 30.0
BACKOFF_S = 0.2


class StreamRetries:
    """The attempts to continue one stream, each on a manager that can be reached."""

    def __init__(self, connection: ManagerConnection, timeout_s: float = TIMEOUT_S) -> None:
        self._connection = connection
        self._timeout_s = timeout_s
        self._failing_since: float | None = None

    def answered(self) -> None:
        """A manager has sent a message."""
        self._failing_since = None

    def failed(self, index: int, error: grpc.RpcError) -> None:
        """Wait a moment after the stream from this endpoint broke.

        Raises a RequestError if the manager refused the request, and NoManagerError if no manager has answered since
        the first failure, `timeout_s` ago.
        """
        if not is_retried(error):
            raise refusal(error) from None
        self.try_another(index)

    def try_another(self, index: int) -> None:
        """Like `failed`, for an error that another manager may not have."""
        self._connection.failed(index)
        now = time.monotonic()
        if self._failing_since is None:
            self._failing_since = now
        if now - self._failing_since > self._timeout_s:
            raise NoManagerError(
                f"No manager has answered for {self._timeout_s:.0f} s; check them with 'swarm-cli info'."
            ) from None
        time.sleep(BACKOFF_S)


def read_events(
    connection: ManagerConnection, request: ReadEventsRequest, on_gap: Callable[[Timestamp], None]
) -> Iterator[ClusterEvent]:
    """The events that match, each once; a stream that breaks is continued on another manager.

    `on_gap` is called with the time of the oldest event that is kept when earlier ones were asked for.  Raises
    NoManagerError when no manager has answered for 30 s, and RequestError when one refuses.
    """
    retries = StreamRetries(connection)
    last_at = Timestamp()
    while True:
        index = connection.current()
        try:
            for message in connection.stub(index).ReadEvents(request):
                retries.answered()
                if message.HasField("kept_since"):
                    on_gap(message.kept_since)
                for event in message.events:
                    request.after, last_at = event.position, event.at
                    yield event
                request.after = message.position
                if message.complete:
                    return
        except grpc.RpcError as error:
            if error.code() is grpc.StatusCode.OUT_OF_RANGE and request.HasField("after"):
                # The cluster was restored, and positions count from the backup's: continue by time.
                request.ClearField("after")
                if last_at.seconds:
                    request.since.FromNanoseconds(last_at.ToNanoseconds() + 1)
                continue
            retries.failed(index, error)
        else:
            time.sleep(BACKOFF_S)  # the manager ended the stream because it is stopping


def read_audit(connection: ManagerConnection, request: ReadAuditRequest) -> Iterator[bytes]:
    """The lines that match, each once; a stream that breaks is continued on another manager.

    Raises NoManagerError when none has answered for 30 s, and RequestError when one refuses.
    """
    retries = StreamRetries(connection)
    while True:
        index = connection.current()
        try:
            for message in AuditStub(connection.channel(index)).ReadAudit(request):
                retries.answered()
                for line in message.lines:
                    request.after = json.loads(line)["position"]
                    yield line
        except grpc.RpcError as error:
            retries.failed(index, error)
        else:
            return


def read_backup(stub: ControlStub) -> tuple[BackupHead, Iterator[bytes]]:
    """The header and the state; both raise NoManagerError when the manager stops, and RequestError when it refuses."""
    messages = _backup_messages(stub)
    first = next(messages, None)
    if first is None:
        raise NoManagerError("The manager ended the backup before it began; try again.")
    return first.head, (message.state for message in messages)


def _backup_messages(stub: ControlStub) -> Iterator[BackupMessage]:
    try:
        yield from stub.Backup(BackupRequest())
    except grpc.RpcError as error:
        if is_retried(error):
            raise NoManagerError(f"The backup broke off and is incomplete ({error.details()}); run it again.") from None
        raise refusal(error) from None
