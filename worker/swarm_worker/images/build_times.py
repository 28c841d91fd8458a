"""When the cluster's builds ran on this node. BuildKit's cache names no owners, so this tells which part is ours."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from swarm_api.files.atomic_file import write_private

_FILE = "build-times.json"
_KEPT_BUILDS = 1000


@contextmanager
def noting_build(state_dir: Path) -> Iterator[None]:
    """Remember that a build ran during this block."""
    began_s = time.time()
    try:
        yield
    finally:
        spans = [*_spans(state_dir), (began_s, time.time())]
        with suppress(OSError):  # a prune then leaves this build's cache
            write_private(state_dir / _FILE, json.dumps(spans[-_KEPT_BUILDS:]).encode(), durable=False)


def during_builds(state_dir: Path) -> Callable[[float], bool]:
    """Return a test for whether a build ran at a time, in Unix seconds."""
    spans = _spans(state_dir)
    return lambda at_s: any(began_s <= at_s <= ended_s for began_s, ended_s in spans)


def _spans(state_dir: Path) -> list[tuple[float, float]]:
    try:
        return [(float(began), float(ended)) for began, ended in json.loads((state_dir / _FILE).read_bytes())]
    except (OSError, ValueError, TypeError):
        return []
