"""What gRPC and TLS cost a real manager for each message of a node, for `bench simulation`.

Measured   the processor time of the manager's process, divided by the number of operations, one after another
           exchange   a heartbeat and its answer on an open stream
           call       a new stream with one heartbeat, less the exchange
           handshake  a new connection with one such stream, less the call and the exchange
Note       the manager wakes up for each, so a busy one pays less
"""

import argparse
import queue
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

import grpc
from swarm_api.client.manager_channel import channel_options, tls_credentials
from swarm_api.dispatcher_pb2 import HeartbeatRequest
from swarm_api.dispatcher_pb2_grpc import DispatcherStub

from bench.figures import Figure, Report
from bench.fleet import managers_up
from testbed.process import cpu_seconds
from tests.integration.manager.processes import FakeWorker, ManagerProcess


def main(argv: Sequence[str] | None = None) -> int:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args(argv)
    report = Report("message_costs")
    with tempfile.TemporaryDirectory() as folder, managers_up(Path(folder), 1) as (manager,):
        report.figures += [Figure(what, "µs", [cost_s * 1e6]) for what, cost_s in _costs_s(manager).items()]
    report.print()
    return 0


def _costs_s(manager: ManagerProcess) -> dict[str, float]:
    worker = FakeWorker(manager, manager.tokens()["worker"])
    worker.open(manager)
    heartbeat = HeartbeatRequest(session_id=worker.session_id)
    requests: queue.SimpleQueue[HeartbeatRequest | None] = queue.SimpleQueue()
    answers = iter(worker.dispatcher.Heartbeat(iter(requests.get, None)))

    def exchange() -> None:
        requests.put(heartbeat)
        next(answers)

    def connect() -> None:
        with grpc.secure_channel(manager.address, tls_credentials(worker.credentials), channel_options()) as channel:
            list(DispatcherStub(channel).Heartbeat(iter([heartbeat])))

    exchange_s = _cost_s(manager, exchange, 2000)
    requests.put(None)
    call_s, connect_s = _cost_s(manager, worker.heartbeat, 500), _cost_s(manager, connect, 200)
    return {"exchange": exchange_s, "call": call_s - exchange_s, "handshake": connect_s - call_s}


def _cost_s(manager: ManagerProcess, operation: Callable[[], None], times: int) -> float:
    assert manager.process is not None
    before_s = cpu_seconds(manager.process.pid)
    for _ in range(times):
        operation()
    return (cpu_seconds(manager.process.pid) - before_s) / times


if __name__ == "__main__":
    sys.exit(main())
