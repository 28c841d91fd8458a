"""Judges the samples of an hour: `python -m tests.e2e.hour.verdict FILE`.

There is a sample after each round. In the first half, histories and caches fill. The last two quarters are compared by
their lowest and their median readings: work under way and the placement of tasks move single readings, and only a leak
raises all. Figures are summed over the nodes, because tasks and the leadership move between them.
"""

import json
import sys
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median

from swarm_api.defaults import BUILD_CACHE_BYTES, STACK_HISTORY_LIMIT

MIN_ROUNDS = 3 * STACK_HISTORY_LIMIT
_MIB = 2**20
_FILES_OF_A_CONTAINER = 10
_ROW = "{:<26}" + 4 * "{:>16,}"
#: These are not flat within an hour. The product cuts them, so each node stays below a bound.
_BOUNDS = {
    "raft bytes": 64 * _MIB,
    "manager stores bytes": 96 * _MIB,
    "worker stores bytes": 32 * _MIB,
    "daemon logs bytes": 20 * _MIB,
    "build cache bytes": BUILD_CACHE_BYTES,
    "kept logs files": 100,  # those of the last five minutes, so their number follows the pace
}


@dataclass(frozen=True)
class Sample:
    """The cluster after one round."""

    seconds: int
    failed_steps: list[str]
    pids: dict[str, list[int]]  # by daemon and node
    nodes: dict[str, dict[str, int]]


def load(file: Path) -> list[Sample]:
    return [Sample(**json.loads(line)) for line in file.read_text().splitlines()]


def faults(samples: Sequence[Sample]) -> Iterator[str]:
    """Yield a sentence for each thing that grew, and for each reason why the samples prove nothing."""
    finished = sum(not sample.failed_steps for sample in samples)
    if finished < max(MIN_ROUNDS, 0.8 * len(samples)):
        yield f"Only {finished} of {len(samples)} rounds were finished; it takes {MIN_ROUNDS}, and four in five."
        return
    for daemon, pids in samples[0].pids.items():
        if set(pids).isdisjoint(samples[-1].pids.get(daemon, ())):
            yield f"The {daemon} started again, which hides its growth."
    for name, (*_, before, after) in floors(samples).items():
        if name in _BOUNDS:
            highest = max(figures.get(name, 0) for sample in samples for figures in sample.nodes.values())
            if highest > _BOUNDS[name]:
                yield f"{name}: {highest:,} is above the bound of {_BOUNDS[name]:,}."
        elif min(after - before, _rise_of_median(samples, name)) > _noise(name, before, len(samples) // 4):
            yield f"{name}: grew from {before:,} to {after:,}."


def floors(samples: Sequence[Sample]) -> dict[str, list[int]]:
    """Return the lowest reading of each figure in each quarter of the samples."""
    names = {name for sample in samples for figures in sample.nodes.values() for name in figures}
    return {
        name: [min((_total(sample, name) for sample in quarter), default=0) for quarter in _quarters(samples)]
        for name in sorted(names)
    }


def table(samples: Sequence[Sample]) -> str:
    return "\n".join(_ROW.format(name, *lowest) for name, lowest in floors(samples).items())


def _quarters(samples: Sequence[Sample]) -> list[Sequence[Sample]]:
    return [samples[part * len(samples) // 4 : (part + 1) * len(samples) // 4] for part in range(4)]


def _rise_of_median(samples: Sequence[Sample], name: str) -> float:
    *_, before, after = (median(_total(sample, name) for sample in quarter) for quarter in _quarters(samples))
    return after - before


def _total(sample: Sample, name: str) -> int:
    return sum(figures.get(name, 0) for figures in sample.nodes.values())


def _noise(name: str, before: int, rounds: int) -> float:
    """Return by how much a flat figure may rise in so many rounds."""
    if name.endswith("heap"):  # about half of the resident memory, and without what the allocators keep
        return 0.01 * before
    if name.endswith(("memory", "bytes")):
        return max(0.05 * before, _MIB)
    if name == "containers files":
        return _FILES_OF_A_CONTAINER * rounds / 2
    return rounds / 2  # one thing that each round leaves on one node is twice as much


if __name__ == "__main__":
    recorded = load(Path(sys.argv[1]))
    print(table(recorded))
    sys.exit("\n".join(faults(recorded)) or 0)
