"""The files of the node that containers see: secrets and configs, in memory only, and /etc/resolv.conf.

Each task has a folder below `<run>/files`, which is on a tmpfs: the run directory usually is on one, else one is
mounted there.  Containers see single files of it, bind-mounted read-only; only root can read the folder itself.  A file
is written before its container is created and kept until that has exited, so that a container survives a restart
of the daemon.  Its pinned binds (pinned_binds.py) last as long as its container: `cp` needs them.

A container's mounts never change.  So a task that takes one over uses the paths of its first task: that id is the
`files_id`.
"""

import os
import shutil
import subprocess
import threading
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path, PurePosixPath

from swarm_api.defaults import SECRETS_FOLDER
from swarm_api.naming import CONFIG_KEY, SECRET_KEY
from swarm_api.objects_pb2 import Task
from swarm_api.spec.archives import archives_of, join
from swarm_api.spec.docker_view import SOCKET_FOLDER, has_docker_view
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import ConfigReference, FileTarget, Mount

from swarm_worker.tasks import resolv_conf
from swarm_worker.tasks.archives import add_mount_points, unpack
from swarm_worker.tasks.pinned_binds import PinnedBinds
from swarm_worker.tasks.runtime import FileMount, RefusedError

DEFAULT_MODE = 0o444
_FOLDER_SUFFIX = ".folder"
_FILES_OF_ENGINE = ("/etc/hosts", "/etc/hostname", resolv_conf.PATH_IN_CONTAINER)
_MEMORY = frozenset({"tmpfs", "ramfs"})


class TaskFiles:
    """The files of this node's tasks. Methods block briefly, and may run in parallel for different tasks."""

    def __init__(self, run_dir: Path) -> None:
        self.binds = PinnedBinds(run_dir)
        self.docker_view = run_dir / "view" / "shared"  # the folder with the read-only socket
        self._folder = run_dir / "files"
        self._resolv_confs = run_dir / "resolv"
        self._resolv_texts: dict[str, str] = {}  # as written, by task id
        self._writing_resolv = threading.Lock()

    def write(self, task: Task, content: Callable[[str], bytes], files_id: str = "") -> tuple[FileMount, ...]:
        """Write the task's files; `content` returns the bytes of a key (`secret/ID`, `config/ID`)."""
        wanted = list(_wanted(task))
        has_archives = bool(_archives_in_memory(task.spec.container))
        if not wanted and not has_archives:
            return ()
        self._create_folder()
        folder = self._folder / (files_id or task.id)
        folder.mkdir(mode=0o700, exist_ok=True)
        if has_archives and not folder.is_mount():
            _mount_tmpfs(folder)  # /run is small, and the machine needs it
        if any(target.mode & 0o111 for _, _, target in wanted) and os.statvfs(folder).f_flag & os.ST_NOEXEC:
            _mount_tmpfs(folder)  # Debian mounts /run with noexec, and the container's mount would inherit that
        mounts = []
        for number, (key, path, target) in enumerate(wanted):
            source = folder / str(number)
            _write(source, content(key), target)
            mounts.append(FileMount(source, path))
        return (*mounts, *_write_archives(task, folder, content)) if has_archives else tuple(mounts)

    def write_resolv_conf(self, task: Task, text: str, files_id: str = "") -> tuple[FileMount, ...]:
        """Write the container's /etc/resolv.conf; nothing when the service brings its own."""
        target = resolv_conf.PATH_IN_CONTAINER
        if not text or target in [mount.target for mount in task.spec.container.mounts]:
            return ()
        if target in [path for _, path, _ in _wanted(task)] or target in archives_of(task.spec.container):
            return ()
        self._resolv_confs.mkdir(mode=0o700, parents=True, exist_ok=True)
        files_id = files_id or task.id
        self._write_resolv(files_id, text)
        return (FileMount(self._resolv_confs / files_id, target),)

    def shared_resolv_conf(self, task_id: str) -> tuple[FileMount, ...]:
        """The file of another task, for a container that shares its network; nothing when that has none."""
        source = self._resolv_confs / task_id
        return (FileMount(source, resolv_conf.PATH_IN_CONTAINER),) if task_id and source.exists() else ()

    def docker_view_of(self, task: Task) -> tuple[FileMount, ...]:
        """Return the mount of the read-only socket, if the task asks for it."""
        return (FileMount(self.docker_view, SOCKET_FOLDER),) if has_docker_view(task.spec.container) else ()

    def update_resolv_conf(self, task_id: str, text: str) -> None:
        """Change what the task's container sees, if it has such a file."""
        if text and text != self._resolv_texts.get(task_id) and (self._resolv_confs / task_id).exists():
            self._write_resolv(task_id, text)

    def _write_resolv(self, task_id: str, text: str) -> None:
        with self._writing_resolv:
            resolv_conf.write_in_place(self._resolv_confs / task_id, text)
            self._resolv_texts[task_id] = text

    def leave_empty(self, sources: Iterable[Path]) -> None:
        """Put empty files where those were that an exited container mounts; other sources are left alone.

        The engine mounts a container's files for each copy, and fails when one is missing.  `remove` removes them.
        """
        for source in sources:
            if source.parent.parent == self._folder:
                self._create_folder()
            elif source.parent != self._resolv_confs:
                continue
            source.parent.mkdir(mode=0o700, exist_ok=True)
            if source.suffix == _FOLDER_SUFFIX:
                source.mkdir(exist_ok=True)
            else:
                source.touch()

    def remove(self, task_id: str) -> None:
        """Remove the task's files, if it has any."""
        remove_folder(self._folder / task_id)
        (self._resolv_confs / task_id).unlink(missing_ok=True)
        self._resolv_texts.pop(task_id, None)

    def keep_only(self, task_ids: Collection[str]) -> None:
        """Remove the files of all other tasks, which a crash left behind."""
        for folder in (self._folder, self._resolv_confs):
            for entry in folder.iterdir() if folder.is_dir() else ():
                if entry.name not in task_ids:
                    self.remove(entry.name)

    def close(self) -> None:
        """Remove the files of all tasks, and the tmpfs if one was mounted for them."""
        self.keep_only(())
        remove_folder(self._folder)
        shutil.rmtree(self._resolv_confs, ignore_errors=True)
        shutil.rmtree(self.docker_view.parent, ignore_errors=True)
        self.binds.close()

    def _create_folder(self) -> None:
        make_memory_folder(self._folder)


