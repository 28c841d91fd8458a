"""Holds the floating addresses that the leader has given to this node, and reports on all of them.

An address is in the kernel with a short lifetime that is renewed every second. So it outlasts a daemon that crashes
and starts again, and it goes by itself when the daemon stays dead.
"""

import asyncio
import contextlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import structlog
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.floating_pb2 import FloatingAssignment, FloatingReport
from swarm_api.naming import FLOATING_KEY

from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.floating import Place, place_of
from swarm_worker.floating.address import LocalAddress
from swarm_worker.floating.hook import HookRun
from swarm_worker.floating.interfaces import read_interfaces

LIFETIME_S = 10
_RENEWAL_S = 1.0
_MAX_LIFETIME_S = 24 * 3600
_LEAVING = Place(None, "leaves the cluster")

log = structlog.get_logger(__name__)


class FloatingAddresses:
    """This node's side of all floating addresses. It belongs to the loop that calls `run`."""

    def __init__(
        self,
        assignments: AssignmentSet,
        *,
        hook: str,
        node_address: str,
        hears_leader: Callable[[], bool],
        on_reports: Callable[[], None],
    ) -> None:
        self.reports: list[FloatingReport] = []
        self._assignments = assignments
        self._hook = hook
        self._fallback_address = node_address if hook else ""  # a provider's address is in no subnet of the machine
        self._hears_leader = hears_leader
        self._on_reports = on_reports
        self._addresses: dict[str, LocalAddress] = {}
        self._hook_runs: dict[tuple[str, int], HookRun] = {}  # by address and lease
        self._applied = FloatingAssignment()
        self._changed = asyncio.Event()
        self._thread = ThreadPoolExecutor(1, "floating")  # a renewal must not queue behind slow work
        self._lifetime_s = LIFETIME_S
        self._is_leaving = False

    async def run(self) -> None:
        """Work until cancelled. The addresses then stay for the rest of their lifetime."""
        try:
            while True:
                self._changed.clear()
                await self._renew()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_RENEWAL_S if self._has_work else None):
                        await self._changed.wait()
        finally:
            for run in self._hook_runs.values():
                run.task.cancel()
            self._hook_runs = {}
            for address in list(self._addresses.values()):
                address.stop_listening()

    def notice_assignments(self) -> None:
        """Act at once if the leader's last message has changed a floating address."""
        if self._assigned != self._applied:
            self._changed.set()

    async def keep_through_restart(self) -> None:
        """Have the kernel keep the addresses for as long as the leader waits for this daemon."""
        self._lifetime_s = min(max(LIFETIME_S, self._assigned.restart_grace.seconds + 1), _MAX_LIFETIME_S)
        await self._renew()

    async def leave(self) -> None:
        """Release all addresses for good, so that they move before the node's tasks stop."""
        self._is_leaving = True
        await self._renew()

    @property
    def _assigned(self) -> FloatingAssignment:
        return self._assignments.items.get(FLOATING_KEY, Assignment()).floating

    @property
    def _has_work(self) -> bool:
        return bool(self._assigned.addresses or self._addresses)

    async def _renew(self) -> None:
        if not self._has_work:
            return
        assigned = self._applied = self._assigned
        loop = asyncio.get_running_loop()
        try:
            reports = await loop.run_in_executor(self._thread, self._apply, assigned, self._hears_leader())
        except OSError as error:
            log.warning("the floating addresses could not be renewed", error=str(error))
            return
        if self._hook:
            self._match_hook_runs(assigned, reports)
        if reports != self.reports:
            self.reports = reports
            self._on_reports()

    def _apply(self, assigned: FloatingAssignment, hears_leader: bool) -> list[FloatingReport]:
        interfaces, reports = read_interfaces(), []
        for removed in self._addresses.keys() - {lease.address for lease in assigned.addresses}:
            self._addresses[removed].give_up(interfaces)
            del self._addresses[removed]
        for lease in assigned.addresses:
            address = self._addresses.setdefault(lease.address, LocalAddress(lease.address))
            place = _LEAVING if self._is_leaving else place_of(lease, interfaces, self._fallback_address)
            report = address.renew(lease, place, interfaces, lifetime_s=self._lifetime_s, hears_leader=hears_leader)
            reports.append(report)
        return reports

    def _match_hook_runs(self, assigned: FloatingAssignment, reports: list[FloatingReport]) -> None:
        """Have one run of the hook for each lease that is held, and note in the reports how far it is."""
        former, self._hook_runs = self._hook_runs, {}
        for lease, report in zip(assigned.addresses, reports, strict=True):
            if report.held:
                key, command = (lease.address, lease.lease), [self._hook, lease.address, assigned.node]
                run = former.pop(key) if key in former else HookRun(command, self._hears_leader)
                self._hook_runs[key] = run
                report.hook_pending, report.hook_failure = not run.task.done(), run.failure
        for run in former.values():
            run.task.cancel()
