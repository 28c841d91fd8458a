"""How late the event loop runs what is due: the first sign of a daemon that has too much to do."""

import asyncio
from collections.abc import Iterator

from prometheus_client.core import Metric

from swarm_api.metrics.exposition import histogram
from swarm_api.runtime.latencies import Latencies

INTERVAL_S = 1.0


class LoopLag:
    """Measures the running event loop once a second."""

    def __init__(self) -> None:
        self.latencies = Latencies()

    async def run(self) -> None:
        """Measure until cancelled."""
        clock = asyncio.get_running_loop().time
        while True:
            due = clock() + INTERVAL_S
            await asyncio.sleep(INTERVAL_S)
            self.latencies.add(clock() - due)

    def collect(self) -> Iterator[Metric]:
        """The histogram."""
        text = "How late the event loop of the process ran what was due, measured once a second"
        yield histogram("raftswarm_event_loop_lag_seconds", text, self.latencies)
