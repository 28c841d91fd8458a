"""Puts off the import of modules until they are used, also where a library imports them.

Imports take most of a short command's time, and many are never used: gRPC imports asyncio, for example.  Putting them
off saves about a fifth of the processor time of `exec`.  `importlib.util.LazyLoader` cannot do it: the next `import`
statement for such a module runs it.
"""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any

#: Imported for every command that asks a manager, and used by few. The last is protobuf's fallback in pure Python.
RARELY_USED = (
    "asyncio", "base64", "calendar", "csv", "grpc.aio", "hashlib", "ipaddress", "pkgutil", "secrets", "selectors",
    "shutil", "socket", "ssl", "tempfile", "tomllib", "traceback", "google.protobuf.internal.python_message",
)  # fmt: skip
_withdrawing = threading.Lock()


@contextmanager
def deferred(*names: str) -> Iterator[None]:
    """Meanwhile, `import NAME` gives a stand-in, which imports the module when an attribute is read, set or deleted.

    Name only modules that exist, and that no one imports for a side effect.  Nothing may import a submodule of one of
    them meanwhile: Python would run it twice.
    """
    stand_ins = {name: _StandIn(name) for name in names if name not in sys.modules}
    sys.modules.update(stand_ins)
    try:
        yield
    finally:
        for stand_in in stand_ins.values():
            _withdraw(stand_in)


class _StandIn(ModuleType):
    """Has no state of its own, not even a `__dict__`, that could differ from the module's."""

    def __getattribute__(self, attribute: str) -> Any:
        if attribute == "__name__":
            return super().__getattribute__(attribute)
        if attribute == "__spec__":  # each `import` statement reads it
            return ModuleSpec(self.__name__, None)
        return getattr(_module(self), attribute)

    def __setattr__(self, attribute: str, value: Any) -> None:
        setattr(_module(self), attribute, value)

    def __delattr__(self, attribute: str) -> None:
        delattr(_module(self), attribute)


def _module(stand_in: _StandIn) -> ModuleType:
    _withdraw(stand_in)
    return import_module(stand_in.__name__)


def _withdraw(stand_in: _StandIn) -> None:
    """Let the next import find the module itself."""
    with _withdrawing:
        if sys.modules.get(stand_in.__name__) is stand_in:
            del sys.modules[stand_in.__name__]
