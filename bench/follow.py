"""Twenty pushes to a repository that a stack follows over ssh: does the last good commit always serve?

Shop       examples/shop without health checks, on three managers, with two replicas (testbed/committed_shop.py)
Pushes     five are broken, each in another way. Four are overtaken: the next one comes during their attempt. One is
           left to the poll; after the others, the cluster is asked to check now
Failovers  during a build the leader loses its power, and during another its manager is killed
Oracle     the version in the shop's answers. After each push, orders through every node must get the last good one.
           All the time, a visitor notes any broken version, and any that is older than one that had taken over
"""

from __future__ import annotations

import contextlib
import itertools
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from swarm_api.client.errors import ClientError
from swarm_api.stack_follows_pb2 import FollowStatus

from bench.arena import parser
from bench.figures import Check, Figure, Report
from bench.raftswarm import MANAGER, MANAGERS, Raftswarm
from bench.side import BenchError, wait_healthy
from testbed import committed_shop, requirements
from testbed.cluster import Testbed
from testbed.errors import NotReached
from testbed.git_server import GitServer
from testbed.process import wait_until

STACK = "shop"
POWER_LOSS, KILL = "the leader loses its power", "the leader is killed"
_LIMIT_S = 180
_SLOW_BUILD_S = 6  # so that a failover falls into it
_ENDS = (FollowStatus.STATE_CURRENT, FollowStatus.STATE_FAILED)


@dataclass(frozen=True)
class Push:
    """What is special about one push."""

    flaw: str = ""
    failover: str = ""
    is_overtaken: bool = False
    is_polled: bool = False

    def __str__(self) -> str:
        return self.flaw or self.failover or ("found by the poll" if self.is_polled else "good")


PUSHES = (
    Push(),
    Push(),
    Push(flaw="does not load"),
    Push(is_overtaken=True),
    Push(),
    Push(flaw="does not build"),
    Push(failover=POWER_LOSS),
    Push(flaw="crashes"),
    Push(is_polled=True),
    Push(is_overtaken=True),
    Push(),
    Push(flaw="never listens"),
    Push(is_overtaken=True),
    Push(),
    Push(failover=KILL),
    Push(),
    Push(flaw="fails its migration"),
    Push(),
    Push(is_overtaken=True),
    Push(),
)


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, pushes=len(PUSHES)).parse_args(argv)
    report = Report("follow")
    requirements.add_sbin_to_path()
    with Testbed(options.testbed) as testbed:
        *nodes, outside = testbed.renew(MANAGERS + 1, committed_shop.IMAGES)
        ours = Raftswarm(nodes)
        ours.form()
        ours.start_daemon_at_boot()
        with GitServer(outside.folder / "git", outside) as server:
            _Run(testbed, ours, server, report).play(PUSHES[: options.pushes])
    report.print()
    return int(report.failed)


