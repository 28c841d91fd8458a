"""How long a large cluster misses the tasks of several nodes that lose power at once.

Measured   seconds from the power cut until all replicas of a service run on the other nodes, as their engines tell
Cluster    --nodes hosts with real engines and both orchestrators; the service has --per-node tasks for each
Order      one side after the other, with the same --lost workers, which come back in between
Caution    all nodes share this machine's cores, so only the ratio of the two times says something
"""

import sys
import time
from collections.abc import Sequence

from bench.arena import Arena, both_up, parser
from bench.containers import ContainerWatch, count_running
from bench.figures import Figure, Limit, Report
from bench.side import Side, managers, persistently, remove_wholly, wait_healthy
from testbed.cluster import in_parallel
from testbed.errors import NotReached
from testbed.host import Host

_SERVICE = "loss"
_SETTLE_S = 10
_DEADLINE_S = 600
_AIM = (Limit("ratio", 0.5),)


def main(argv: Sequence[str] | None = None) -> int:
    options = parser(__doc__, nodes=40, lost=5, per_node=2).parse_args(argv)
    report = Report("fleet_loss")
    replicas = options.per_node * options.nodes
    with both_up(options.testbed, options.nodes) as (arena, ours, peer):
        victims = arena.hosts[-options.lost :]
        our_s = _time_healing(arena, ours, replicas, victims)
        in_parallel(arena.testbed.power_on, victims)
        wait_healthy(ours, _DEADLINE_S)
        remove_wholly(ours, _SERVICE)
        peer_s = _time_healing(arena, peer, replicas, victims)
    what = f"{options.lost} of {options.nodes} nodes powered off, to {replicas} of {replicas} elsewhere"
    report.figures.append(Figure(what, "s", [our_s], [peer_s], peer.name, _AIM))
    report.print()
    return int(report.failed)


def _time_healing(arena: Arena, side: Side, replicas: int, victims: Sequence[Host]) -> float | None:
    label = f"{side.service_label}={_SERVICE}"
    _start_service(arena, side, replicas, label)
    lost_tasks = sum(count_running(victims, label).values())
    inits = list(filter(None, (host.init() for host in victims)))
    with ContainerWatch([host for host in side.hosts if host not in victims], label) as watch:
        cut_ns = time.time_ns()
        for init in inits:
            init.kill()
        healed_ns = watch.wait_running(replicas, _DEADLINE_S)
    in_parallel(Host.power_off, victims)  # clears what is left of them
    print(f"  {side.name}: {lost_tasks} tasks were lost", file=sys.stderr, flush=True)
    return None if healed_ns is None else (healed_ns - cut_ns) / 1e9


def _start_service(arena: Arena, side: Side, replicas: int, label: str) -> None:
    wait_healthy(side, _DEADLINE_S)
    with ContainerWatch(side.hosts, label) as watch:
        persistently(lambda: side.create(_SERVICE, arena.image_id, replicas, managers(side)))
        if watch.wait_running(replicas, _DEADLINE_S) is None:
            raise NotReached(f"{side.name}: {replicas} containers did not start within {_DEADLINE_S} s")
    time.sleep(_SETTLE_S)


if __name__ == "__main__":
    sys.exit(main())
