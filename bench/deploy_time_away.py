"""A part of deploy_time: how long a site of one replica is away, with and without a plain health check."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median

from bench.arena import Arena
from bench.deploys_site import FIRST_RELEASE, Site
from bench.figures import Figure, Limit
from bench.side import BenchError, Side
from testbed import clients, plain_site
from testbed.host import Host
from testbed.plain_site import Release

_CHECK: Release = {"healthcheck": {"test": "wget -qO- http://127.0.0.1/"}}
_CHECK_MAY_COST_S = 3
_LIMIT_S = 120
_RUN_BEFORE_CRASH_S = 11  # both sides treat a crash within 10 s as a failed start
_COMPOSE_PORT = 8300
_MARK = "bench.away=yes"

Times = dict[str, list[float]]  # by what happened


def time_away(arena: Arena, side: Side, rounds: int, checked_rounds: int) -> Iterator[Figure]:
    plain, plain_peer = _both(Site(arena, side, 10, 1), {}, rounds)
    for event, times in plain.items():
        yield Figure(f"away after {event}", "s", times, plain_peer[event], "compose")
    if not checked_rounds:
        return
    checked, checked_peer = _both(Site(arena, side, 11, 1), _CHECK, checked_rounds)
    for event, times in plain.items():
        limits = [Limit("median", round(median(times) + _CHECK_MAY_COST_S, 1))]
        yield Figure(f"away after {event}, with a check", "s", checked[event], checked_peer[event], "compose", limits)


def _both(site: Site, keys: Release, rounds: int) -> tuple[Times, Times]:
    """Return our times, and those of compose."""
    nodes, outside = site.side.hosts, site.arena.hosts[-1]
    file = outside.folder / "away.yaml"
    compose = [str(clients.compose(2)), "-p", "away", "-f", str(file)]

    def release(name: str) -> Release:
        script = f"echo {name} > /index.html; httpd -h /; until rm /crash 2>/dev/null; do sleep 0.2; done; exit 1"
        return plain_site.shell(script) | keys | {"labels": [_MARK], "restart": "always"}

    def deploy(name: str) -> None:
        site.deploy(release(name)).check_returncode()

    def compose_up(name: str) -> None:
        web = plain_site.service(release(name), ports=[f"{_COMPOSE_PORT}:80"])
        file.write_text(json.dumps({"services": {"web": web}}))
        outside.run([*compose, "up", "--detach"])

    site.open(keys)
    ours = _times(deploy, partial(site.ask, site.urls["route"], nodes[0]), nodes, rounds)
    site.remove()
    compose_up(FIRST_RELEASE)
    theirs = _times(compose_up, partial(site.ask, f"http://away.test:{_COMPOSE_PORT}", outside), [outside], rounds)
    outside.run([*compose, "down"])
    return ours, theirs


def _times(deploy: Callable[[str], None], ask: Callable[[], str], hosts: Sequence[Host], rounds: int) -> Times:
    times: Times = {"a deploy": [], "a crash": []}
    old = FIRST_RELEASE
    for new in (f"v{number}" for number in range(rounds)):
        times["a deploy"].append(_longest_gap_s(partial(deploy, new), ask, old, new))
        time.sleep(_RUN_BEFORE_CRASH_S)
        times["a crash"].append(_longest_gap_s(partial(_crash, hosts), ask, new, new))
        old = new
    return times


def _crash(hosts: Sequence[Host]) -> None:
    for host in hosts:
        for container in host.engine.containers(label=_MARK):
            host.run(["docker", "exec", container["Id"], "touch", "/crash"], check=False)  # it may end with it
    time.sleep(2)


def _longest_gap_s(action: Callable[[], None], ask: Callable[[], str], old: str, new: str) -> float:
    """Keep asking until the action has ended and the release `new` answers."""
    longest_s, answered_s, answer = 0.0, time.monotonic(), ""
    with ThreadPoolExecutor(1) as pool:
        acting = pool.submit(action)
        while not acting.done() or (answer != new and not acting.exception()):
            time.sleep(0.1)
            answer, now_s = ask(), time.monotonic()
            if answer in (old, new):
                longest_s, answered_s = max(longest_s, now_s - answered_s), now_s
            elif now_s - answered_s > _LIMIT_S:
                raise BenchError(f"the site stays away: {answer}")
    acting.result()
    return longest_s
