"""HAProxy's files. They hold private keys, so they are in memory, and only root and the proxy's user can read them."""

import hashlib
import os
from collections.abc import Mapping
from pathlib import Path

from swarm_api.defaults import PROXY_UID
from swarm_api.files.atomic_file import replacing, write_private

from swarm_worker.tasks.files import make_memory_folder, remove_folder


class ProxyFolder:
    """The folder with the configuration, the certificates and the sockets."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._loaded_mark = path / ".loaded"
        self._written: Mapping[str, bytes] = {}

    def write(self, files: Mapping[str, bytes]) -> None:
        """Write the files that have changed, and delete all others. Raises OSError or RefusedError."""
        written, self._written = self._written, {}
        if not written or not self.path.exists():
            make_memory_folder(self.path)
            os.chown(self.path, 0, PROXY_UID)
            self.path.chmod(0o1770)  # HAProxy makes its sockets here, but cannot replace our files
        self._loaded_mark.unlink(missing_ok=True)
        with os.scandir(self.path) as entries:
            present = {entry.name for entry in entries if entry.is_file()}
        for name, content in files.items():
            if name not in present or written.get(name) != content:
                with replacing(self.path / name, durable=False) as file:
                    file.write(content)
                    os.fchown(file.fileno(), 0, PROXY_UID)
                    os.fchmod(file.fileno(), 0o640)
        for name in present - files.keys():
            (self.path / name).unlink()
        self._written = files

    def mark_loaded(self) -> None:
        """Note for the next worker that HAProxy serves what was written last."""
        write_private(self._loaded_mark, _digest(self._written), durable=False)

    def is_loaded(self, files: Mapping[str, bytes]) -> bool:
        """Return whether HAProxy is known to serve exactly these files."""
        return self._loaded_mark.exists() and self._loaded_mark.read_bytes() == _digest(files)

    def remove(self) -> None:
        """Remove the folder with all keys."""
        self._written = {}
        remove_folder(self.path)


def _digest(files: Mapping[str, bytes]) -> bytes:
    digest = hashlib.sha256()
    for name, content in sorted(files.items()):
        digest.update(f"{name} {len(content)} ".encode() + content)
    return digest.digest()
