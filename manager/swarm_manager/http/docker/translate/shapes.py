"""Gives a JSON value the form that it has after an engine has read it and written it again.

Names get their proper case, unknown fields go, and missing ones get their zero values. A shape is `str`, `int`, `bool`,
a list with the shape of its items, a dict with the shapes of its fields, or one of the classes below.
"""

from dataclasses import dataclass
from typing import Any

from swarm_manager.http.docker.translate.fields import Json, checked

Shape = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Map:
    """An object whose keys are the user's."""

    shape: Any


@dataclass(frozen=True, slots=True)
class Nullable:
    """A value for which null means something else than zero."""

    shape: Any


@dataclass(frozen=True, slots=True)
class Omitted:
    """A field that is left out when it is empty; a nullable one, when it is null."""

    shape: Any


def shaped(shape: Any, value: Any, path: str = "") -> Any:
    """Return the value in that shape. Raise BadRequestError if a part has another type."""
    if isinstance(shape, type):
        return checked(value, shape, path)
    if isinstance(shape, dict):
        return _object(shape, checked(value, dict, path), path)
    if value is None:
        return None
    if isinstance(shape, list):
        items = [value] if isinstance(value, str) else checked(value, list, path)
        return [shaped(shape[0], item, f"{path}[]") for item in items]
    if isinstance(shape, Map):
        return {key: shaped(shape.shape, item, f"{path}.{key}") for key, item in checked(value, dict, path).items()}
    return shaped(shape.shape, value, path)


def _object(shape: Shape, data: Json, path: str) -> Json:
    values = {name.lower(): value for name, value in data.items() if value is not None}
    result = {}
    for name, field in shape.items():
        value = shaped(field, values.get(name.lower()), f"{path}.{name}" if path else name)
        if not _is_left_out(field, value):
            result[name] = value
    return result


def _is_left_out(field: Any, value: Any) -> bool:
    if not isinstance(field, Omitted):
        return False
    return value is None if isinstance(field.shape, Nullable) else not value


def shaped_part(shape: Shape, data: Any) -> Json:
    """Return only the fields that an object has, each in its shape."""
    return {name: shaped(shape[name], value) for name, value in checked(data, dict, "").items() if name in shape}


def difference(wanted: Json, present: Json) -> Json:
    """Return what to lay over one object to get another of the same shape."""
    return {name: wanted.get(name) for name in present | wanted if wanted.get(name) != present.get(name)}
