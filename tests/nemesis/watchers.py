"""Clients that watch all through a run, now through this manager and now through that one."""

import math
import random
import time
from collections.abc import Iterator
from concurrent.futures import Future

import grpc
from swarm_api import control_pb2 as api
from swarm_api.client.manager_channel import is_retried
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.objects_pb2 import ObjectKind
from swarm_api.text.enums import label

from tests.linearizability.watches import Change, Seen
from tests.nemesis.reach import Managers, Settings
from tests.nemesis.recording import Complaint, Recorder

WATCH_S = 4.0  # at most through one manager
INTERVAL_S = 0.05
LAST_MESSAGE_S = 30.0
TAG = "tag"


class Watcher:
    """One client, which sees the objects of all."""

    def __init__(self, name: str, settings: Settings, recorder: Recorder) -> None:
        self._name = name
        self._rng = random.Random(f"{settings.seed} {name}")
        self._managers = Managers(settings.managers, settings.own, self._rng)
        self._filter = api.Filter(name_prefixes=[settings.prefix])
        self._recorder = recorder
        self._version = 0
        self._beginnings = 0
        self._too_old: set[str] = set()  # managers that no longer know what came after our version

    def work(self, last_version: Future[int]) -> None:
        """Watch until everything up to the last version was seen, once that is known."""
        late_at = math.inf
        while not self._is_through(last_version):
            if last_version.done():
                late_at = min(late_at, time.monotonic() + LAST_MESSAGE_S)
            if time.monotonic() > late_at:
                what = f"a watch up to version {last_version.result()}, and came no further than {self._version}"
                self._recorder.complaint(Complaint("no manager", what, 0.0, LAST_MESSAGE_S, is_late=False))
                return
            manager, stub = self._managers.any()
            try:
                for message in self._messages(stub):
                    self._note(message)
                    if self._is_through(last_version):
                        return
            except grpc.RpcError as error:
                self._failed(manager, error)
            time.sleep(INTERVAL_S)

    def _is_through(self, last_version: Future[int]) -> bool:
        return last_version.done() and self._version >= last_version.result()

    def _messages(self, stub: ControlStub) -> Iterator[api.WatchMessage]:
        kinds = [ObjectKind.OBJECT_KIND_SERVICE]
        request = api.WatchRequest(kinds=kinds, filter=self._filter, resume_from=self._version)
        yield from stub.Watch(request, timeout=self._rng.uniform(0.2, 1.0) * WATCH_S)

    def _note(self, message: api.WatchMessage) -> None:
        self._too_old.clear()
        if not self._version:
            self._beginnings += 1
        changes = tuple(_change(event) for event in message.events)
        self._recorder.seen(Seen(f"{self._name}/{self._beginnings}", message.version, changes))
        self._version = message.version

    def _failed(self, manager: str, error: grpc.RpcError) -> None:
        if error.code() is grpc.StatusCode.OUT_OF_RANGE:
            self._too_old.add(manager)
            if len(self._too_old) == len(self._managers.all()):
                self._version = 0  # as a client that lists again
        elif not is_retried(error):
            now = time.monotonic()
            what = f"Watch: {error.code().name} {error.details()}"
            self._recorder.complaint(Complaint(manager, what, now, now, is_late=False))


def _change(event: api.WatchEvent) -> Change:
    annotations = event.object.service.spec.annotations
    return label(api.WatchEvent.Action, event.action), annotations.name, dict(annotations.labels).get(TAG, "")
