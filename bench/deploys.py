"""What bad and slow releases do to a site whose compose file has no health check and no update settings.

Bad        eight kinds (testbed/plain_site.py), on one replica and on three. One does harm if its deploy exits with 0,
           or if the site is down: 30 s after the command, the old release answers none of the requests to all nodes
Good       releases that listen after 0, 5, 20 and 60 s, on three replicas. Meanwhile about four requests a second go to
           the route, the published port and the service's name. Each has a new connection, and 5 s
Peer       Docker Swarm, afterwards on the same three hosts, asked only by name and in dnsrr mode: it has no
           routes, and on a kernel without IPVS neither a mesh nor virtual IPs
Order      each case is a stack of its own. They begin --stagger-s apart and overlap, because some wait for minutes
"""

from __future__ import annotations

import itertools
import sys
import threading
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from bench.arena import Arena, parser
from bench.deploys_site import FIRST_RELEASE, Site, sides_up
from bench.figures import Check, Figure, Limit, Report
from bench.side import Side
from testbed.plain_site import BAD_RELEASES, good_release

START_TIMES_S = (60, 20, 5, 0)
SETTLE_S = 30
NEW_RELEASE = "new"
NONE = (Limit("worst", 0),)


@dataclass(frozen=True)
class Outcome:
    """How one deploy ended. `meanwhile` has the answers during it, for each way to the site."""

    case: str
    exit_code: int
    afterwards: Counter[str]
    meanwhile: dict[str, Counter[str]]

    def __str__(self) -> str:
        ways = [f"by {way} {dict(answers)}" for way, answers in self.meanwhile.items()]
        return "; ".join([f"exit code {self.exit_code}", *ways, f"afterwards {dict(self.afterwards)}"])

    def failed_requests(self, way: str) -> int:
        answers = self.meanwhile[way]
        return answers.total() - answers[FIRST_RELEASE] - answers[NEW_RELEASE]


def main(argv: Sequence[str] | None = None) -> int:
    arguments = parser(__doc__, stagger_s=8)
    arguments.add_argument("--bad", nargs="*", choices=BAD_RELEASES, default=list(BAD_RELEASES), help="default: all")
    options = arguments.parse_args(argv)
    report = Report("deploys")
    with sides_up(options.testbed) as (arena, ours, peer):
        our_good, our_bad = _play(arena, ours, options.bad, options.stagger_s)
        their_good, their_bad = _play(arena, peer, options.bad, options.stagger_s)
    what = f"of {len(our_bad)} bad releases: site down, or exit code 0"
    report.figures.append(Figure(what, "releases", [_harmful(our_bad)], [_harmful(their_bad)], peer.name, NONE))
    for way in our_good[0].meanwhile:
        what = f"good releases: failed by {way}"
        report.figures.append(
            Figure(what, "requests", _failed(our_good, way), _failed(their_good, way), peer.name, NONE)
        )
    for outcome in our_bad:
        holds = outcome.exit_code == 1 and set(outcome.afterwards) == {FIRST_RELEASE}
        report.checks.append(Check(outcome.case, holds, str(outcome)))
    for outcome in our_good:
        is_online = outcome.exit_code == 0 and set(outcome.afterwards) == {NEW_RELEASE}
        is_noticed = any(map(outcome.failed_requests, outcome.meanwhile))
        report.checks.append(Check(outcome.case, is_online and not is_noticed, str(outcome)))
    report.print()
    return int(report.failed)


def _harmful(outcomes: Sequence[Outcome]) -> int:
    return sum(outcome.exit_code == 0 or not outcome.afterwards[FIRST_RELEASE] for outcome in outcomes)


def _failed(outcomes: Sequence[Outcome], way: str) -> list[int]:
    """Return the sum of the failed requests as one sample, or no sample if the side lacks this way."""
    return [sum(outcome.failed_requests(way) for outcome in outcomes)] if way in outcomes[0].meanwhile else []


def _play(arena: Arena, side: Side, bad_kinds: Sequence[str], stagger_s: int) -> tuple[list[Outcome], list[Outcome]]:
    """Return the outcomes of the good releases, and those of the bad ones."""
    good, bad, numbers = [], [], itertools.count()
    with ThreadPoolExecutor(len(START_TIMES_S) + 2 * len(bad_kinds)) as pool:
        for start_s in START_TIMES_S:
            good.append(pool.submit(_deploy_good, Site(arena, side, next(numbers), 3, has_caller=True), start_s))
            time.sleep(stagger_s)
        for kind, replicas in itertools.product(bad_kinds, (1, 3)):
            bad.append(pool.submit(_deploy_bad, Site(arena, side, next(numbers), replicas), kind))
            time.sleep(stagger_s)
    return [case.result() for case in good], [case.result() for case in bad]


def _deploy_bad(site: Site, kind: str) -> Outcome:
    site.open()
    done = site.deploy(BAD_RELEASES[kind])
    time.sleep(SETTLE_S)
    return _close(site, Outcome(f"{kind} on {site.replicas}", done.returncode, _sample(site), {}), done.stderr)


def _deploy_good(site: Site, start_s: int) -> Outcome:
    site.open()
    ended = threading.Event()
    earlier = len(site.answers_by_name())
    with ThreadPoolExecutor() as pool:
        visitors = {way: pool.submit(_keep_asking, site, url, ended) for way, url in site.urls.items()}
        try:
            done = site.deploy(good_release(NEW_RELEASE, start_s))
            deadline = time.monotonic() + start_s + SETTLE_S
            afterwards = latest = _sample(site)
            while set(latest) != {NEW_RELEASE} and time.monotonic() < deadline:  # the command returned too early
                time.sleep(1)
                latest = _sample(site)
        finally:
            ended.set()
    meanwhile = {way: visitor.result() for way, visitor in visitors.items()}
    meanwhile["name"] = Counter(site.answers_by_name()[earlier:])
    return _close(site, Outcome(f"listens after {start_s} s", done.returncode, afterwards, meanwhile), done.stderr)


def _keep_asking(site: Site, url: str, ended: threading.Event) -> Counter[str]:
    answers: Counter[str] = Counter()
    nodes = itertools.cycle(site.side.hosts)
    while not ended.wait(0.25):
        answers[site.ask(url, next(nodes))] += 1
    return answers


def _sample(site: Site) -> Counter[str]:
    return Counter(answer for _ in range(site.replicas) for answer in site.ask_everywhere())


def _close(site: Site, outcome: Outcome, said: str) -> Outcome:
    print(f"  {site.side.name}, {outcome.case}: {outcome}", *said.splitlines()[-2:], sep="\n      ", file=sys.stderr)
    site.remove()
    return outcome


if __name__ == "__main__":
    sys.exit(main())
