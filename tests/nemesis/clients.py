"""Clients that write down what they asked for and saw: `python -m tests.nemesis.clients SETTINGS`.

SETTINGS is JSON: see `reach.Settings`.  They work until the end of stdin; then every object is read once more, through
the managers in turn, and the last line written is `end`.  The objects are services without replicas: the Control API
creates them by unique names, updates them on condition of a version, removes them in two steps, and reads them.
Others watch (watchers.py), call with void certificates (outcasts.py), or lose their rights while they work
(dismissals.py).

An answer may be lost.  Then a client either asks again with the same request id, through any manager, or gives up and
writes the outcome down as unknown.  A refusal that follows a lost answer says nothing of the first attempt, which may
still be on its way: that outcome is unknown, too.
"""

import contextlib
import itertools
import json
import math
import random
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from pathlib import Path
from typing import Any, Protocol

import grpc
from swarm_api import control_pb2 as api
from swarm_api.client.client import replicated
from swarm_api.client.manager_channel import is_retried
from swarm_api.control_pb2_grpc import ControlStub
from swarm_api.ids import new_id
from swarm_api.objects_pb2 import Service
from swarm_api.specs_pb2 import ServiceSpec

from tests.linearizability.history import Operation, Outcome, Verb
from tests.linearizability.prefix import StaleRead
from tests.nemesis.dismissals import Dismissal
from tests.nemesis.outcasts import Intruder, put_out
from tests.nemesis.pool import Pool, Shared
from tests.nemesis.reach import Managers, Settings
from tests.nemesis.recording import Complaint, Recorder
from tests.nemesis.watchers import Watcher

DEADLINE_S = 10.0  # more than any manager may take to answer something
RETRY_FOR_S = 20.0
FINAL_TRIES_S = 30.0
TAG = "tag"
WATCHERS = 3
INTERVAL_S = 0.02  # a client's own time between requests
REFUSALS = {
    grpc.StatusCode.ALREADY_EXISTS: Outcome.TAKEN,
    grpc.StatusCode.ABORTED: Outcome.CONFLICT,
    grpc.StatusCode.NOT_FOUND: Outcome.ABSENT,
    grpc.StatusCode.FAILED_PRECONDITION: Outcome.LEAVING,
}


class Unanswered(Exception):
    """No manager said what became of the request."""


class Refused(Exception):
    """It had no effect, and the model has no word for why (a full disk)."""


class Worker(Protocol):
    """Anyone who works all through a run."""

    def work(self, stop: threading.Event) -> None: ...


