"""Compares what clients were answered with the containers that served at the time. Pure; times are monotonic seconds.

An answer that differs from the truth is a `Mistake`.  News takes time to spread, so a change excuses the mistakes that
it explains, for as long as its bound says.  Every other mistake is a violation.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from math import inf
from typing import NamedTuple


class Way(StrEnum):
    DNS = "DNS"  # a lookup of `tasks.NAME`
    VIP = "VIP"  # a lookup of `NAME`, and a request to that address
    MESH = "mesh"  # a request to a node's published port


class Change(StrEnum):
    """What has a bound."""

    STARTED = "container started"
    DRAINING = "container about to stop"  # counted back from its end: it leaves the names before it is stopped
    STOPPED = "container stopped"  # by the cluster
    KILLED = "container killed"
    UNHEALTHY = "container unhealthy"
    NODE_LOST = "node lost"
    LEADER_LOST = "leader lost"
    NODE_BACK = "node back"
    WORKER_BACK = "worker back"
    ENGINE_HANGS = "engine hangs"
    FLUSHED = "firewall flushed"
    TUNNELS = "tunnels changed"


@dataclass(frozen=True)
class Life:
    """One run of a container. It began to serve between `not_before` and `since`."""

    name: str  # its host name, with which it answers
    service: str
    host: str
    address: str
    not_before: float
    since: float
    until: float = inf
    end: Change = Change.STOPPED


class Route(NamedTuple):
    """One node's way to one service."""

    node: str  # that resolves or balances
    way: Way
    service: str


class Sample(NamedTuple):
    """One lookup or request."""

    route: Route
    host: str  # of the client
    client: str  # a container's name; empty: the node itself
    sent: float
    received: float
    answer: frozenset[str]  # the addresses of a lookup; the name of the container that answered a request
    failure: str = ""
    ends: str = ""  # the source and the destination of its last socket


@dataclass(frozen=True)
class Outage:
    """Nothing is promised from `since` until the change's bound after `until`, on these hosts for these services."""

    change: Change
    since: float
    until: float
    hosts: Collection[str] = ()  # none: all
    services: Collection[str] = ()  # none: all

    def concerns(self, sample: Sample) -> bool:
        on_host = not self.hosts or sample.host in self.hosts or sample.route.node in self.hosts
        of_service = not self.services or sample.route.service in self.services
        return on_host and of_service and sample.received >= self.since


class Mistake(NamedTuple):
    sample: Sample
    what: str
    causes: Sequence[tuple[Change, float]]  # changes that would explain it, and how long before it they happened

    def __str__(self) -> str:
        sample, route = self.sample, self.sample.route
        nearest = sorted(self.causes, key=lambda cause: cause[1])[:2]
        causes = "".join(f"; {change} {lag_s:.2f} s" for change, lag_s in nearest if lag_s < inf)
        client = f"{sample.client} on {sample.host}" if sample.client else sample.host
        return f"{sample.sent:.2f} {client} asked {route.node}'s {route.way} for {route.service}: {self.what}{causes}"


@dataclass
class Verdict:
    samples: int = 0
    violations: list[Mistake] = field(default_factory=list)
    lags_s: dict[Change, float] = field(default_factory=dict)  # the latest mistake that each kind of change excused


def judge(
    samples: Sequence[Sample], lives: Iterable[Life], outages: Sequence[Outage], bounds_s: Mapping[Change, float]
) -> Verdict:
    """The mistakes that no change excuses. A change without a bound excuses nothing."""
    verdict = Verdict(len(samples))
    by_service: dict[str, list[Life]] = defaultdict(list)
    by_name: dict[str, list[Life]] = defaultdict(list)
    for life in lives:
        by_service[life.service].append(life)
        by_name[life.name].append(life)
    for sample in samples:
        if sample.failure and _has_lost_client(sample, by_name[sample.client]):
            continue  # its network went away with the client
        check = _lookup_mistakes if sample.route.way is Way.DNS else _request_mistakes
        for mistake in check(sample, by_service[sample.route.service]):
            causes = [*((o.change, sample.sent - o.until) for o in outages if o.concerns(sample)), *mistake.causes]
            excuses = [(change, lag_s) for change, lag_s in causes if lag_s <= bounds_s.get(change, -inf)]
            if excuses:
                change, lag_s = excuses[0]
                verdict.lags_s[change] = max(lag_s, verdict.lags_s.get(change, 0.0))
            else:
                verdict.violations.append(mistake._replace(causes=causes))
    return verdict


def unreached(samples: Iterable[Sample], lives: Iterable[Life], routes: Iterable[Route]) -> dict[Route, set[str]]:
    """The containers that serve and that a route did not lead to once."""
    answers: dict[Route, set[str]] = defaultdict(set)
    for sample in samples:
        answers[sample.route] |= sample.answer
    serving = [life for life in lives if life.until == inf]
    missed = {
        route: {x.name for x in serving if x.service == route.service and not {x.name, x.address} & answers[route]}
        for route in routes
    }
    return {route: names for route, names in missed.items() if names}


def _has_lost_client(sample: Sample, lives: Sequence[Life]) -> bool:
    """Say whether the client has ended before the answer. It has the same name when it starts again."""
    has_ended = any(life.until <= sample.received for life in lives)
    return has_ended and not any(life.since <= sample.sent and sample.received < life.until for life in lives)


def _lookup_mistakes(sample: Sample, lives: Sequence[Life]) -> Iterator[Mistake]:
    if sample.failure:
        yield Mistake(sample, sample.failure, ())
        return
    for address in sample.answer - {life.address for life in lives if _may_serve(life, sample)}:
        yield Mistake(sample, f"{address} does not serve", _ends(sample, (x for x in lives if x.address == address)))
    for life in lives:
        if life.address not in sample.answer and _serves(life, sample):
            yield Mistake(sample, f"{life.address} is missing", _absences(life, sample))


def _request_mistakes(sample: Sample, lives: Sequence[Life]) -> Iterator[Mistake]:
    for name in sample.answer:
        named = [life for life in lives if life.name == name]
        if not any(_may_serve(life, sample) for life in named):
            yield Mistake(sample, f"{name} answered and does not serve", _ends(sample, named))
    if sample.failure and (serving := [life for life in lives if _serves(life, sample)]):
        causes = _ends(sample, lives)
        # A program stops listening before its end.
        causes += [(Change.STOPPED, _drained_for(life, sample)) for life in serving]
        # Without a health check, a container gets requests before its program listens.
        causes += [(Change.STARTED, 0.0) for x in lives if x.not_before <= sample.received and sample.sent <= x.since]
        # A node refuses while it knows none of them.
        causes.append((Change.STARTED, sample.sent - min(life.since for life in serving)))
        causes.append((Change.DRAINING, max(_drained_for(life, sample) for life in serving)))
        yield Mistake(sample, sample.failure, causes)


def _may_serve(life: Life, sample: Sample) -> bool:
    return life.not_before <= sample.received and sample.sent <= life.until


def _serves(life: Life, sample: Sample) -> bool:
    return life.since <= sample.sent and sample.received <= life.until


def _ends(sample: Sample, lives: Iterable[Life]) -> list[tuple[Change, float]]:
    return [(life.end, sample.sent - life.until) for life in lives if life.until <= sample.received]


def _absences(life: Life, sample: Sample) -> list[tuple[Change, float]]:
    causes = [(Change.STARTED, sample.sent - life.since), (Change.DRAINING, _drained_for(life, sample))]
    return sorted(causes, key=lambda cause: cause[1])


def _drained_for(life: Life, sample: Sample) -> float:
    return life.until - sample.received if life.end is Change.STOPPED else inf
