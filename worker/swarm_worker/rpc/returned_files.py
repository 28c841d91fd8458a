"""Sends the caller of a `run` what its command has written to the project's paths, after the command's end."""

import asyncio
import posixpath
from collections.abc import AsyncGenerator, Generator, Iterable
from contextlib import closing
from pathlib import Path

from swarm_api.containers_pb2 import AttachStart, ProcessOutput, WrittenFiles
from swarm_api.files.machine_files import on_machine
from swarm_api.objects_pb2 import Task
from swarm_api.runtime.uninterrupted import uninterrupted
from swarm_api.spec.host_paths import canonical, is_below
from swarm_api.spec.project_folders import folder_of_mount
from swarm_api.streams.volume_chunks import chunks_of
from swarm_api.text._file_names import shortened, shown_path
from swarm_api.types_pb2 import Mount

from swarm_worker.engine.calls import containers, volumes
from swarm_worker.engine.http import EngineHttp
from swarm_worker.volumes.command_files import CommandFiles


class ReturnedMount:
    """One mount of a command. Without a `folder` it has read-only copies, as a single file on an old engine does."""

    def __init__(self, mount: Mount, volume: str, folder: Path | None, targets: Iterable[str]) -> None:
        """`targets` are those of all the container's mounts."""
        self.has_begun = False
        self._mount, self._volume, self._folder = mount, volume, folder
        outer = canonical(mount.target)
        self._mount_points = frozenset(posixpath.relpath(inner, outer) for inner in targets if is_below(inner, outer))
        self._files: CommandFiles | None = None
        self._error = ""

    def begin(self) -> None:
        """Note the files as they are. A failure does not keep the command from running."""
        self.has_begun = True
        try:
            if self._folder is not None:
                self._files = CommandFiles(self._folder, self._mount.volume_subpath, self._mount_points)
        except (OSError, RecursionError) as error:
            self._error = _text_of(error)

    def messages(self) -> Generator[WrittenFiles]:
        """Yield what has changed since `begin`."""
        target, is_file = self._mount.target, bool(self._mount.volume_subpath)
        first = WrittenFiles(target=target, volume=self._volume, is_file=is_file, error=self._error)
        try:
            paths = self._files.changed() if self._files else []
            first.names.extend(shortened(shown_path(target, "" if is_file else path) for path in paths))
            if self._files is None or not paths:
                first.chunk.is_last = not self._error
                yield first
                return
            yield first
            with closing(self._files.parts(paths)) as parts:
                yield from (WrittenFiles(target=target, chunk=chunk) for chunk in chunks_of(parts))
        except (OSError, RecursionError) as error:
            yield WrittenFiles(target=target, volume=self._volume, error=_text_of(error))


async def returned_mounts(
    engine: EngineHttp, task: Task, container: containers.Details, start: AttachStart
) -> list[ReturnedMount]:
    """Return those of the asked mounts that are a project's paths, and that the task may write."""
    if not (start.begin and task.spec.one_off):
        return []
    mounts = {mount.target: mount for mount in task.spec.container.mounts}
    found = []
    for mount in (mounts[target] for target in dict.fromkeys(start.returned_targets) if target in mounts):
        if folder_of_mount(mount) and not mount.read_only:
            name = container.volumes.get(canonical(mount.target), "")
            folder = on_machine((await volumes.inspect(engine, name)).mountpoint) if name else None
            found.append(ReturnedMount(mount, name, folder, container.is_tmpfs))
    return found


def note_files(mounts: Iterable[ReturnedMount]) -> None:
    """Note the files of these mounts before the command starts. This blocks."""
    for mount in mounts:
        mount.begin()


async def written_files(mounts: Iterable[ReturnedMount]) -> AsyncGenerator[ProcessOutput]:
    """Yield the messages for one mount after the other."""
    loop = asyncio.get_running_loop()
    for mount in mounts:
        with closing(mount.messages()) as messages:
            while (message := await uninterrupted(loop.run_in_executor(None, next, messages, None))) is not None:
                yield ProcessOutput(written=message)


def _text_of(error: OSError | RecursionError) -> str:
    if isinstance(error, RecursionError):
        return "it has too many levels of folders"
    return (error.strerror or str(error)).encode(errors="replace").decode()