class Client:
    """One client: one request after the other."""

    def __init__(self, name: str, settings: Settings, pool: Pool, recorder: Recorder) -> None:
        self.name = name
        self._settings = settings
        self._rng = random.Random(f"{settings.seed} {name}")
        self._managers = Managers(settings.managers, settings.own, self._rng)
        self._copies = Managers(settings.sockets, None, self._rng)
        self._pool = pool
        self._recorder = recorder

    def work(self, stop: threading.Event) -> None:
        """Until told to stop."""
        while not stop.wait(self._rng.random() * INTERVAL_S):
            shared = self._pool.pick(self._rng)
            act = self._rng.choices(
                [self._create, self._update, self._remove, self._read, self._look], weights=(3, 9, 1, 9, 2)
            )[0]
            act(shared)

    # ---------------------------------------------------------------------------------------- requests

    def _create(self, shared: Shared) -> None:
        spec = _spec(shared.name, tag := self._tag())
        request = api.CreateServiceRequest(spec=spec, request_id=new_id())
        self._write(shared, Verb.CREATE, lambda stub: stub.CreateService, request, tag)

    def _update(self, shared: Shared) -> None:
        if not shared.last_seen:
            self._read(shared)
            return
        old = self._rng.choices([shared.last_seen[0], shared.last_seen[-1]], weights=(1, 6))[0]
        request = api.UpdateServiceRequest(
            id=shared.name, version=old.meta.version, spec=_spec(shared.name, tag := self._tag()), request_id=new_id()
        )
        self._write(shared, Verb.UPDATE, lambda stub: stub.UpdateService, request, tag, expected=_tag_of(old))

    def _remove(self, shared: Shared) -> None:
        request = api.RemoveRequest(id=shared.name, request_id=new_id())
        self._write(shared, Verb.DELETE, lambda stub: stub.RemoveService, request, "")

    def _read(self, shared: Shared) -> None:
        manager, stub = (self._copies if self._settings.stale_reads else self._managers).any()
        self.read_through(manager, stub, shared)

    def read_through(self, manager: str, stub: ControlStub, shared: Shared) -> bool:
        """Read one object through one manager; False: it did not say."""
        request = api.GetRequest(id=shared.name, stale=self._settings.stale_reads)
        invoked = time.monotonic()
        try:
            service = self._ask(manager, stub.GetService, request).service
        except grpc.RpcError as error:
            if error.code() is not grpc.StatusCode.NOT_FOUND:
                return False
            self._note(shared, Verb.READ, Outcome.ABSENT, invoked)
            return True
        self._saw(shared, service, invoked)
        return True

    def _look(self, shared: Shared) -> None:
        """See all objects as one manager has them."""
        del shared
        manager, stub = self._copies.any()
        invoked = time.monotonic()
        try:
            own = api.Filter(name_prefixes=[self._settings.prefix])
            services = self._ask(manager, stub.ListServices, api.ListRequest(filter=own, stale=True)).services
        except grpc.RpcError:
            return  # it is down, or starts: there is nothing to see
        seen = {s.spec.annotations.name: (_tag_of(s), s.spec_version.index) for s in services}
        self._recorder.stale(StaleRead(manager, invoked, time.monotonic(), seen))

    # ----------------------------------------------------------------------------------------- writing

    def _write(
        self,
        shared: Shared,
        verb: Verb,
        method: Callable[[ControlStub], Any],
        request: Any,
        tag: str,
        expected: str = "",
    ) -> None:
        """Send a write to the end, and write down what is known of it."""
        invoked = time.monotonic()
        try:
            outcome, answer = self._settle(method, request)
        except Unanswered:
            shared.doubtful += 1
            self._note(shared, verb, Outcome.UNKNOWN, invoked, tag, expected)
            return
        except Refused:
            return
        service = getattr(answer, "service", None)
        version = service.spec_version.index if service is not None and _tag_of(service) == tag else 0
        self._note(shared, verb, outcome, invoked, tag if outcome is Outcome.OK else "", expected, version)
        if service is not None and _tag_of(service):  # it shows somebody's later write, or only the id of what is gone
            self._saw(shared, service, invoked)

    def _settle(self, method: Callable[[ControlStub], Any], request: Any) -> tuple[Outcome, Any]:
        """The outcome of a write, in as many attempts as it takes or this client has patience for."""
        persistent = self._rng.random() < 0.6
        give_up_at = time.monotonic() + RETRY_FOR_S
        lost = False
        while True:
            manager, stub = self._managers.any()
            try:
                return Outcome.OK, self._ask(manager, method(stub), request)
            except grpc.RpcError as error:
                if error.code() in REFUSALS and not lost:
                    return REFUSALS[error.code()], None
                if error.code() is grpc.StatusCode.RESOURCE_EXHAUSTED and not lost:
                    raise Refused from error
                lost = True
                if not persistent or not is_retried(error) or time.monotonic() > give_up_at:
                    raise Unanswered from error
                time.sleep(INTERVAL_S)

    def _ask(self, manager: str, method: Any, request: Any) -> Any:
        invoked = time.monotonic()
        try:
            return method(request, timeout=DEADLINE_S)
        except grpc.RpcError as error:
            is_late = error.code() is grpc.StatusCode.DEADLINE_EXCEEDED
            if is_late or not (is_retried(error) or error.code() in (*REFUSALS, grpc.StatusCode.RESOURCE_EXHAUSTED)):
                what = f"{type(request).__name__}: {error.code().name} {error.details()}"
                self._recorder.complaint(Complaint(manager, what, invoked, time.monotonic(), is_late))
            raise

    # ---------------------------------------------------------------------------------------- recording

    def _saw(self, shared: Shared, service: Service, invoked: float) -> None:
        shared.note(service)
        self._note(shared, Verb.READ, Outcome.OK, invoked, _tag_of(service), version=service.spec_version.index)

    def _note(
        self,
        shared: Shared,
        verb: Verb,
        outcome: Outcome,
        invoked: float,
        tag: str = "",
        expected: str = "",
        version: int = 0,
    ) -> None:
        returned = math.inf if outcome is Outcome.UNKNOWN else time.monotonic()
        operation = Operation(shared.name, verb, outcome, invoked, returned, tag, expected, version, self.name)
        self._recorder.operation(operation)

    def _tag(self) -> str:
        return new_id()[:12]

    def last_version(self) -> int:
        """A version that covers all writes that were acknowledged before this call; 0 when no manager says one."""
        deadline = time.monotonic() + FINAL_TRIES_S
        while time.monotonic() < deadline:
            with contextlib.suppress(grpc.RpcError):
                watch: Any = self._managers.any()[1].Watch(api.WatchRequest(), timeout=DEADLINE_S)
                return int(next(watch).version)
        return 0

    def final_reads(self, names: list[str]) -> bool:
        """Read every object, through the managers in turn, as often as it takes; False when one does not answer."""
        deadline = time.monotonic() + FINAL_TRIES_S
        for (manager, stub), name in zip(itertools.cycle(self._managers.all()), names, strict=False):
            while not self.read_through(manager, stub, Shared(name)):
                if time.monotonic() > deadline:
                    return False
                time.sleep(INTERVAL_S)
        return True


def _spec(name: str, tag: str) -> ServiceSpec:
    spec = replicated(name, "busybox", replicas=0)
    spec.annotations.labels[TAG] = tag
    return spec


def _tag_of(service: Service) -> str:
    return str(dict(service.spec.annotations.labels).get(TAG, ""))


def main() -> int:
    """Work until the end of stdin, look once more, say `end`."""
    settings = Settings(**json.loads(sys.argv[1]))
    pool, stop = Pool(settings.prefix), threading.Event()
    outcasts = put_out(next(iter(settings.managers.values())), settings.own)
    with Path(settings.output).open("w") as file:
        recorder, last_version = Recorder(file), Future[int]()
        clients = [Client(f"client-{n}", settings, pool, recorder) for n in range(settings.clients)]
        intruders = [Intruder(outcast, settings, recorder) for outcast in outcasts]
        workers: list[Worker] = [*clients, *intruders, Dismissal(settings, recorder)]
        watchers = [Watcher(f"watcher-{n}", settings, recorder) for n in range(WATCHERS)]
        with ThreadPoolExecutor(len(workers) + len(watchers)) as threads:
            watching = [threads.submit(watcher.work, last_version) for watcher in watchers]
            working = [threads.submit(worker.work, stop) for worker in workers]
            try:
                sys.stdin.read()
                stop.set()
                for worker in working:
                    worker.result()  # whatever ended one before its time ends us, without `end`
                is_complete = clients[0].final_reads(pool.names())
            finally:
                stop.set()
                last_version.set_result(clients[0].last_version())
            for watcher in watching:
                watcher.result()
        if not is_complete:
            return 1
        recorder.end()
    return 0


if __name__ == "__main__":
    sys.exit(main())