class _Run:
    """Pushes, and notes in the report what visitors get."""

    def __init__(self, testbed: Testbed, ours: Raftswarm, server: GitServer, report: Report) -> None:
        self._testbed, self._ours, self._server, self._report = testbed, ours, server, report
        self._outside = testbed.hosts[-1]
        self._allowed: set[int] = set()  # the good versions since the last one that has taken over
        self._good_times_s: list[float] = []

    def play(self, pushes: Sequence[Push]) -> None:
        """Play the pushes up to the first that goes wrong."""
        with self._visited() as visits:
            for version, push in enumerate(pushes, 1):
                self._push(version, push)
                if self._report.failed:
                    break
        seen = f"visits {dict(visits)}"
        self._report.checks.append(Check("no broken or outdated version answers", not visits["wrong"], seen))
        self._report.figures.append(Figure("from a good push until only it serves", "s", self._good_times_s))

    def _push(self, version: int, push: Push) -> None:
        if not push.flaw:
            self._allowed = self._allowed | {version}
        files = committed_shop.files(version, push.flaw, _SLOW_BUILD_S if push.failover else 0)
        commit = self._server.commit(files, f"Release version {version}")
        began = time.monotonic()
        try:
            self._announce(version, push)
            if push.is_overtaken:
                self._wait(commit, lambda _: True)
                return
            if push.failover:
                self._fail_over(commit, push.failover)
            check = self._judge(version, push, self._wait(commit, lambda status: status.state in _ENDS))
        except NotReached as error:
            check = Check(f"push {version}, {push}", False, str(error))
        took_s = time.monotonic() - began
        if push == Push() and version > 1:
            self._good_times_s.append(took_s)
        self._report.checks.append(check)
        print(f"  {check.what}, after {took_s:.0f} s: {check.seen}", file=sys.stderr)
        if not check.holds:
            print(self._status(), self._cli("stack", "ps", "--no-trunc", STACK), file=sys.stderr)

    def _announce(self, version: int, push: Push) -> None:
        if version == 1:
            self._cli("secret", "create", "shop_deploy_key", "-", stdin=self._server.deploy_key)
            login = ("--secret", "shop_deploy_key", "--host-key", self._server.host_key)
            self._cli("stack", "follow", STACK, self._server.ssh_url, *login, *committed_shop.VARIABLES, "--detach")
        elif not push.is_polled:
            with self._ours.client() as client:
                client.follows.sync(STACK)

    def _fail_over(self, commit: str, failover: str) -> None:
        leader = self._ours.leader()
        building = self._wait(commit, lambda status: f"RUN sleep {_SLOW_BUILD_S}" in status.follow.attempt.log)
        if building.state != FollowStatus.STATE_DEPLOYING:
            raise BenchError("the attempt has ended before its failover")
        if failover == POWER_LOSS:
            tasks = leader.run(["docker", "ps", "--format", '{{.Label "swarm.task.name"}}']).stdout.split()
            print(f"  the leader goes down with {', '.join(sorted(tasks)) or 'no task'}", file=sys.stderr)
            leader.power_off()
        else:
            leader.kill(MANAGER)
        self._wait(commit, lambda status: status.follow.attempt.number > building.follow.attempt.number)
        self._testbed.power_on(leader)
        wait_healthy(self._ours)

    def _judge(self, version: int, push: Push, status: FollowStatus) -> Check:
        """Order through every node, more often than there are replicas, as soon as the attempt has its verdict."""
        last_good = max(self._allowed)
        self._allowed = {last_good}
        nodes = list(self._ours.hosts) * 3
        versions = Counter(committed_shop.served_version(self._outside, node, orders=True) for node in nodes)
        expected = FollowStatus.STATE_FAILED if push.flaw else FollowStatus.STATE_CURRENT
        holds = set(versions) == {last_good} and status.state == expected
        return Check(f"push {version}, {push}", holds, f"orders by version {dict(versions)}; {status.reason}")

    def _wait(self, commit: str, is_reached: Callable[[FollowStatus], bool]) -> FollowStatus:
        """Return the first status that is about the commit, and as wanted."""
        status = FollowStatus()

        def has_come() -> bool:
            status.CopyFrom(self._status())
            return status.follow.attempt.commit == commit and is_reached(status)

        wait_until(has_come, f"the attempt of {commit}", _LIMIT_S, 0.5)
        return status

    def _status(self) -> FollowStatus:
        """Return the follow's status, or an empty one during an election."""
        try:
            with self._ours.client() as client:
                return client.follows.get(STACK)
        except ClientError:
            return FollowStatus()

    def _cli(self, *words: str, stdin: str | None = None) -> str:
        host = next(host for host in self._ours.hosts if host.powered())
        return host.run(["swarm-cli", *words], stdin=stdin).stdout

    @contextlib.contextmanager
    def _visited(self) -> Iterator[Counter[str]]:
        """Ask the powered nodes in turn from the first answer on, and count the answers by their kind."""
        visits: Counter[str] = Counter()
        ended = threading.Event()

        def visit() -> None:
            nodes = (node for node in itertools.cycle(self._ours.hosts) if node.powered())
            while not ended.wait(0.25):
                allowed_before = self._allowed
                version = committed_shop.served_version(self._outside, next(nodes))
                if version is not None:
                    visits["right" if version in allowed_before | self._allowed else "wrong"] += 1
                elif visits:
                    visits["failed"] += 1
                    print(f"  {time.strftime('%X')} a visit has failed", file=sys.stderr)

        with ThreadPoolExecutor(1) as pool:
            visitor = pool.submit(visit)
            try:
                yield visits
            finally:
                ended.set()
        visitor.result()


if __name__ == "__main__":
    sys.exit(main())
