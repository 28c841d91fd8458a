"""Affinities: `service == db` places a task next to others, `image != redis*` away from them.

Kinds, and what the pattern is compared with:
    service     the name or id of a task's service
    container   the task's name (`web.1`), the id of the task, the name of its container
    image       the task's image, with its tag or without
    label       `KEY=PATTERN`: a label of the service or of the container
A pattern is a word, a glob or `/regex/` (see `patterns`).  Only tasks that should run on a node count.
"""

import re
from collections.abc import Callable
from dataclasses import dataclass

from swarm_api.ids import hex_id, short_id
from swarm_api.naming import container_name, stable_task_name
from swarm_api.objects_pb2 import Task
from swarm_api.spec.patterns import PatternError, parse_pattern
from swarm_api.specs_pb2 import Affinity
from swarm_api.states import is_standalone

_FORM = re.compile(r"\s*(?P<key>[^\s=!]+)\s*(?P<operator>==|!=)(?P<soft>~?)\s*(?P<pattern>\S.*?)\s*")
_LABEL = "label"


class AffinityError(ValueError):
    """An affinity cannot be parsed; the text is one sentence."""


@dataclass(frozen=True, slots=True)
class Rule:
    """A parsed affinity."""

    text: str
    anti: bool
    soft: bool
    matches: Callable[[Task], bool]


def affinity_from_text(text: str) -> Affinity:
    """`service == db`, `container != web*`, `image ==~ redis`, `tier == front` (a label). Raises AffinityError."""
    found = _FORM.fullmatch(text)
    if found is None:
        raise AffinityError(f"The affinity {text!r} is not of the form KEY == PATTERN or KEY != PATTERN.")
    key, pattern = found["key"], found["pattern"]
    kind = key.lower()
    if kind not in _NAMES_OF:
        label = key[len("label.") :] if kind.startswith("label.") else key
        kind, pattern = _LABEL, f"{label}={pattern}"
    affinity = Affinity(kind=kind, pattern=pattern, anti=found["operator"] == "!=", soft=bool(found["soft"]))
    parse_affinity(affinity)
    return affinity


def affinity_text(affinity: Affinity) -> str:
    """An affinity as text."""
    key, pattern = affinity.kind, affinity.pattern
    if affinity.kind == _LABEL:
        key, _, pattern = affinity.pattern.partition("=")
    return f"{key} {'!=' if affinity.anti else '=='}{'~' if affinity.soft else ''} {pattern}"


def parse_affinity(affinity: Affinity) -> Rule:
    """Parse an affinity of a spec. Raises AffinityError."""
    text = affinity_text(affinity)
    try:
        if affinity.kind == _LABEL:
            test = _label_test(affinity.pattern)
        elif affinity.kind in _NAMES_OF and affinity.pattern:
            names, wanted = _NAMES_OF[affinity.kind], parse_pattern(affinity.pattern)

            def test(task: Task) -> bool:
                return any(wanted.matches(name) for name in names(task))
        else:
            kinds = ", ".join((*_NAMES_OF, _LABEL))
            raise AffinityError(f"The affinity {text!r} needs a pattern, and a kind of: {kinds}.")
    except PatternError as error:
        raise AffinityError(f"The affinity {text!r} has a pattern that cannot be used: {error}") from error
    return Rule(text, affinity.anti, affinity.soft, test)


def _label_test(pattern: str) -> Callable[[Task], bool]:
    key, sign, value = pattern.partition("=")
    if not key or not sign:
        raise AffinityError(f"The affinity for the label {pattern!r} is not of the form KEY=PATTERN.")
    wanted = parse_pattern(value)

    def test(task: Task) -> bool:
        places = (task.service_annotations.labels, task.spec.container.labels)
        return any(key in labels and wanted.matches(labels[key]) for labels in places)

    return test


def _container_names(task: Task) -> tuple[str, ...]:
    if is_standalone(task):
        names = filter(None, (task.service_annotations.name, task.spec.standalone.shown_name))
        return (*names, hex_id(task.service_id), short_id(hex_id(task.service_id)))
    return (stable_task_name(task), task.id, container_name(task))


def _image_names(task: Task) -> tuple[str, ...]:
    image = task.spec.container.image.partition("@")[0]
    folder, slash, name = image.rpartition("/")
    return (image, f"{folder}{slash}{name.partition(':')[0]}")


_NAMES_OF: dict[str, Callable[[Task], tuple[str, ...]]] = {
    "service": lambda task: (task.service_annotations.name, task.service_id),
    "container": _container_names,
    "image": _image_names,
}
