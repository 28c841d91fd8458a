"""Writes the task states that workers report to the replicated state: one commit for a batch of reports.

A report is acknowledged when it is committed.  Reports are merged with the state when they are proposed, so one that
is late, repeated or out of order changes nothing, and a batch can be merged again after a conflict.
"""

import asyncio
from dataclasses import dataclass, field

import structlog
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.dispatcher_pb2 import TaskReport
from swarm_api.objects_pb2 import NodeDescription
from swarm_api.runtime._restarts import note_failure
from swarm_api.store_pb2 import Change

from swarm_manager.core.cluster import absence
from swarm_manager.core.state import status
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import LEADERSHIP_LOST, ManagerError, NotLeaderError, OutcomeUnknownError, RefusedError
from swarm_manager.store.change_sets import change_set, split_changes
from swarm_manager.store.interface import Committed, Store

_log = structlog.get_logger("reports")
# Longer when many nodes report: with a commit for every few reports, all of them would wait longer.
_BATCH_WINDOW_S = 0.012
_BATCH_WINDOW_PER_NODE_S = 0.001
_BATCH_SIZE_BYTES = 32 * 1024  # of the reports that are committed and acknowledged together
_ATTEMPTS = 20


@dataclass(slots=True)
class _FromNode:
    reports: list[TaskReport] = field(default_factory=list)
    description: NodeDescription | None = None
    address: str = ""
    leaves: bool = False
    restarts: bool = False
    waiting: list["asyncio.Future[None]"] = field(default_factory=list)


class Reports:
    """Collects reports for a short time and commits them together."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._gathered: dict[str, _FromNode] = {}
        self._committing: dict[str, _FromNode] = {}
        self._arrived = asyncio.Event()

    async def register(self, node_id: str, description: NodeDescription, address: str) -> None:
        """Return when the node is READY with this description and address: without waiting, if it is so already."""
        may_change = node_id in self._gathered or node_id in self._committing
        now = self._store.clock.read().now
        if may_change or status.node_seen(self._store.snapshot, node_id, description, address, now):
            await self.submit(node_id, [], description, address)

    async def submit(
        self,
        node_id: str,
        reports: list[TaskReport],
        description: NodeDescription | None = None,
        address: str = "",
        *,
        leaves: bool = False,
        restarts: bool = False,
    ) -> None:
        """Return when the reports are committed.

        A node that sends its description is READY from then on; one that `leaves` is DOWN, and one that `restarts`
        is expected back.
        """
        node = self._gathered.setdefault(node_id, _FromNode())
        node.reports.extend(reports)
        if description is not None:
            node.description, node.address = description, address
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        node.leaves = node.leaves or leaves
        node.restarts = restarts
        node.waiting.append(done)
        self._arrived.set()
        await done

    async def run(self, term: int) -> None:
        """Commit reports until cancelled: the first at once, later ones when their batch closes."""
        clock = asyncio.get_running_loop().time
        not_before = clock()
        while True:
            await self._arrived.wait()
            await asyncio.sleep(max(0.0, not_before - clock()))
            self._arrived.clear()
            gathered, self._gathered = self._gathered, {}
            self._committing = gathered
            not_before = clock() + _BATCH_WINDOW_S + len(gathered) * _BATCH_WINDOW_PER_NODE_S
            try:
                for batch in _batches(gathered):
                    await self._commit_or_fail(batch, term)
            finally:  # no caller may wait forever, whatever happened
                self._committing = {}
                _complete(gathered, NotLeaderError("The report was not committed; report again."))

    def abandon(self, reason: ManagerError) -> None:
        """This manager has lost its leadership: fail all calls, so that the nodes report to the new leader."""
        gathered, self._gathered = self._gathered, {}
        _complete(gathered, reason)

    async def _commit_or_fail(self, batch: dict[str, _FromNode], term: int) -> None:
        try:
            await self._commit(batch, term)
        except Exception as error:  # noqa: BLE001 - the nodes get it as their answer
            may_be_of_one_node = isinstance(error, RefusedError) or not isinstance(error, ManagerError)
            if len(batch) > 1 and may_be_of_one_node:
                for node_id, node in batch.items():  # one node's bad report must not stop the others
                    await self._commit_or_fail({node_id: node}, term)
            elif isinstance(error, ManagerError):
                _complete(batch, error)
            else:
                note_failure("reports", error, f"node {next(iter(batch))}")
                _complete(batch, OutcomeUnknownError("The leader failed on this report; its log has the details."))
        except asyncio.CancelledError:
            _complete(batch, NotLeaderError(LEADERSHIP_LOST))
            raise
        else:
            _complete(batch)

    async def _commit(self, batch: dict[str, _FromNode], term: int) -> None:
        for _ in range(_ATTEMPTS):
            changes = _merged(self._store.snapshot, batch, self._store.clock.read().now)
            if await self._propose(changes, term):
                return
        raise OutcomeUnknownError("The report could not be committed; report again.")

    async def _propose(self, changes: list[Change], term: int) -> bool:
        """Whether everything was committed; if not, merge again, because what was committed then changes nothing."""
        for entry in split_changes(changes):
            try:
                outcome = await self._store.propose(change_set(entry), term)
            except OutcomeUnknownError:
                return False
            if isinstance(outcome, Committed):
                continue
            if outcome.stale:
                return False
            _log.error("the state refused a report", reason=outcome.reason)
            raise RefusedError(outcome.reason)
        return True


def _batches(gathered: dict[str, _FromNode]) -> list[dict[str, _FromNode]]:
    batches: list[dict[str, _FromNode]] = []
    size_bytes = 0
    for node_id, node in gathered.items():
        own_bytes = sum(report.ByteSize() for report in node.reports)
        if not batches or size_bytes + own_bytes > _BATCH_SIZE_BYTES:
            batches.append({})
            size_bytes = 0
        batches[-1][node_id] = node
        size_bytes += own_bytes
    return batches


def _merged(view: View, batch: dict[str, _FromNode], now: Timestamp) -> list[Change]:
    changes: list[Change] = []
    for node_id, node in batch.items():
        first = len(changes)
        # One change of the node at most: a second would conflict with the first, and fail the whole batch.
        if node.leaves:
            changes += status.node_left(view, node_id, now)
        elif node.restarts:
            changes += absence.announced(view, node_id, now)
        elif node.description is not None:
            changes += status.node_seen(view, node_id, node.description, node.address, now)
        if node.reports:
            changed = {change.id for change in changes[first:]}  # also tasks, after a reboot
            reports = (report for report in node.reports if report.task_id not in changed)
            changes += status.merge_reports(view, node_id, reports, now)
    return changes


def _complete(batch: dict[str, _FromNode], error: ManagerError | None = None) -> None:
    """Answer the calls that wait for this batch."""
    for waiting in [future for node in batch.values() for future in node.waiting if not future.done()]:
        if error is None:
            waiting.set_result(None)
        else:
            waiting.set_exception(error)
