"""Tells the leader what the tasks of an update have answered through this node's proxy."""

import asyncio
import time
from collections.abc import Iterator
from contextlib import suppress

from swarm_api.node_readings_pb2 import ReadAnswersRequest, ReadAnswersResponse

from swarm_worker.core.proxy.task_answers import last_answers
from swarm_worker.logs.access import AccessLog
from swarm_worker.logs.access_files import Place
from swarm_worker.proxy.traffic import Traffic

_MAX_AGE_US = 900 * 10**6


class AnswerRpcs:
    """Answers ReadAnswers."""

    def __init__(self, traffic: Traffic, log: AccessLog) -> None:
        self._traffic = traffic
        self._log = log

    async def ReadAnswers(self, request: ReadAnswersRequest) -> ReadAnswersResponse:
        """Search the end of the access log, and count the requests that have not ended."""
        now_us = time.time_ns() // 1000
        since_us = max(min(request.after_us.values(), default=now_us), now_us - _MAX_AGE_US)
        batches = self._batches(*self._log.snapshot(), since_us, now_us)
        found = last_answers(batches, dict(request.after_us), request.limit)
        reply = ReadAnswersResponse(answers=await asyncio.to_thread(lambda: list(found)), now_us=now_us)
        # The leader cancels its questions when an update ends, which would close the connection to HAProxy.
        open_requests = await asyncio.shield(self._traffic.open_requests())
        for (route_id, task_id), count in open_requests.items():
            if task_id in request.after_us:
                reply.open_requests.add(route_id=route_id, task_id=task_id, count=count)
        return reply

    def _batches(self, end: Place, unwritten: bytes, since_us: int, until_us: int) -> Iterator[bytes]:
        yield unwritten
        with suppress(OSError):
            for _, lines in self._log.files.blocks(Place(0, 0), end, since_us, until_us, backwards=True):
                yield lines
