"""Strategies rank the nodes that may take a task: the one with the lowest key is the best."""

import hashlib
from collections.abc import Callable, Sequence
from functools import partial

from swarm_api.specs_pb2 import Placement

from swarm_manager.core.schedule.nodes import NodeInfo

Key = tuple[int, ...]
Strategy = Callable[[NodeInfo], Key]

#: A node ranks last once a service has failed this often on it recently.
FAILURES_TO_AVOID = 3


def spread(image: str, info: NodeInfo) -> Key:
    """The node with the fewest tasks of this service, then in total, then with the image, then the most free memory."""
    return (
        info.failures >= FAILURES_TO_AVOID,
        info.of_service,
        info.tasks,
        image not in info.facts.images,
        -info.memory_bytes,
    )


def binpack(image: str, info: NodeInfo) -> Key:
    """The node with the most tasks, then the least free memory and cpu, then with the image."""
    return (
        info.failures >= FAILURES_TO_AVOID,
        -info.tasks,
        info.memory_bytes,
        info.nano_cpus,
        image not in info.facts.images,
    )


def random_by(seed: str) -> Strategy:
    """A random node. The order is derived from the ids, so every manager gets the same."""

    def key(info: NodeInfo) -> Key:
        digest = hashlib.blake2b(f"{seed}/{info.id}/{info.of_service}".encode(), digest_size=8).digest()
        return (info.failures >= FAILURES_TO_AVOID, int.from_bytes(digest))

    return key


_STRATEGIES: dict[int, Callable[[str, NodeInfo], Key]] = {
    Placement.STRATEGY_SPREAD: spread,
    Placement.STRATEGY_BINPACK: binpack,
}


def strategy_for(wanted: int, default: int, seed: str, image: str) -> Strategy:
    """The strategy of the service, else of the cluster, else spread. The random one derives its order from `seed`."""
    chosen = wanted or default
    return random_by(seed) if chosen == Placement.STRATEGY_RANDOM else partial(_STRATEGIES.get(chosen, spread), image)


def with_soft_rules(strategy: Strategy, rules: Sequence[Callable[[NodeInfo], bool]]) -> Strategy:
    """Rank nodes by the number of soft rules they break, then by `strategy`; nodes with recent failures stay last."""
    if not rules:
        return strategy

    def key(info: NodeInfo) -> Key:
        broken = sum(not is_met(info) for is_met in rules)
        return (info.failures >= FAILURES_TO_AVOID, broken, *strategy(info))

    return key
