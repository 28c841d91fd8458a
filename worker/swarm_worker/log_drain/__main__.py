"""The drain's process: `python -m swarm_worker.log_drain DOCKER_HOST NODE_ID KEPT_LOGS ENDED_RUNS LEDGER`.

It reads its assignment as a line of JSON, prints its progress likewise, and ends when its input does.
"""

import asyncio
import signal
import sys
from contextlib import suppress
from pathlib import Path

from google.protobuf.json_format import MessageToJson, Parse
from swarm_api._outgoing.rules import client_context
from swarm_api._outgoing.web import web_client
from swarm_api.log_drain_pb2 import LogDrainAssignment, LogDrainProgress
from swarm_api.runtime.logs import configure

from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.http import EngineHttp
from swarm_worker.engine.run_files import RunFiles
from swarm_worker.log_drain.drain import Drain
from swarm_worker.log_drain.ledger import Ledger
from swarm_worker.log_drain.receiver import Receiver
from swarm_worker.log_drain.shipper import Pace
from swarm_worker.log_drain.sources import Sources


async def _run(
    assignment: LogDrainAssignment, docker_host: str, node_id: str, kept_logs: str, ended_runs: str, ledger: str
) -> None:
    engine, settings = EngineHttp(DockerApi(docker_host)), assignment.drain.receiver
    async with web_client(client_context(settings.ca_pem)) as client:
        drain = Drain(
            Sources(engine, Path(kept_logs), RunFiles(Path(ended_runs)), node_id).list,
            Receiver(client, settings, assignment.labels),
            Ledger(Path(ledger), assignment.drain.since_ns),
            Pace(),
        )
        sending = asyncio.create_task(drain.run(_report))
        _cancel_when_dismissed(sending)
        with suppress(asyncio.CancelledError):
            await sending
    await engine.close()


def _cancel_when_dismissed(task: asyncio.Task[None]) -> None:
    loop = task.get_loop()

    def cancel() -> None:
        if loop.remove_reader(sys.stdin):
            task.cancel()

    loop.add_reader(sys.stdin, cancel)
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, cancel)


def _report(progress: LogDrainProgress) -> None:
    sys.stdout.write(MessageToJson(progress, indent=None) + "\n")
    sys.stdout.flush()


if __name__ == "__main__":
    configure("warning", "auto")
    asyncio.run(_run(Parse(sys.stdin.readline(), LogDrainAssignment()), *sys.argv[1:]))
