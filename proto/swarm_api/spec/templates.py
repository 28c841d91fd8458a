"""Templates in a container's spec, which the task's node expands: `NODE={{.Node.Hostname}}`.

As in Docker Swarm, they are allowed in the environment, the host name and the mounts (source, target, a volume's labels
and driver options), and in the data of secrets and configs with `templating`.

    {{.Node.ID}} {{.Node.Hostname}} {{.Node.Platform.OS}} {{.Node.Platform.Architecture}}
    {{.Service.ID}} {{.Service.Name}} {{.Service.Labels.KEY}} {{index .Service.Labels "KEY"}}
    {{.Task.ID}} {{.Task.Name}} {{.Task.Slot}}
    {{"{{"}}  two literal braces

A missing label expands to the empty string.  The slot of a global service's task is the node's id.  The manager
validates templates with the code that the worker expands them with (`sample`).
"""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from swarm_api.ids import ID_LENGTH
from swarm_api.naming import container_name
from swarm_api.objects_pb2 import NodeDescription, Task
from swarm_api.specs_pb2 import ContainerSpec

MAX_HOST_NAME = 64  # Linux's limit
_MAX_GROWTH = 64 * 1024  # characters that templates add to a container, or to a file
_QUOTED = r'"(?:[^"\\]|\\.)*"'
_TEMPLATE = re.compile(rf"\{{\{{((?:{_QUOTED}|[^\"}}])*+)\}}\}}")  # possessive: it never goes back
_LABEL = re.compile(rf"\.Service\.Labels\.(?P<key>\S+)|index\s+\.Service\.Labels\s+(?P<quoted>{_QUOTED})")
_FOREIGN = re.compile(r'\{\{"\{\{"\}\}|\{\{(?!\s*(?:index\s+)?\.(?:Node|Service|Task)\b)')
_ESCAPE = re.compile(r"\\(.)")
_FIELDS = (
    ".Node.ID",
    ".Node.Hostname",
    ".Node.Platform.OS",
    ".Node.Platform.Architecture",
    ".Service.ID",
    ".Service.Name",
    ".Task.ID",
    ".Task.Name",
    ".Task.Slot",
)
_SOME_FIELDS = {name: "x" * (ID_LENGTH if name.endswith(".ID") else 1) for name in _FIELDS}


class TemplateError(ValueError):
    """A template is invalid; the text says which, and what to write."""


@dataclass(frozen=True, slots=True)
class Values:
    """The values of templates: fields by name (`.Node.ID`), and the service's labels."""

    fields: Mapping[str, str]
    labels: Mapping[str, str] = field(default_factory=dict)


def values_of(task: Task, node_id: str, node: NodeDescription) -> Values:
    """The values for a task on its node."""
    fields = {
        ".Node.ID": node_id,
        ".Node.Hostname": task.node_hostname or node.hostname,
        ".Node.Platform.OS": node.platform.os,
        ".Node.Platform.Architecture": node.platform.architecture,
        ".Service.ID": task.service_id,
        ".Service.Name": task.service_annotations.name,
        ".Task.ID": task.id,
        ".Task.Name": container_name(task),
        ".Task.Slot": str(task.slot) if task.slot else node_id,
    }
    return Values(fields, dict(task.service_annotations.labels))


def expand(text: str, values: Values, room: int = _MAX_GROWTH) -> str:
    """The text with its templates expanded; TemplateError when one is invalid, or they add more than `room`."""
    if "{{" not in text:
        return text
    parts, end = [], 0
    while (begin := text.find("{{", end)) >= 0:
        match = _TEMPLATE.match(text, begin)
        if match is None:
            raise TemplateError(
                f"the template {text[begin:][:40]!r} is not closed; add '}}}}', or write "
                '{{"{{"}} for two literal braces'
            )
        parts += [text[end:begin], _value(match[1].strip(), values)]
        end = match.end()
        if (room := room - len(parts[-1]) + len(match[0])) < 0:
            raise TemplateError(f"the templates add more than {_MAX_GROWTH} characters; use fewer, or shorter labels")
    return "".join([*parts, text[end:]])


def as_pattern(text: str) -> str:
    """The text with `*` for each template."""
    return _TEMPLATE.sub("*", text)


def quote_foreign(text: str) -> str:
    """The text with the templates of other programs, such as `{{ user.name }}`, quoted: they expand to themselves."""
    return _FOREIGN.sub('{{"{{"}}', text)


def _value(expression: str, values: Values) -> str:
    if expression in values.fields:
        return values.fields[expression]
    if re.fullmatch(_QUOTED, expression):
        return _unquoted(expression)
    label = _LABEL.fullmatch(expression)
    if label is None:
        raise TemplateError(
            f"{{{{{expression}}}}} is not a template; use {', '.join(_FIELDS)} or .Service.Labels.KEY, or write "
            '{{"{{"}} for two literal braces'
        )
    key = label["key"] or _unquoted(label["quoted"])
    return values.labels.get(key, "")


def _unquoted(text: str) -> str:
    return _ESCAPE.sub(r"\1", text[1:-1])


def expand_container(spec: ContainerSpec, values: Values) -> ContainerSpec:
    """A copy of the spec with all templates expanded; TemplateError names the field of an invalid one."""
    expanded, room = ContainerSpec(), _MAX_GROWTH
    expanded.CopyFrom(spec)

    def filled(text: str) -> str:
        nonlocal room
        found = expand(text, values, room)
        room -= len(found) - len(text)
        return found

    field = "hostname"
    try:
        expanded.hostname = filled(spec.hostname)
        if len(expanded.hostname) > MAX_HOST_NAME:
            length = len(expanded.hostname)
            raise TemplateError(
                f"{expanded.hostname!r} has {length} characters; a host name has at most {MAX_HOST_NAME}"
            )
        field = "env"
        expanded.env[:] = map(filled, spec.env)
        field = "mounts"
        for mount in expanded.mounts:
            mount.source, mount.target = filled(mount.source), filled(mount.target)
            for texts in (mount.volume_labels, mount.volume_driver_opts):
                for key in texts:
                    texts[key] = filled(texts[key])
    except TemplateError as error:
        raise TemplateError(f"task.container.{field}: {error}") from error
    return expanded


def sample(spec: ContainerSpec, labels: Mapping[str, str]) -> ContainerSpec:
    """The spec with the service's labels, and an `x` for each other template (25 for an id), to be validated.

    TemplateError when one is invalid.
    """
    return expand_container(spec, Values(_SOME_FIELDS, labels))


def data_template_problems(data: bytes) -> Iterator[str]:
    """The problems of the templates in the data of a secret or config."""
    try:
        expand(data.decode(), Values(_SOME_FIELDS))
    except UnicodeDecodeError:
        yield "data is not UTF-8 text, so it cannot have templates; turn templating off."
    except TemplateError as error:
        yield f"data: {error}."
