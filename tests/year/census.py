"""Counts all that a manager holds. It knows no table by name, so it also finds those that are added later."""

import asyncio
import gc
from collections import Counter, deque
from collections.abc import Mapping
from functools import partial
from types import CellType, FunctionType, MethodType

from google.protobuf.message import Message
from swarm_api.kinds import KINDS
from swarm_manager.core.state.bounded_log import BoundedLog
from swarm_manager.core.state.snapshot import View
from swarm_manager.store.event_log import Batch


def of_state(state):
    """Count the objects of each kind, and their bytes."""
    figures = Counter()
    for kind in KINDS.values():
        for stored in state.all_of(kind.number):
            figures[kind.plural] += 1
            figures[f"{kind.plural} bytes"] += stored.ByteSize()
    return figures


def of_memory(manager):
    """Count the entries of each table that the manager or its coroutines can reach, by the name that holds it."""
    figures = Counter({"asyncio tasks": len(asyncio.all_tasks())})
    waiting = deque([*_attributes(manager.state), *_attributes(manager), *_variables()])
    seen = {}
    while waiting:
        name, value = waiting.popleft()
        if id(value) in seen:
            continue
        seen[id(value)] = value
        if isinstance(value, View):
            figures["snapshots"] += 1
        elif isinstance(value, BoundedLog):
            figures[name] += value.end - value.first
        elif isinstance(value, FunctionType) and value.__module__.startswith("swarm_"):
            waiting.extend((value.__qualname__, cell) for cell in value.__closure__ or ())
        elif isinstance(value, MethodType | CellType | partial):
            waiting.extend((name, part) for part in gc.get_referents(value))
        elif isinstance(value, tuple) and hasattr(value, "_fields"):  # a record, whose fields are not entries
            waiting.extend((name, field) for field in value)
        elif isinstance(value, Mapping | set | frozenset | list | tuple | deque):
            figures[name] += len(value)
            waiting.extend((name, item) for item in (value.values() if isinstance(value, Mapping) else value))
        elif type(value).__module__.startswith("swarm_") and not isinstance(value, Batch | Message):
            waiting.extend(_attributes(value))
    return figures


def _attributes(holder):
    slots = (slot for base in type(holder).__mro__ for slot in getattr(base, "__slots__", ()))
    for name in (*getattr(holder, "__dict__", ()), *slots):
        yield f"{type(holder).__name__}.{name}", getattr(holder, name, None)


def _variables():
    """Yield the variables of the manager's coroutines that wait."""
    for task in asyncio.all_tasks():
        coroutine = task.get_coro()
        while frame := getattr(coroutine, "cr_frame", None):
            if frame.f_globals["__name__"].startswith("swarm_manager"):
                yield from ((f"{coroutine.__qualname__}: {name}", value) for name, value in frame.f_locals.items())
            coroutine = coroutine.cr_await
