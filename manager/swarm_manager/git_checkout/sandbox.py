"""A folder and a group for one use of a repository, and the programs that run in them.

The folder belongs to root, and only its group may enter. No account has that group, and no other sandbox has it
meanwhile, so the kernel keeps sandboxes from each other's files, sockets and memory. The folder's name has the group's
number, and a lock on it says that its manager lives. It is not in the manager's own folder, which only root may enter.
"""

import asyncio
import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from swarm_api import defaults

from swarm_manager.git_checkout.remote import CheckoutError

_PARENT = Path("/var/tmp")  # noqa: S108 - a name that is taken is skipped. It is on a disk, while /tmp may be in memory
_PREFIX = "raftswarm-git-"
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PART_BYTES = 64 * 1024
_KEPT_ERROR_BYTES = 4096
_MAX_OUTPUT_BYTES = 32 * 2**20
_GRACE_S = 5


@dataclass(frozen=True, slots=True)
class Ended:
    """How a program has ended."""

    status: int
    output: bytes
    errors: str  #: the end of its standard error


@dataclass(frozen=True, slots=True)
class Sandbox:
    """A folder that only root and one group can enter."""

    folder: Path
    group: int

    def write(self, name: str, text: str) -> Path:
        """Write a file that the sandbox's programs can read, and not change."""
        file = self.folder / name
        file.write_text(text, encoding="utf-8")
        self.share(file, 0o640)
        return file

    def make_folder(self, name: str, mode: int) -> Path:
        """Make a folder of the sandbox's group."""
        folder = self.folder / name
        folder.mkdir()
        self.share(folder, mode)
        return folder

    def share(self, path: Path, mode: int) -> None:
        """Give the sandbox's group access to something of root's."""
        os.chown(path, 0, self.group)
        path.chmod(mode)

    async def run(
        self,
        command: Sequence[str],
        *,
        user: int | None,
        timeout_s: float,
        environment: Mapping[str, str],
        stdin: bytes = b"",
        on_errors: Callable[[bytes], None] = lambda _: None,
    ) -> Ended:
        """Run a program within the limits, and end all that it has started. Raises TimeoutError and CheckoutError.

        Without a `user` it starts as root, and must give that up itself.
        """
        process = await asyncio.create_subprocess_exec(
            *self._confined(user, timeout_s),
            *command,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env={"PATH": _PATH, "LC_ALL": "C.UTF-8", **environment},
            cwd=self.folder,
            umask=0o022,  # the modes of a clone's files are deployed
            start_new_session=True,
        )
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        errors = asyncio.create_task(_read_errors(process.stderr, on_errors))
        try:
            async with asyncio.timeout(timeout_s):
                process.stdin.write(stdin)
                process.stdin.close()
                output = await _read_output(process.stdout)
                last_errors = await errors
                return Ended(await process.wait(), output, last_errors)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            errors.cancel()
            await asyncio.wait([errors])
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(process.communicate(), _GRACE_S)

    def _confined(self, user: int | None, timeout_s: float) -> list[str]:
        """Return the words before a command. `timeout` passes the signal of the manager's death to the whole group."""
        identity = [] if user is None else [f"--reuid={user}", f"--regid={self.group}", "--clear-groups"]
        limits = [
            f"--data={defaults.GIT_MEMORY_BYTES}",
            f"--fsize={defaults.MAX_CLONE_BYTES}",
            f"--cpu={defaults.GIT_CPU_S}",
            "--core=0",
        ]
        return [
            *("setpriv", *identity, "--no-new-privs", "--inh-caps=-all", "--pdeathsig=TERM"),
            *("timeout", f"--kill-after={_GRACE_S}", str(timeout_s + _GRACE_S)),
            *("choom", "--adjust=1000", "--"),  # without memory, the kernel kills this before the manager
            *("prlimit", *limits, "--"),
            "nice",
        ]


def require_program(name: str, package: str) -> None:
    """Raise CheckoutError if this machine lacks a program."""
    if shutil.which(name, path=_PATH) is None:
        raise CheckoutError(
            f"The leader's machine has no '{name}'; install the package {package} on all managers.", is_outage=True
        )


@contextlib.asynccontextmanager
async def new_sandbox() -> AsyncIterator[Sandbox]:
    """Make a sandbox, and remove it afterwards. An OSError meanwhile becomes a CheckoutError."""
    if os.geteuid() != 0:
        raise CheckoutError(
            "This manager does not run as root, so it cannot run git as another user; start it as root.", is_outage=True
        )
    try:
        await asyncio.to_thread(_remove_abandoned)
        sandbox, lock = _claim()
        try:
            sandbox.share(sandbox.folder, 0o750)
            yield sandbox
        finally:
            removal = asyncio.get_running_loop().run_in_executor(None, _remove, sandbox.folder, lock)
            await asyncio.shield(removal)
    except OSError as error:
        raise CheckoutError(
            f"The leader cannot work on a repository in {_PARENT} ({error}); check that machine.", is_outage=True
        ) from error


def _claim() -> tuple[Sandbox, int]:
    """Make the folder of a free group, and return it with its lock."""
    for group in defaults.GIT_GROUP_IDS:
        folder = _PARENT / f"{_PREFIX}{group}"
        try:
            folder.mkdir(mode=0o700)
        except FileExistsError:
            continue
        if (lock := _lock(folder)) is not None:
            return Sandbox(folder, group), lock
    raise CheckoutError("The leader works on too many repositories at once; wait for the others.", is_outage=True)


def _lock(folder: Path) -> int | None:
    """Lock a folder of root's. Return None if it is in use, gone or someone else's."""
    try:
        lock = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except OSError:
        return None
    with contextlib.suppress(OSError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        found = os.fstat(lock)
        if found.st_uid == 0 and os.path.samestat(found, folder.lstat()):
            return lock
    os.close(lock)
    return None


def _remove_abandoned() -> None:
    for folder in _PARENT.glob(f"{_PREFIX}[0-9]*"):
        if (lock := _lock(folder)) is not None:
            _remove(folder, lock)


def _remove(folder: Path, lock: int) -> None:
    """Remove a folder, and release its lock. A repository can nest folders deeper than `shutil.rmtree` goes."""
    try:
        subprocess.run(["rm", "-rf", "--one-file-system", folder], env={"PATH": _PATH}, check=False)
    finally:
        os.close(lock)


async def _read_output(stream: asyncio.StreamReader) -> bytes:
    output = bytearray()
    while part := await stream.read(_PART_BYTES):
        output += part
        if len(output) > _MAX_OUTPUT_BYTES:
            raise CheckoutError("The repository has too many or too long names; follow a smaller one.")
    return bytes(output)


async def _read_errors(stream: asyncio.StreamReader, on_part: Callable[[bytes], None]) -> str:
    kept = b""
    while part := await stream.read(_PART_BYTES):
        on_part(part)
        kept = (kept + part)[-_KEPT_ERROR_BYTES:]
    return kept.decode(errors="replace")
