"""What the change of one endpoint costs a node that knows 1,000: 100 services in five networks.

Measured   the time until the node's networking has applied its assignments (kernel, nftables, resolver), and the CPU
           time of the worker's process, without that of nft and the resolver
Cases      an endpoint on another node stops serving, goes, comes, serves; five endpoints in each round
Floor      the same assignments once more, right after each change
"""

from __future__ import annotations

from argparse import Namespace
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from itertools import cycle, islice

from bench.arena import hosts_up
from bench.figures import Check, Figure, Limit, Report
from tests.integration.net.world import Endpoint, Net, Node, World

_NETWORKS, _SERVICES, _ENDPOINTS = 5, 20, 200  # the last two in each network


def measure(options: Namespace, report: Report) -> None:
    changed, unchanged = defaultdict(list), []
    with hosts_up(options.testbed, 2) as arena:
        node, world = Node(arena.hosts[0]), _world({host.index: host.address for host in arena.hosts})
        node.apply(world)
        for endpoint in islice(cycle(list(world.endpoints.values())), 5 * options.rounds):
            changes: dict[str, Callable[[], object]] = {
                "stops serving": partial(world.serving, endpoint, serving=False),
                "goes": partial(world.remove, endpoint),
                "comes": partial(world.serving, endpoint, serving=False),
                "serves": partial(world.put, endpoint),
            }
            for case, change in changes.items():
                change()
                changed[case].append(node.apply(world))
                unchanged.append(node.apply(world))
        node.stop()
    for case, results in changed.items():
        for key, what in (("seconds", "time"), ("cpu_s", "worker's CPU")):
            ours, floor = ([result[key] * 1000 for result in found] for found in (results, unchanged))
            name = f"one of 1,000 endpoints {case}: {what}"
            report.figures.append(Figure(name, "ms", ours, floor, "no change", [Limit("median", 25)]))
    problems = {problem for results in changed.values() for result in results for problem in result["problems"]}
    report.checks.append(Check("every change was applied", not problems, " ".join(problems) or "no problem"))


def _world(nodes: dict[int, str]) -> World:
    world = World(nodes)
    for index in range(1, _NETWORKS + 1):
        net = world.net(Net(f"bench{index}{'0' * 19}", f"10.128.{index}", 5000 + index))
        for number in range(_SERVICES):
            world.service(net, f"s{number}", net.address(225 + number))
        for number in range(_ENDPOINTS):
            world.put(Endpoint(f"{net.id}{number}", net, net.address(10 + number), 2, f"s{number % _SERVICES}", number))
    return world
