"""The image ids that registries have confirmed to this node, so that a copy can be taken after the login has ended."""

import json
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from swarm_api.files.atomic_file import write_private

CONFIRMED_FILE = "confirmed.json"
MAX_NAMES = 2000


class ConfirmedIds:
    """Remembers the ids of the latest pinned names. Its methods block, and may be called from any thread."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = threading.Lock()
        self._ids: dict[str, list[str]] = {}
        with suppress(OSError, ValueError, TypeError):  # without the file, registries are asked again
            self._ids = dict(json.loads(file.read_bytes()))

    def names(self) -> list[str]:
        """Return the names that are noted. Does not block."""
        return list(self._ids)

    def get(self, name: str) -> list[str] | None:
        """Return the ids of a name, or None if no registry has answered. Does not block."""
        return self._ids.get(name)

    def add(self, name: str, ids: list[str]) -> None:
        """Note a registry's answer."""
        with self._lock:
            self._replace(dict([*self._ids.items(), (name, ids)][-MAX_NAMES:]))

    def discard(self, names: Iterable[str]) -> None:
        """Forget these names."""
        if unwanted := set(names):
            with self._lock:
                self._replace({name: ids for name, ids in self._ids.items() if name not in unwanted})

    def _replace(self, ids: dict[str, list[str]]) -> None:
        self._ids = ids
        with suppress(OSError):
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(self._file, json.dumps(ids).encode(), durable=False)
