"""The worker's side: runs the drain's process while there is a drain, and says how it does.

The process is apart so that parsing lines delays no heartbeat, and so that a node without a drain loads none of it.
"""

import asyncio
import sys
import time
from asyncio.subprocess import PIPE, Process
from collections.abc import Awaitable, Callable
from contextlib import suppress

import structlog
from google.protobuf.json_format import MessageToJson, Parse, ParseError
from swarm_api.log_drain_pb2 import GetLogDrainRequest, LogDrainAssignment, LogDrainProgress, NodeLogDrain
from swarm_api.naming import LOG_DRAIN_KEY

from swarm_worker.config import Config
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.core.log_drain import LastingProblem, judged

_POLL_S = 1.0
_RESTART_S = 5.0
_SILENCE_S = 60.0
_EXIT_S = 3.0

log = structlog.get_logger(__name__)


class LogDrainService:
    """The drain of one node, and its RPC of node_readings.proto."""

    def __init__(
        self, config: Config, node_id: str, assignments: AssignmentSet, on_problem: Callable[[], Awaitable[None]]
    ) -> None:
        self.progress: LogDrainProgress | None = None
        self.problem = LastingProblem()
        self._assignments = assignments
        self._on_problem = on_problem
        self._is_assigned = asyncio.Event()
        self._ledger_file = config.worker_dir / "log-drain.json"
        paths = (config.kept_logs_dir, config.ended_runs_dir, self._ledger_file)
        self._arguments = [config.docker_host, node_id, *map(str, paths)]

    async def run(self) -> None:
        """Work until cancelled. The login is not on the disk, so a new worker waits for a leader."""
        while True:
            if (assignment := self._assigned()) is None:
                self._is_assigned.clear()
                await self._note(None)
                if self.problem.text:  # it is withdrawn after a while
                    await asyncio.sleep(_POLL_S)
                else:
                    await self._is_assigned.wait()
                continue
            try:
                await self._run_process(assignment)
            except (OSError, ParseError) as error:  # also a timeout, and the end of its output
                log.warning("the log drain's process failed", reason=repr(error))
                await self._note(self._failure())
                await asyncio.sleep(_RESTART_S)

    def notice_assignments(self) -> None:
        """Start the process if the leader's last message has brought a drain."""
        if self._assigned() is not None:
            self._is_assigned.set()

    async def ReadLogDrain(self, _: GetLogDrainRequest) -> NodeLogDrain:  # noqa: N802
        """Return the state and the counters."""
        return judged(self.progress, time.time())

    def _assigned(self) -> LogDrainAssignment | None:
        item = self._assignments.items.get(LOG_DRAIN_KEY)
        return None if item is None else item.log_drain

    async def _run_process(self, assignment: LogDrainAssignment) -> None:
        """Run it until the assignment changes."""
        command = [sys.executable, "-P", "-m", "swarm_worker.log_drain", *self._arguments]
        process = await asyncio.create_subprocess_exec(*command, stdin=PIPE, stdout=PIPE)
        assert process.stdin is not None
        assert process.stdout is not None
        try:
            process.stdin.write(MessageToJson(assignment, indent=None).encode() + b"\n")
            while self._assigned() == assignment:
                async with asyncio.timeout(_SILENCE_S):
                    line = await process.stdout.readline()
                await self._note(Parse(line, LogDrainProgress(), ignore_unknown_fields=True))
        finally:
            process.stdin.close()
            await _await_exit(process)

    def _failure(self) -> LogDrainProgress:
        progress = self.progress or LogDrainProgress()
        progress.is_failing = True
        progress.last_error = "The process that sends logs has ended or stalled, and is started again."
        progress.last_error_s = int(time.time())
        return progress

    async def _note(self, progress: LogDrainProgress | None) -> None:
        self.progress = progress
        if self.problem.update(judged(progress, time.time()), time.monotonic()):
            await self._on_problem()


async def _await_exit(process: Process) -> None:
    try:
        await asyncio.wait_for(process.wait(), _EXIT_S)
    except TimeoutError:
        with suppress(ProcessLookupError):
            process.kill()
        await process.wait()
