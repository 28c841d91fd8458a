"""The stream of changes, without gaps when managers fail.

Each message has the version that the reader has reached with it.  When the stream breaks, it is opened again from that
version, on any manager that answers, so that no change is lost or repeated.  A manager that restarted or lagged may not
remember so far back; then the others are asked, and the version is too old only when none of them does.
"""

import contextlib
import time
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

import grpc

from swarm_api.client.channel import ManagerConnection
from swarm_api.client.streams import BACKOFF_S, TIMEOUT_S, StreamRetries
from swarm_api.control_pb2 import Filter, WatchEvent, WatchMessage, WatchRequest
from swarm_api.kinds import Stored, unwrap
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.text.enums import from_label, label


@dataclass(frozen=True, slots=True)
class Change:
    """One change of one object."""

    action: str  #: `create`, `update` or `remove`
    kind: str  #: such as `service`; `swarm_api.kinds` has all
    object: Stored  #: after the change; the last state when removed
    old_object: Stored | None  #: before an update
    version: int  #: to resume after this change's message
    at_s: float  #: Unix time of the commit


class Watch:
    """An iterator over changes.  `version` is the last version seen; `close` ends it, from any thread.

    Raises OutdatedError when the version to resume from is too old (list the objects again, then watch), and
    NoManagerError when no manager has answered for `timeout_s` seconds.
    """

    def __init__(
        self,
        connection: ManagerConnection,
        kinds: Iterable[str] = (),
        *,
        resume_from: int = 0,
        filter: Filter | None = None,  # noqa: A002 - the field's name in the API
        timeout_s: float = TIMEOUT_S,
    ) -> None:
        self._connection = connection
        self._kinds = [from_label(ObjectKind, kind) for kind in kinds]
        self._filter = filter
        self._retries = StreamRetries(connection, timeout_s)
        self._call: grpc.CallIterator[WatchMessage] | None = None
        self._is_closed = False
        self._stepped: Iterator[Change] | None = None  # what `next` reads from
        self.version = resume_from

    def __iter__(self) -> Iterator[Change]:
        # A loop has a stream of its own, which ends with the loop, unless it continues where `next` was.
        return self._stepped or self._read_changes()

    def __next__(self) -> Change:
        self._stepped = iter(self)
        try:
            return next(self._stepped)
        except BaseException:
            self._stepped = None  # an error ends a generator, but the watch goes on from its version
            raise

    def _read_changes(self) -> Iterator[Change]:
        for message in self.messages():
            yield from (change for event in message.events if (change := _change(event, message)))

    def messages(self) -> Iterator[WatchMessage]:
        """The raw messages; the first after each (re)connect has no events and says that the watch has begun."""
        forgetful: set[int] = set()  # endpoints that do not remember our version
        while not self._is_closed:
            index = self._connection.current()
            try:
                for message in self._open(index):
                    self._retries.answered()
                    forgetful.clear()
                    self.version = max(self.version, message.version)
                    yield message
                time.sleep(BACKOFF_S)  # the manager ended the stream because it is stopping
            except grpc.RpcError as error:
                if self._is_closed:
                    return
                if (
                    error.code() is grpc.StatusCode.OUT_OF_RANGE
                    and self._connection.has_others
                    and index not in forgetful
                ):
                    forgetful.add(index)
                    self._retries.try_another(index)
                else:
                    self._retries.failed(index, error)

    def _open(self, index: int) -> Iterator[WatchMessage]:
        request = WatchRequest(kinds=self._kinds, resume_from=self.version, filter=self._filter)
        self._call = self._connection.stub(index).Watch(request)
        if self._is_closed:  # by another thread, which did not see this call
            self._call.cancel()  # type: ignore[no-untyped-call]  # as grpc-stubs has it
        return iter(self._call)

    def close(self) -> None:
        """End the iteration; a thread that waits in it returns."""
        self._is_closed = True
        if self._call is not None:
            with contextlib.suppress(ValueError):  # the channel was closed before us
                self._call.cancel()  # type: ignore[no-untyped-call]  # as grpc-stubs has it


def _change(event: WatchEvent, message: WatchMessage) -> Change | None:
    found, old = unwrap(event.object), unwrap(event.old_object)
    current = found or old
    if current is None:
        return None
    kind, obj = current
    action = label(WatchEvent.Action, event.action)
    at_s = message.at.seconds + message.at.nanos / 1e9
    return Change(action, kind.noun, obj, old[1] if old else None, message.version, at_s)
