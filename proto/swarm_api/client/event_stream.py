"""The stream of the cluster's events."""

import time
from collections.abc import Callable, Iterator

import grpc
from google.protobuf.timestamp_pb2 import Timestamp

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.stream_retries import BACKOFF_S, StreamRetries
from swarm_api.events_pb2 import ClusterEvent, ReadEventsRequest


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
