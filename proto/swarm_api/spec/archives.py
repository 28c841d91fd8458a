"""Mounted files that are too large or too many for a config each.

Such a file or folder becomes a `FileArchive`, whose bytes are cut into parts.  A part is a config that is named after
its content, so it is stored once, and is replicated, encrypted, backed up and permitted as any config is.
"""

from collections.abc import Iterable, Iterator
from hashlib import sha256

from google.protobuf.message import DecodeError

from swarm_api.naming import STACK_LABEL
from swarm_api.specs_pb2 import ConfigSpec, ContainerSpec, ServiceSpec
from swarm_api.types_pb2 import ConfigReference, FileArchive, FileTarget

MAX_ARCHIVE_BYTES = 20 * 2**20  # of all archives of a stack
MAX_STORED_BYTES = MAX_ARCHIVE_BYTES + 2**20  # of one, with the times and rules that the manager has added
MAX_ARCHIVE_ENTRIES = 10_000  # of one
PART_BYTES = 256 * 1024
MAX_MOUNTED_PARTS = 400  # of a container, which may mount an archive twice: its node keeps each copy in memory
_PART_LABEL = "swarm.archive.part"


def split(archive: FileArchive, stack: str) -> Iterator[ConfigSpec]:
    """Yield the parts of an archive, in order."""
    data = archive.SerializeToString()
    for start in range(0, len(data), PART_BYTES):
        content = data[start : start + PART_BYTES]
        digest = sha256(f"{stack}\0".encode() + content).hexdigest()
        yield new_part(stack, f"files-{digest[:12]}", content)


def new_part(stack: str, name: str, data: bytes) -> ConfigSpec:
    """Return a config that the manager keeps for the files of a stack."""
    part = ConfigSpec(data=data)
    part.annotations.name = f"{stack[:44]}_{name}"
    part.annotations.labels.update({STACK_LABEL: stack, _PART_LABEL: "true"})
    return part


def references_to(parts: Iterable[str], target: str) -> list[ConfigReference]:
    """Return the references by which a container has the archive of these parts at `target`."""
    return [
        ConfigReference(config_name=name, target=FileTarget(name=target), archive_part=number)
        for number, name in enumerate(parts, 1)
    ]


def join(parts: Iterable[bytes]) -> FileArchive:
    """Return the archive of these parts.  Raises ValueError unless it is one tree within the limits."""
    data = bytearray()
    for part in parts:
        data += part
        if len(data) > MAX_STORED_BYTES:
            raise ValueError(f"they exceed {MAX_ARCHIVE_BYTES // 2**20} MiB")
    try:
        archive = FileArchive.FromString(bytes(data))
    except DecodeError:
        raise ValueError("their configs were changed") from None
    check_tree(archive)
    return archive


def check_tree(archive: FileArchive) -> None:
    """Raise ValueError unless the archive is one tree, with no more entries than the limit."""
    if not 0 < len(archive.entries) <= MAX_ARCHIVE_ENTRIES or archive.entries[0].path:
        raise ValueError(f"they are not one file, or a folder of at most {MAX_ARCHIVE_ENTRIES:,} entries")
    for entry in archive.entries[1:]:
        if not {b"", b".", b".."}.isdisjoint(entry.path.split(b"/")):
            raise ValueError("a path leaves their folder")


def is_part(spec: ConfigSpec) -> bool:
    """Say whether a config is a part of an archive."""
    return _PART_LABEL in spec.annotations.labels


def archives_of(container: ContainerSpec) -> dict[str, list[ConfigReference]]:
    """Return the parts of each archive, in order, by its path in the container."""
    archives: dict[str, list[ConfigReference]] = {}
    for reference in sorted(container.configs, key=lambda reference: reference.archive_part):
        if reference.archive_part:
            archives.setdefault(reference.target.name, []).append(reference)
    return archives


def part_names(specs: Iterable[ServiceSpec]) -> set[str]:
    """Return the names of the parts that these services mount."""
    return {file.config_name for spec in specs for file in spec.task.container.configs if file.archive_part}
