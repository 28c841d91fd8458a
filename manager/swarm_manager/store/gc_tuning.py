"""Settings of Python's garbage collector for a process that holds a large state.

Most of a manager's memory is the replicated state: hundreds of thousands of long-lived objects without reference
cycles.  With the default settings, a plan that creates a few thousand objects has the collector traverse them again and
again, for up to two fifths of the plan's time, and a full collection, which stops all threads, runs every few seconds
under load.
"""

import contextlib
import gc
from collections.abc import Iterator

# Allocations before the youngest generation is collected, which stops all threads for about 3 ms, and how many of these
# collections come before one of the older generations.  Objects without cycles are freed at once in any case.
# The middle generation is small: the collection of half a million objects can outlast the election timeout.
_NEW_OBJECTS = 10_000
_GENERATIONS = (10, 50)


def tune_gc() -> None:
    """Exclude all present objects from collections, and collect less often. Call it when a state is loaded."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(_NEW_OBJECTS, *_GENERATIONS)


@contextlib.contextmanager
def excluded_from_gc() -> Iterator[None]:
    """Exclude what is created inside from collections: a state has no reference cycles, and modules stay.

    Traversing a state of 50 MB stops all threads for a quarter of a second.
    """
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()
