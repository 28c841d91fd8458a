"""An engine that hangs holds up no change of the assignments."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Iterable

from swarm_api.dispatcher_pb2 import Assignment
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.net.engine_networks import NetworkDriver
from swarm_worker.net.errors import Problem
from swarm_worker.net.reconciler import NetworkReconciler
from swarm_worker.net.steps import Steps
from swarm_worker.net.timeout_driver import TimeoutDriver

from tests.unit.worker.fakes import FakeNetwork
from tests.unit.worker.waiting import until


class HangingEngine(NetworkDriver):
    def __init__(self) -> None:
        self.calls = 0
        self.answers = threading.Event()

    def network_ids(self) -> list[str]:
        self.calls += 1
        self.answers.wait()
        return ["one"]


def test_changes_pass_a_call_that_hangs_and_all_is_checked_when_it_has_ended() -> None:
    engine = HangingEngine()
    driver = TimeoutDriver(engine, lambda: network.invalidate(), timeout_s=0)

    class Asking(FakeNetwork):
        def set_timeouts(self, retry: Callable[[], object] | None) -> None:
            driver.set_timeouts(retry)

        def apply(self, assignments: Iterable[Assignment], *, confirmed: bool) -> list[Problem]:
            self.log.append(f"found {Steps().get(driver.network_ids)}")
            return []

    network = Asking()

    async def scenario() -> None:
        reconciler = NetworkReconciler(network, AssignmentSet(), lambda _: None)
        running = asyncio.create_task(reconciler.run())
        try:
            reconciler.invalidate()
            await until(lambda: engine.calls == 1)
            assert network.log == ["invalidate"]
            reconciler.trigger()
            await until(lambda: network.log[1:] == ["found None", "found None"])
            assert engine.calls == 1
        finally:
            engine.answers.set()
        await until(lambda: {"invalidate", "found ['one']"} <= set(network.log[3:]))
        running.cancel()

    asyncio.run(scenario())
