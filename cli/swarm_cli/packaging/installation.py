"""Raftswarm's wheel as uv or pip has installed it: the source of a package."""

import hashlib
from dataclasses import dataclass
from importlib import metadata
from pathlib import Path
from typing import Self

_PAGE = Path("swarm_manager/http/page/index.html")
_DOCUMENTS = "extra_metadata"  # distribution/build_hook.py fills this folder
_OWN_FOLDER = Path(__file__).parents[2]


@dataclass(frozen=True)
class Installation:
    """The installed wheel, and a folder with the lock, the manual and the examples, laid out as in a clone."""

    wheel: metadata.Distribution
    documents: Path

    @classmethod
    def find(cls, folder: Path = _OWN_FOLDER) -> Self | None:
        """Return the installation in a folder, by default this program's, if a package can be built of it.

        None can be built of an editable installation, of the Debian package or of the image.
        """
        for lock in folder.glob(f"raftswarm-*.dist-info/{_DOCUMENTS}/requirements.lock"):
            return cls(metadata.Distribution.at(lock.parents[1]), lock.parent)
        return None

    @property
    def version(self) -> str:
        return self.wheel.version

    @property
    def lock(self) -> Path:
        return self.documents / "requirements.lock"

    @property
    def has_page(self) -> bool:
        return _PAGE in self.files()

    @property
    def digest(self) -> str:
        """A name for its content. The installer's record has a hash of each file."""
        record = self.wheel.read_text("RECORD") or ""
        return hashlib.sha256(record.encode()).hexdigest()[:16]

    def files(self) -> dict[Path, Path]:
        """Return where the programs' files are, by their names in site-packages."""
        left_out = {"..", "__pycache__", _DOCUMENTS}
        return {Path(name): Path(name.locate()) for name in self.wheel.files or () if left_out.isdisjoint(name.parts)}
