"""How long a good update of a program that listens at once takes, without a health check or update settings.

Clock      around `stack deploy`, which waits. Afterwards the new release must answer
Peer       Docker Swarm, in turns on the same three hosts, in dnsrr mode and without a published port.
           `scripts/bench --against COMMIT deploy_time` adds an earlier Raftswarm
Away       the longest time without an answer from one replica, after a deploy and after a crash 11 s later: without
           a health check (--away-rounds), and with one that sets no times (--checked-rounds). The peer is docker
           compose on a fourth host, by a published port. `--rounds 0` measures only this
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from bench.arena import parser
from bench.deploy_time_away import time_away
from bench.deploys_site import Site, sides_up
from bench.figures import Figure, Report
from bench.side import BenchError
from testbed.plain_site import good_release


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, rounds=3, peer_rounds=1, away_rounds=3, checked_rounds=3).parse_args(argv)
    report = Report("deploy_time")
    with sides_up(options.testbed) as (arena, ours, peer):
        if options.away_rounds:
            report.figures.extend(time_away(arena, ours, options.away_rounds, options.checked_rounds))
        for number, replicas in enumerate((1, 3) if options.rounds else ()):
            our_times = _update_times(Site(arena, ours, number, replicas), options.rounds)
            their_times = _update_times(Site(arena, peer, number, replicas), options.peer_rounds)
            report.figures.append(
                Figure(f"an update with replicas: {replicas}", "s", our_times, their_times, peer.name)
            )
    report.print()
    return 0


def _update_times(site: Site, rounds: int) -> list[float]:
    if rounds:
        site.open()
    times = []
    for release in map(str, range(rounds)):
        start = time.monotonic()
        done = site.deploy(good_release(release))
        times.append(time.monotonic() - start)
        if done.returncode:
            raise BenchError(f"{site.side.name} exited with {done.returncode}: {done.stderr}")
        site.wait_for(release)
    return times


if __name__ == "__main__":
    sys.exit(main())