def make_memory_folder(folder: Path) -> None:
    """Make a folder whose files never reach a disk. Raises RefusedError."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    if _filesystem(folder) not in _MEMORY:
        _mount_tmpfs(folder)


def _mount_tmpfs(folder: Path) -> None:
    argv = ["mount", "-t", "tmpfs", "-o", "mode=0700", "raftswarm", str(folder)]
    done = subprocess.run(argv, capture_output=True, text=True, check=False, timeout=10)
    if done.returncode:
        raise RefusedError(
            f"Secrets are kept in memory only, and no tmpfs could be mounted on {folder}: "
            f"{done.stderr.strip()}; choose a run directory on a tmpfs, such as /run/raftswarm."
        )


def remove_folder(folder: Path) -> None:
    """Remove a folder, and the tmpfs if one was mounted on it."""
    if folder.is_mount():
        subprocess.run(["umount", "--lazy", str(folder)], capture_output=True, check=False, timeout=10)
    shutil.rmtree(folder, ignore_errors=True)


def _wanted(task: Task) -> Iterator[tuple[str, str, FileTarget]]:
    """(key, path in the container, owner and mode) of each file."""
    spec = task.spec.container
    for secret in spec.secrets:
        name = secret.target.name or secret.secret_name
        yield SECRET_KEY + secret.secret_id, str(PurePosixPath(SECRETS_FOLDER, name)), secret.target
    for config in spec.configs:
        if config.archive_part:
            continue
        name = config.target.name or config.config_name
        yield CONFIG_KEY + config.config_id, str(PurePosixPath("/") / name), config.target


def kinds_of_mounts(task: Task) -> dict[str, bool]:
    """Say for each path at which the container mounts something whether that is a folder; not for archives."""
    is_folder_at = dict.fromkeys((*(path for _, path, _ in _wanted(task)), *_FILES_OF_ENGINE), False)
    for mount in task.spec.container.mounts:
        source = Path(mount.source)
        is_folder_at[mount.target] = mount.type != Mount.TYPE_BIND or source.is_dir() or not source.exists()
    return is_folder_at


def _archives_in_memory(spec: ContainerSpec) -> dict[str, list[ConfigReference]]:
    """Return those that do not go into a volume (`project_folders.py`)."""
    mounted = {mount.target for mount in spec.mounts}
    return {target: parts for target, parts in archives_of(spec).items() if target not in mounted}


def _write_archives(task: Task, folder: Path, content: Callable[[str], bytes]) -> list[FileMount]:
    spec, roots = task.spec.container, {}
    is_folder_at = kinds_of_mounts(task)
    try:
        for number, (target, parts) in enumerate(_archives_in_memory(spec).items()):
            archive = join(content(CONFIG_KEY + part.config_id) for part in parts)
            is_folder_at[target] = archive.entries[0].is_folder
            roots[target] = folder / f"archive{number}{_FOLDER_SUFFIX if is_folder_at[target] else ''}"
            unpack(archive, roots[target])
        for target, root in roots.items():
            add_mount_points(root, target, is_folder_at)
    except (ValueError, OSError) as error:
        raise RefusedError(f"The files for {target} cannot be unpacked: {error}; deploy them again.") from error
    return [FileMount(root, target) for target, root in roots.items()]


def _write(path: Path, data: bytes, target: FileTarget) -> None:
    path.unlink(missing_ok=True)
    handle = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o400)
    with os.fdopen(handle, "wb") as file:
        file.write(data)
        os.fchown(handle, _number(target.uid, "uid"), _number(target.gid, "gid"))
        os.fchmod(handle, target.mode or DEFAULT_MODE)


def _number(text: str, what: str) -> int:
    if text and not text.isdigit():
        raise RefusedError(f"The {what} of a secret or config must be a number, not {text!r}.")
    return int(text or 0)


def _filesystem(path: Path) -> str:
    """The type of the file system that `path` is on."""
    best, kind = "", ""
    for line in Path("/proc/self/mountinfo").read_text().splitlines():
        fields, _, rest = line.partition(" - ")
        point = fields.split()[4].encode().decode("unicode_escape")
        if path.is_relative_to(point) and len(point) >= len(best):
            best, kind = point, rest.split()[0]
    return kind
