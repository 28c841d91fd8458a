"""How long it takes to replace the cluster's CA under load, and what its clients notice.

Measured   seconds of a rotation, from the request until no node trusts the old CA; writes a second before and meanwhile
           what a client waits for two writes, one after the other
Load       up to --rate writes a second in all, from --clients: configs that are made and removed. --forwarded percent
           of the clients use the followers, which forward their writes
Cluster    --managers managers and --workers workers, real processes on hosts without engines
Checked    no write failed
Shown      who uses the processors: where they are all busy, the machine limits the writes, and not the cluster
Floor      none: Docker Swarm's `ca --rotate` asks for hosts with engines, and 25 of them do not fit the machine
"""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import cycle, islice

from swarm_api.ca_pb2 import GetCaRotationResponse
from swarm_api.client.access import Access, Endpoint
from swarm_api.client.client import Client
from swarm_api.client.errors import ClientError
from swarm_api.specs_pb2 import ConfigSpec

from bench.arena import parser
from bench.figures import Check, Figure, Limit, Report
from bench.raftswarm import manager_socket
from testbed import requirements
from testbed.cluster import Testbed
from testbed.host import Host
from testbed.process import cpu_seconds
from testbed.swarm import Swarm

POLL_S = 0.1
SETTLE_S = 2.0
BEFORE_S = 10.0
KEPT_UP = 0.8  # share of the writes before the rotations


@dataclass
class Writer:
    """A client of one manager, on a thread of its own; each turn is two writes."""

    host: Host
    name: str
    period_s: float
    errors: list[str] = field(default_factory=list)
    writes: int = 0
    turns_s: list[tuple[float, float]] = field(default_factory=list)  # when each began, and how long it took

    def run(self, stop: threading.Event) -> None:
        """Write until told to stop; what comes too late is not made up for."""
        with client_of(self.host) as client:
            due = time.monotonic()
            while not stop.wait(max(0.0, due - time.monotonic())):
                due = max(due + self.period_s, time.monotonic())
                spec = ConfigSpec(data=b"x")
                spec.annotations.name = f"{self.name}-{self.writes}"
                self.writes += 2
                began = time.monotonic()
                try:
                    client.configs.remove(client.configs.create(spec).id)
                except ClientError as error:
                    self.errors.append(str(error))
                self.turns_s.append((began, time.monotonic() - began))


@dataclass(frozen=True)
class Moment:
    """The writes so far, and the processor time that each kind of process has used."""

    at: float
    writes: int
    used_s: dict[str, float]

    @staticmethod
    def now(writers: Sequence[Writer], hosts: Sequence[Host]) -> Moment:
        """Processes that end later are missing then: none does."""
        used_s = {"writers": time.process_time(), "managers": 0.0, "workers": 0.0}
        for process in (process for host in hosts for process in host.processes()):
            kind = {"swarm-manager": "managers", "swarm-worker": "workers"}.get(process.name)
            if kind is not None:
                used_s[kind] += cpu_seconds(process.pid)
        return Moment(time.monotonic(), sum(writer.writes for writer in writers), used_s)

    def rate_since(self, earlier: Moment) -> float:
        """Writes a second."""
        return (self.writes - earlier.writes) / (self.at - earlier.at)

    def load_since(self, earlier: Moment) -> dict[str, float]:
        """Percents of one processor."""
        taken_s = self.at - earlier.at
        return {kind: 100 * (used_s - earlier.used_s[kind]) / taken_s for kind, used_s in self.used_s.items()}


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, managers=5, workers=20, rate=200, clients=30, forwarded=80, rounds=3).parse_args(argv)
    report = Report("ca_rotation")
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        testbed.down()
        swarm = Swarm(testbed.up(options.managers + options.workers, engines=False), managers=options.managers)
        swarm.form()
        leader = swarm.leader()
        followers = cycle(host for host in swarm.managers if host is not leader)
        asked = list(islice(followers, options.clients * options.forwarded // 100))
        asked += [leader] * (options.clients - len(asked))
        with writing(asked, options.rate) as writers, client_of(leader) as client:
            time.sleep(SETTLE_S)
            begun = Moment.now(writers, swarm.hosts)
            time.sleep(BEFORE_S)
            before = Moment.now(writers, swarm.hosts)
            seconds = [rotation_s(client) for _ in range(options.rounds)]
            after = Moment.now(writers, swarm.hosts)
            time.sleep(SETTLE_S)  # what the last step broke would show now
        errors = [error for writer in writers for error in writer.errors]
        total = sum(writer.writes for writer in writers)
    report.figures.append(Figure("the CA is replaced", "s", seconds, limits=(Limit("worst", 60.0),)))
    usual = [before.rate_since(begun)]
    report.figures.append(Figure("writes before", "1/s", usual, [options.rate], "wanted"))
    kept_up = (Limit("ratio", least=KEPT_UP),)
    report.figures.append(Figure("writes meanwhile", "1/s", [after.rate_since(before)], usual, "before", kept_up))
    usual_load = before.load_since(begun)
    for kind, percent in after.load_since(before).items():
        report.figures.append(Figure(f"CPU of {kind}", "% of a core", [percent], [usual_load[kind]], "before"))
    turns = [
        [s for writer in writers for at, s in writer.turns_s if a <= at < b]
        for a, b in ((begun.at, before.at), (before.at, after.at))
    ]
    report.figures.append(Figure("two writes", "s", turns[1], turns[0], "before"))
    report.checks.append(Check("no write failed", not errors, f"{len(errors)} of {total}: {errors[:2]}"))
    report.print()
    return 1 if report.failed else 0


def rotation_s(client: Client) -> float:
    """Replace the CA; the seconds until every node has forgotten the old one."""
    began = time.monotonic()
    client.rotate_ca()
    while (found := client.ca_rotation()).step != GetCaRotationResponse.STEP_NONE or found.waiting:
        time.sleep(POLL_S)
    return time.monotonic() - began


@contextmanager
def writing(managers: Sequence[Host], rate: float) -> Iterator[list[Writer]]:
    """A client for each of these, which may repeat; they make `rate` writes a second together."""
    period_s = 2 * len(managers) / rate
    writers = [Writer(host, f"{host.name}-{number}", period_s) for number, host in enumerate(managers)]
    stop = threading.Event()
    threads = [threading.Thread(target=writer.run, args=(stop,)) for writer in writers]
    for thread in threads:
        thread.start()
    try:
        yield writers
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def client_of(host: Host) -> Client:
    """A client of the manager on this host, as root there has it."""
    return Client(Access((Endpoint(f"unix:{manager_socket(host)}"),)))


if __name__ == "__main__":
    sys.exit(main())
