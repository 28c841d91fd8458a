"""Names that this node got by itself: tags that it pulled for tasks, or those of its copies of registries' images.

Unlike the tags that people give, they only show what a registry once had.
"""

import json
import threading
from contextlib import suppress
from pathlib import Path

from swarm_api.files.atomic_file import write_private
from swarm_api.images.image_names import listed_name

COPIES_FILE = "copies.json"


class PulledNames:
    """Remembers the engine's id that each pull gave a name. Its methods block, and may be called from any thread."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._lock = threading.Lock()
        self._ids: dict[str, str] = {}
        with suppress(OSError, ValueError, TypeError):  # without the file, every tag counts as a person's
            self._ids = dict(json.loads(file.read_bytes()))

    def is_empty(self) -> bool:
        """Say whether no name is noted. Does not block."""
        return not self._ids

    def has(self, name: str, engine_id: str) -> bool:
        """Say whether a pull gave this image the name. Does not block."""
        return self._ids.get(listed_name(name)) == engine_id

    def add(self, name: str, engine_id: str) -> None:
        """Note a pull."""
        with self._lock:
            self._ids[listed_name(name)] = engine_id
            self._save()

    def discard(self, name: str) -> None:
        """Note that a person has chosen the image of this name."""
        with self._lock:
            if self._ids.pop(listed_name(name), ""):
                self._save()

    def _save(self) -> None:
        with suppress(OSError):
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(self._file, json.dumps(self._ids).encode(), durable=False)
