"""The facts of the Python package swarm_api: every public name, its members, and how it may be called."""

import ast
import inspect
import pkgutil
from collections.abc import Iterable, Iterator
from enum import Enum
from functools import cache
from importlib import import_module
from types import ModuleType
from typing import Any

import swarm_api

from tests.released.surface.facts import Fact

_PROTOCOLS = ("__call__", "__enter__", "__aenter__", "__iter__", "__aiter__", "__len__")


def public_modules() -> Iterator[str]:
    """Yield the package's modules, except inner ones and those that serve earlier releases."""
    for found in pkgutil.walk_packages(swarm_api.__path__, "swarm_api."):
        if not any(part == "compat" or part.startswith("_") for part in found.name.split(".")):
            yield found.name


def public_paths() -> Iterator[str]:
    """Yield each public module, and `MODULE:NAME` for all that it defines."""
    for path in public_modules():
        yield path
        module = import_module(path)
        names = _enum_values(module) if path.endswith("_pb2") else _defined(module)
        yield from (f"{path}:{name}" for name in names if not name.startswith("_"))


def facts(paths: Iterable[str]) -> Iterator[Fact]:
    """Describe what is found at each path, wherever it is defined now."""
    for path in paths:
        try:
            value = pkgutil.resolve_name(path)
        except (ImportError, AttributeError):
            continue
        if "_pb2" in path:  # protocol.py has the rest
            yield f"python {path}", {f"is:{value}"} if isinstance(value, int) else set()
        elif inspect.isclass(value) and value.__module__.startswith("swarm_api"):
            yield from _class_facts(path, value)
        else:
            yield f"python {path}", _call_traits(value)


def _defined(module: ModuleType) -> Iterator[str]:
    yield from getattr(module, "__all__", ())
    for statement in _syntax(module).body:
        if isinstance(statement, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            yield statement.name
        elif isinstance(statement, ast.Assign | ast.AnnAssign) and "TypeVar(" not in ast.unparse(statement):
            yield from (node.id for node in ast.walk(statement) if _is_stored(node, ast.Name))


def _enum_values(module: ModuleType) -> Iterator[str]:
    messages = {f"{name}.": message for name, message in module.DESCRIPTOR.message_types_by_name.items()}
    for prefix, scope in {"": module.DESCRIPTOR, **messages}.items():
        for enum in scope.enum_types_by_name.values():
            for name in enum.values_by_name:
                yield from (f"{prefix}{name}", f"{prefix}{enum.name}.{name}")


def _class_facts(path: str, kind: type) -> Iterator[Fact]:
    caught_as = {f"caught-as:{base.__name__}" for base in kind.__mro__[1:] if issubclass(base, Exception)}
    # Recorded with Python 3.11, where Enum has an `__init__` that takes anything.
    of_init = {"var_positional", "var_keyword"} if issubclass(kind, Enum) else _call_traits(kind.__init__)
    yield f"python {path}", caught_as | _call_traits(kind.__new__) | of_init
    for base in kind.__mro__:
        if base.__module__.startswith("swarm_api"):
            for name in (*vars(base), *inspect.get_annotations(base), *_set_on_self(base)):
                if not name.startswith("_") or name in _PROTOCOLS:
                    yield f"member {path}.{name}", _call_traits(getattr(kind, name, None))


def _set_on_self(kind: type) -> Iterator[str]:
    for statement in _syntax(import_module(kind.__module__)).body:
        if isinstance(statement, ast.ClassDef) and statement.name == kind.__name__:
            stored = (node for node in ast.walk(statement) if _is_stored(node, ast.Attribute))
            yield from (node.attr for node in stored if ast.unparse(node.value) == "self")


def _call_traits(function: Any) -> set[str]:
    """The place and the name of each parameter, and those that must be given; nothing for other objects."""
    if not inspect.isfunction(inspect.unwrap(getattr(function, "__func__", function))):
        return set()
    traits = {"async" if inspect.iscoroutinefunction(function) else "call"}
    parameters = [
        found for found in inspect.signature(function).parameters.values() if found.name not in ("self", "_cls")
    ]
    for place, parameter in enumerate(parameters):
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            traits.add(parameter.kind.name.lower())
            continue
        if parameter.kind is not parameter.KEYWORD_ONLY:
            traits.add(f"{place}:{parameter.name}")
        if parameter.kind is not parameter.POSITIONAL_ONLY:
            traits.add(f"{parameter.name}=")
        if parameter.default is parameter.empty:
            traits.add(f"needs:{parameter.name}")
    return traits


def _is_stored(node: Any, kind: type) -> bool:
    return isinstance(node, kind) and isinstance(node.ctx, ast.Store)


@cache
def _syntax(module: ModuleType) -> ast.Module:
    return ast.parse(inspect.getsource(module))
