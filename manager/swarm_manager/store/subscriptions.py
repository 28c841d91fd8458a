"""Who is woken by which commit.

A topic is a kind of object, or the id of one object. The change of a task also counts for the id of its service.
A commit looks up its own topics, so those who wait for others cost it nothing.

The snapshot is replaced before anyone is woken. So a loop that subscribes, reads the snapshot and waits misses nothing.
"""

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterable, Iterator

from swarm_api.kinds import Kind, Stored
from swarm_api.objects_pb2 import Task

from swarm_manager.core.state.derived import are_same
from swarm_manager.core.state.diff import Event

Topic = Kind[Stored] | str
Key = int | str | None  # of a topic: the number of a kind, or an id; every commit has None
Inputs = Callable[[], tuple[object, ...]]


def keys_of_topics(topics: Iterable[Topic]) -> set[Key]:
    """Return the keys to listen for. Without topics, they match every commit."""
    keys: set[Key] = {topic if isinstance(topic, str) else topic.number for topic in topics}
    return keys or {None}


def keys_of_commit(events: Iterable[Event]) -> set[Key]:
    """Return the keys of all topics that a commit concerns."""
    keys: set[Key] = {None}
    for event in events:
        keys.update((event.kind, event.id))
        if isinstance(task := event.new or event.old, Task):
            keys.add(task.service_id)
    return keys


class Listeners:
    """Callbacks by the keys that they listen for. All methods belong to the asyncio loop's thread."""

    def __init__(self) -> None:
        self._by_key: dict[Key, dict[Callable[[], None], None]] = {}

    @contextlib.contextmanager
    def listening(self, keys: Collection[Key], callback: Callable[[], None]) -> Iterator[None]:
        """Call back meanwhile, at least once for each commit with one of these keys."""
        for key in keys:
            self._by_key.setdefault(key, {})[callback] = None
        try:
            yield
        finally:
            for key in keys:
                del self._by_key[key][callback]
                if not self._by_key[key]:
                    del self._by_key[key]

    def notify(self, keys: Iterable[Key]) -> None:
        """Call those who listen for any of these keys."""
        for key in self._by_key.keys() & keys:
            for callback in self._by_key[key]:
                callback()

    def notify_all(self) -> None:
        """Call everyone, because anything may have changed."""
        self.notify(self._by_key)


class Subscription:
    """Lets one task sleep until a commit concerns it."""

    def __init__(self, inputs: Inputs | None = None) -> None:
        """With `inputs`, a commit counts only if it has replaced one of the objects that this returns."""
        self._inputs = inputs
        self._seen = inputs() if inputs else ()
        self._notified = asyncio.Event()
        self._is_woken = False

    def notify(self) -> None:
        """Note a commit about one of the topics."""
        self._notified.set()

    def wake(self) -> None:
        """End the current wait, or the next one, without a commit."""
        self._is_woken = True
        self._notified.set()

    async def wait(self, timeout_s: float | None = None) -> None:
        """Return when there was a change since the last wait, or after the timeout."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while await self._notified.wait():
                    self._notified.clear()
                    if self._take_inputs() or self._is_woken:
                        break
        self._is_woken = False

    def _take_inputs(self) -> bool:
        """Remember the present inputs, and return whether they are new."""
        if self._inputs is None:
            return True
        before, self._seen = self._seen, self._inputs()
        return not are_same(before, self._seen)
