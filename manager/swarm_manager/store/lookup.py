"""Finding objects by what users type (an ID, a unique prefix of one, or a name), and filtering lists."""

from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from google.protobuf.message import Message
from swarm_api.control_pb2 import Filter
from swarm_api.kinds import SERVICE, TASK, VOLUME, Kind, O, is_leaving
from swarm_api.naming import node_name, stable_task_name, task_name
from swarm_api.objects_pb2 import Node, Service, Stack, Task
from swarm_api.spec.modes import mode_of
from swarm_api.states import is_wanted
from swarm_api.text.similar_names import did_you_mean
from swarm_api.types_pb2 import Annotations

from swarm_manager.core.data.shown_names import volumes_called
from swarm_manager.core.schedule.pipeline import outgoing_task
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, NotFoundError

M = TypeVar("M", bound=Message)
_SHOWN = 3


def annotations_of(thing: Any) -> Annotations:
    """The name and labels of any object."""
    if isinstance(thing, Stack):
        return thing.annotations
    if isinstance(thing, Task):
        return thing.service_annotations
    annotations: Annotations = thing.spec.annotations
    return annotations


def shown_name(thing: Any) -> str:
    """The name that users see: for a node its host name, unless it was given another."""
    if isinstance(thing, Node):
        return node_name(thing)
    if isinstance(thing, Task):
        return stable_task_name(thing)
    return annotations_of(thing).name


def name_in(view: View, thing: Any) -> str:
    """`shown_name` for a sentence: a task of a global service has the name of its node, and not its id."""
    return task_name(thing, view.name_of_node(thing.node_id)) if isinstance(thing, Task) else shown_name(thing)


def first_few(names: Sequence[str]) -> str:
    """As many of the names as a sentence can have."""
    return ", ".join(names[:_SHOWN]) + (", ..." if len(names) > _SHOWN else "")


def find(view: View, kind: Kind[O], text: str, sees: Callable[[Any], bool] = lambda _: True) -> O:
    """The object that `search` finds; raises NotFoundError, with a similar name, when there is none."""
    if not text:
        raise BadRequestError(f"which {kind.noun}? give its id or its name")
    found = search(view, kind, text, sees)
    if found is None:
        known = (name_in(view, thing) for thing in view.all_of(kind.number) if sees(thing) and not is_leaving(thing))
        raise NotFoundError(f"there is no {kind.noun} {text!r}{did_you_mean(text, known)}")
    return found


def search(view: View, kind: Kind[O], text: str, sees: Callable[[Any], bool]) -> O | None:
    """The object that `text` refers to, among those that the caller `sees`; BadRequestError when there are several.

    A task is also found by its name, such as `web.2`: of the slot's tasks, the one that should run, else the latest.
    An anonymous volume is also found by its service and path, such as `web:/data`.
    """
    ids = [found for found in view.ids_matching(kind.number, text) if sees(view.get(kind.number, found))]
    if not ids and kind.number == TASK.number and (tasks := list(filter(sees, tasks_at(view, text)))):
        in_service = [task for task in tasks if outgoing_task(view, task) is None]
        ids = [max(in_service or tasks, key=lambda task: (is_wanted(task), task.meta.created_at.ToNanoseconds())).id]
    if not ids and kind.number == VOLUME.number:
        ids = [volume.id for volume in volumes_called(view, text) if sees(volume)]
    if len(ids) > 1:
        raise BadRequestError(f"{text!r} means {len(ids)} {kind.noun}s ({first_few(ids)}): use a complete id")
    return view.referred_to(kind, ids[0]) if ids else None


def tasks_at(view: View, name: str) -> list[Task]:
    """The tasks of a service in one slot (`web.2`) or, if it is global, on one node (`agent.n1`)."""
    text, _, place = name.rpartition(".")
    if (service := view.referred_to(SERVICE, text)) is None:
        return []
    return [
        task
        for task in view.tasks_of_service(service.id).values()
        if place in ((str(task.slot),) if task.slot else (task.node_id, view.name_of_node(task.node_id)))
    ]


def matches(wanted: Filter, thing: Any) -> bool:
    """Whether the object matches one value of every filter that is set."""
    labels = annotations_of(thing).labels
    tests = (
        not wanted.ids or thing.id in wanted.ids,
        not wanted.id_prefixes or thing.id.startswith(tuple(wanted.id_prefixes)),
        not wanted.names or shown_name(thing) in wanted.names,
        not wanted.name_prefixes or shown_name(thing).startswith(tuple(wanted.name_prefixes)),
        not wanted.modes or (isinstance(thing, Service) and mode_of(thing.spec) in wanted.modes),
        all(key in labels and value in ("", labels[key]) for key, value in wanted.labels.items()),
    )
    return all(tests)


def select(things: Iterable[M], wanted: Filter) -> list[M]:
    """The objects that match, sorted by name and id."""
    chosen = [thing for thing in things if matches(wanted, thing)]
    return sorted(chosen, key=lambda thing: (shown_name(thing), thing.id))  # type: ignore[attr-defined]  # has an id
