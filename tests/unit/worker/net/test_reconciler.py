"""When the node's networking is applied."""

from __future__ import annotations

import asyncio
import os
import socket
import struct
import threading
from collections.abc import Iterable, Sequence
from typing import Any

import pytest
from swarm_api.dispatcher_pb2 import Assignment
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.events import NetworksApplied
from swarm_worker.net import reconciler
from swarm_worker.net.firewall.watch import FirewallWatch
from swarm_worker.net.kernel.port_watch import PortWatch
from swarm_worker.net.reconciler import NetworkReconciler

from tests.unit.worker.fakes import FakeNetwork
from tests.unit.worker.waiting import until

pytestmark = pytest.mark.long


class FakeWatch(FirewallWatch):
    """Announces what is written to its pipe: `!` concerns us, and `x` is a flush."""

    must_be_polled = False

    def __init__(self) -> None:
        self._reader, self.writer = os.pipe2(os.O_NONBLOCK)

    def fileno(self) -> int:
        return self._reader

    def read(self) -> bool:
        try:
            return b"!" in os.read(self._reader, 100)
        except BlockingIOError:
            return False

    def read_flushes(self) -> bool:
        try:
            return b"x" in os.read(self._reader, 100)
        except BlockingIOError:
            return False


def test_a_foreign_change_of_the_firewall_is_repaired_at_once() -> None:
    async def scenario() -> list[str]:
        network, watch = FakeNetwork(), FakeWatch()
        network.firewall_watch = watch
        running = asyncio.create_task(NetworkReconciler(network, AssignmentSet(), lambda _: None).run())
        await asyncio.sleep(0)
        os.write(watch.writer, b".")
        await asyncio.sleep(0.01)
        os.write(watch.writer, b"!")
        await until(lambda: len(network.log) == 2)
        running.cancel()
        return network.log

    assert asyncio.run(scenario()) == ["invalidate", "apply 0"]


def test_a_change_that_is_not_announced_is_found_by_polling() -> None:
    class Silent(FakeWatch):
        must_be_polled = True
        changes = iter([False, True])

        def read(self) -> bool:
            return next(self.changes, False)

    async def scenario() -> list[str]:
        network = FakeNetwork(firewall_watch=Silent())
        running = asyncio.create_task(NetworkReconciler(network, AssignmentSet(), lambda _: None).run())
        await until(lambda: "apply 0" in network.log)
        running.cancel()
        return network.log

    assert asyncio.run(scenario()) == ["invalidate", "apply 0"]


def test_the_listener_learns_that_networking_is_late_and_when_it_is_done(monkeypatch: pytest.MonkeyPatch) -> None:
    has_event = threading.Event()
    lateness: list[bool] = []

    class Slow(FakeNetwork):
        def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> Sequence[Any]:
            has_event.wait(15)
            return super().apply(assignments, confirmed=confirmed)

    def listen(event: NetworksApplied) -> None:
        lateness.append(event.is_late)
        has_event.set()

    async def scenario() -> None:
        reconciler = NetworkReconciler(Slow(), AssignmentSet(), listen)
        running = asyncio.create_task(reconciler.run())
        reconciler.trigger()
        await until(lambda: lateness == [True, False])
        running.cancel()

    monkeypatch.setattr(reconciler, "STOP_TIMEOUT_S", 0)
    asyncio.run(scenario())


@pytest.mark.parametrize("kind", [16, 17], ids=["RTM_NEWLINK", "RTM_DELLINK"])
def test_the_networking_is_applied_when_a_port_comes_or_goes(monkeypatch: pytest.MonkeyPatch, kind: int) -> None:
    class Ports(PortWatch):
        def __init__(self) -> None:
            self._socket, self.kernel = socket.socketpair(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)

    async def scenario() -> None:
        network = FakeNetwork(port_watch=(watch := Ports()))
        running = asyncio.create_task(NetworkReconciler(network, AssignmentSet(), lambda _: None).run())
        watch.kernel.send(struct.pack("=IH10x", 16, kind))
        await until(lambda: network.log == ["apply 0"])
        running.cancel()
        watch.close()
        watch.kernel.close()

    monkeypatch.setattr(reconciler, "POLL_INTERVAL_S", 3600)
    asyncio.run(scenario())


def test_what_another_program_changes_during_a_repair_is_repaired_too() -> None:
    watch = FakeWatch()

    class Disturbed(FakeNetwork):
        def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> Sequence[Any]:
            if len(self.log) == 1:
                os.write(watch.writer, b"!")
            return super().apply(assignments, confirmed=confirmed)

    async def scenario() -> None:
        network = Disturbed()
        network.firewall_watch = watch
        running = asyncio.create_task(NetworkReconciler(network, AssignmentSet(), lambda _: None).run())
        await asyncio.sleep(0)
        os.write(watch.writer, b"!")
        await until(lambda: network.log.count("invalidate") == 2 and network.log[-1] == "apply 0")
        running.cancel()

    asyncio.run(scenario())


def test_a_flush_in_the_middle_of_an_ordinary_change_is_repaired() -> None:
    watch = FakeWatch()

    class Disturbed(FakeNetwork):
        def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> Sequence[Any]:
            if not self.log:
                os.write(watch.writer, b"!x")
            return super().apply(assignments, confirmed=confirmed)

    async def scenario() -> None:
        network = Disturbed(firewall_watch=watch)
        reconciler = NetworkReconciler(network, AssignmentSet(), lambda _: None)
        running = asyncio.create_task(reconciler.run())
        reconciler.trigger()
        await until(lambda: network.log[:3] == ["apply 0", "invalidate", "apply 0"])
        running.cancel()

    asyncio.run(scenario())


def test_a_flush_is_noticed_while_a_check_waits_for_the_engine() -> None:
    watch, gives_up = FakeWatch(), threading.Event()

    class Hanging(FakeNetwork):
        def set_timeouts(self, retry: object) -> None:
            if retry:
                gives_up.set()

        def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> Sequence[Any]:
            os.write(watch.writer, b"x")
            self.log.append("gave up" if gives_up.wait(10) else "waited")
            return []

    async def scenario() -> list[str]:
        network = Hanging(firewall_watch=watch)
        reconciler = NetworkReconciler(network, AssignmentSet(), lambda _: None)
        running = asyncio.create_task(reconciler.run())
        reconciler.invalidate()
        await until(lambda: "gave up" in network.log)
        running.cancel()
        return network.log

    assert "waited" not in asyncio.run(scenario())


def test_nothing_is_written_again_once_the_machine_has_left() -> None:
    async def scenario() -> list[str]:
        network, watch = FakeNetwork(), FakeWatch()
        network.firewall_watch = watch
        reconciler = NetworkReconciler(network, AssignmentSet(), lambda _: None)
        running = asyncio.create_task(reconciler.run())
        await asyncio.sleep(0)
        await reconciler.leave()
        os.write(watch.writer, b"!")  # the kernel announces that the guard was removed
        reconciler.trigger()
        async with asyncio.timeout(15):
            await running
        return network.log

    assert asyncio.run(scenario()) == ["invalidate", "apply 0", "leave"]
