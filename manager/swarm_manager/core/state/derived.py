"""What readers derive from each object of a kind, worked out again only for the objects that have changed.

The indexes of a `View` cost every manager something with each commit. These cost only those who ask, and may use rules
that the state machine must not know. Each remembers its latest answer in one reference, so any thread may ask about any
view. The functions that they are made of must read nothing but their argument.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from operator import is_
from typing import Generic, TypeVar

from immutables import Map
from swarm_api.kinds import Kind, O

from swarm_manager.core.state.snapshot import Tasks, View
from swarm_manager.core.state.trail import Trail, differing_keys, written_between

T = TypeVar("T")


def are_same(old: tuple[object, ...], new: tuple[object, ...]) -> bool:
    """Say whether these are the very same objects, as the unchanged parts of two views are."""
    return len(old) == len(new) and all(map(is_, old, new))


def changed_ids(old: View, new: View, field: str) -> set[str]:
    """Return the keys that differ in `tasks_by_service`, or in the map of any kind but tasks, such as `services`."""
    return _changed_since(getattr(old, field), old.trail, new, field)


def _changed_since(old: Mapping[str, object], trail: Trail | None, view: View, field: str) -> set[str]:
    new = getattr(view, field)
    return set() if old is new else differing_keys(old, new, written_between(trail, view.trail, field))


class Excerpts(Generic[O, T]):
    """The part of each object that a reader depends on. Not for tasks."""

    def __init__(self, kind: Kind[O], excerpt_of: Callable[[O], T | None]) -> None:
        self._field = kind.plural
        self._excerpt_of = excerpt_of
        self._latest: tuple[Map[str, O], Trail | None, Map[str, T]] = Map(), None, Map()

    def of(self, view: View) -> Map[str, T]:
        """Return the excerpts other than None, by id. It is the same object for as long as they are equal."""
        known, trail, excerpts = self._latest
        objects: Map[str, O] = getattr(view, self._field)
        for object_id in _changed_since(known, trail, view, self._field):
            excerpt = self._excerpt_of(objects[object_id]) if object_id in objects else None
            if excerpt != excerpts.get(object_id):
                excerpts = excerpts.delete(object_id) if excerpt is None else excerpts.set(object_id, excerpt)
        self._latest = objects, view.trail, excerpts
        return excerpts


class TasksOf:
    """The tasks of some services."""

    def __init__(self) -> None:
        self._latest: tuple[Collection[str], Map[str, Tasks], Trail | None, Map[str, Tasks]] = (), Map(), None, Map()

    def of(self, view: View, service_ids: Collection[str]) -> Map[str, Tasks]:
        """Return them by service. It is the same object for as long as they and the object `service_ids` are."""
        known_ids, known, trail, tasks = self._latest
        if service_ids is known_ids:
            for service_id in _changed_since(known, trail, view, "tasks_by_service"):
                if service_id in tasks:
                    tasks = tasks.set(service_id, view.tasks_of_service(service_id))
        else:
            tasks = Map({service_id: view.tasks_of_service(service_id) for service_id in service_ids})
        self._latest = service_ids, view.tasks_by_service, view.trail, tasks
        return tasks


_Ids = Map[str, None]
_NO_IDS: _Ids = Map()


class Lookup(Generic[O]):
    """Finds objects by keys that follow from each. Not for tasks."""

    def __init__(self, kind: Kind[O], keys_of: Callable[[O], Iterable[str]]) -> None:
        self._field = kind.plural
        self._keys_of = keys_of
        self._latest: tuple[Map[str, O], Trail | None, Map[str, set[str]], Map[str, _Ids]]
        self._latest = Map(), None, Map(), Map()

    def find(self, view: View, *keys: str) -> list[O]:
        """Return the objects that have any of these keys, in arbitrary order."""
        index, objects = self.ids_by_key(view), getattr(view, self._field)
        ids = {object_id for key in keys for object_id in index.get(key, _NO_IDS)}
        return [objects[object_id] for object_id in ids]

    def ids_by_key(self, view: View) -> Map[str, _Ids]:
        """Return the whole index. It is the same object for as long as no object gains or loses a key."""
        known, trail, keys, index = self._latest
        objects: Map[str, O] = getattr(view, self._field)
        for object_id in _changed_since(known, trail, view, self._field):
            before = keys.get(object_id) or set()
            after = set(self._keys_of(objects[object_id])) if object_id in objects else set()
            if before != after:
                keys = keys.set(object_id, after) if after else keys.delete(object_id)
            for key in before - after:
                rest = index[key].delete(object_id)
                index = index.set(key, rest) if rest else index.delete(key)
            for key in after - before:
                index = index.set(key, index.get(key, _NO_IDS).set(object_id, None))
        self._latest = objects, view.trail, keys, index
        return index
