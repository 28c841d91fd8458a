"""Puts off the import of modules until they are used, also where a library imports them.

Imports take most of a short command's time, and a third of them are never used: gRPC imports asyncio, for example.
"""

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType
from typing import Any

_withdrawing = threading.Lock()


@contextmanager
def deferred(*names: str) -> Iterator[None]:
    """Meanwhile, `import NAME` gives a stand-in, which imports the module when one of its attributes is read.

    Nothing may import a submodule of one of them meanwhile: Python would run it twice.
    """
    stand_ins = {name: _StandIn(name) for name in names if name not in sys.modules}
    sys.modules.update(stand_ins)
    try:
        yield
    finally:
        for stand_in in stand_ins.values():
            _withdraw(stand_in)


class _StandIn(ModuleType):
    def __getattr__(self, attribute: str) -> Any:
        _withdraw(self)
        return getattr(import_module(self.__name__), attribute)


def _withdraw(stand_in: _StandIn) -> None:
    """Let the next import find the module itself."""
    with _withdrawing:
        if sys.modules.get(stand_in.__name__) is stand_in:
            del sys.modules[stand_in.__name__]
