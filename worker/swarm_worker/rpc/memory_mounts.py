"""Refuses copies that would miss a tmpfs: the engine reads and writes the folder beneath it, and reports success."""

import posixpath
import tarfile
from collections.abc import Awaitable, Callable, Mapping
from pathlib import PurePosixPath
from typing import IO

from swarm_api.containers_pb2 import PathStat

from swarm_worker.tasks.runtime import NotFoundError, RefusedError

_OF_EVERY_CONTAINER = {PurePosixPath(folder): True for folder in ("/dev", "/proc", "/sys")}


class MemoryMounts:
    """The mounts of one container."""

    def __init__(self, stat: Callable[[str], Awaitable[PathStat]]) -> None:
        self._stat = stat
        self._is_tmpfs: dict[PurePosixPath, bool] = {}
        self._has_tmpfs = False

    async def load(self, is_tmpfs: Mapping[str, bool]) -> None:
        """Take the targets of the container's mounts."""
        self._has_tmpfs = any(is_tmpfs.values())
        self._is_tmpfs = {await self.resolve(target): is_tmpfs[target] for target in is_tmpfs}

    async def resolve(self, path: str, *, follow_last: bool = True) -> PurePosixPath:
        """Return where a path leads. Links are followed only if there is a tmpfs: each name costs a call."""
        whole = _absolute(path)
        return await self._follow(whole, follow_last=follow_last) if self._has_tmpfs else whole

    async def _follow(self, whole: PurePosixPath, *, follow_last: bool) -> PurePosixPath:
        found, names = PurePosixPath("/"), list(whole.parts[1:])
        while len(names) > (0 if follow_last else 1):
            found /= names.pop(0)
            try:
                found /= (await self._stat(str(found))).link_target  # the engine makes it absolute
            except NotFoundError:
                break
        return found.joinpath(*names)

    def below(self, folder: PurePosixPath) -> list[PurePosixPath]:
        """Return the tmpfs mounts inside a folder."""
        return sorted(target for target, is_tmpfs in self._is_tmpfs.items() if is_tmpfs and folder in target.parents)

    async def is_mounted(self, path: str) -> bool:
        """Say whether a path leads into one of the mounts, and so not to the container's own files."""
        real = await self._follow(_absolute(path), follow_last=True) if self._is_tmpfs else _absolute(path)
        return any(real.is_relative_to(target) for target in self._is_tmpfs)

    def check(self, path: PurePosixPath) -> None:
        """Raise RefusedError if the engine cannot see this resolved path."""
        is_hidden = _OF_EVERY_CONTAINER | self._is_tmpfs
        mount = next((folder for folder in (path, *path.parents) if folder in is_hidden), None)
        if mount is not None and is_hidden[mount]:
            raise RefusedError(
                f"The copy reaches {mount}, which is in the container's memory, where Docker cannot copy files; "
                "pipe them through tar or cat with 'swarm-cli exec' while the task runs."
            )

    def check_archive(self, folder: PurePosixPath, archive: IO[bytes]) -> None:
        """Raise RefusedError if the engine cannot see where an entry goes when it is extracted in this folder."""
        try:
            with tarfile.open(fileobj=archive) as entries:
                for entry in entries:
                    self.check(_absolute(f"{folder}/{entry.name}"))
        except (tarfile.TarError, EOFError) as error:
            raise RefusedError("The input is not a complete tar archive; nothing was copied.") from error


def _absolute(path: str) -> PurePosixPath:
    return PurePosixPath(posixpath.normpath("/" + path.lstrip("/")))
