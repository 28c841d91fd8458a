"""The progress of a stream of bytes, for a person who watches it."""

import sys
import time
from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from swarm_api.text.sizes import size

from swarm_cli.render.output import echo

Chunk = TypeVar("Chunk")
_INTERVAL_S = 2.0


def with_progress(
    chunks: Iterable[Chunk], verb: str, size_of: Callable[[Chunk], int], clock: Callable[[], float] = time.monotonic
) -> Iterator[Chunk]:
    """Yield the chunks. On a terminal, say every few seconds how many bytes have passed, as in "Sent 3 MiB"."""
    is_watched = sys.stderr is not None and sys.stderr.isatty()
    passed_bytes = 0
    said_at = clock()
    for chunk in chunks:
        yield chunk
        if is_watched:
            passed_bytes += size_of(chunk)
            if clock() - said_at >= _INTERVAL_S:
                said_at = clock()
                echo(f"{verb} {size(passed_bytes)}", err=True)
