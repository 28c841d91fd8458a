"""Keeps the loader and the builds inside a clone. Paths count by where they really lead, after all links."""

import errno
import os
import re
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

from swarm_api.compose.convert import convert
from swarm_api.compose.convert_build import Build
from swarm_api.compose.file_source import DiskFiles, FileStatus, Listing
from swarm_api.compose.load import Project
from swarm_api.compose.paths import is_remote
from swarm_api.files._repository import Repository
from swarm_api.files.bounded_file import ENV_FILE_BYTES, within_limit
from swarm_api.files.user_text import KEEP_BYTES, decode
from swarm_api.project.build_order import build_steps
from swarm_api.project.builds import needs_docker

from swarm_manager.git_checkout.remote import CheckoutError

_PLAIN_VALUE = re.compile(r"[^\s'\"$#]*")
_ESCAPES = str.maketrans({"\\": "\\\\", '"': '\\"', "$": "\\$", "\r": "\\r", "\n": "\\n"})


class CloneFiles(DiskFiles):
    """The files of a clone, and only the given variables. No answer depends on what is outside the clone."""

    def __init__(self, clone: Path, folder: Path, variables: Mapping[str, str], commit: str = "") -> None:
        """`clone` has no links in it, and relative paths begin in `folder`."""
        self._clone = clone
        self._folder = folder
        self._outside: set[str] = set()  # what the loader has looked for as a file of the project
        self._variables = variables
        self.read_paths: set[Path] = set()  #: what the loader has read
        self.absent_env_files: set[str] = set()  #: those for which the variables stand in, other than `.env`
        self.owners: dict[Path, tuple[int, int]] = {}  #: of folders, with all that is in them; the rest is root's
        # Without PWD, `${PWD}/data` would be `/data` of the nodes.
        self.environ = {"PWD": ".", "RAFTSWARM_COMMIT": commit, **variables}
        # A `.env` is seldom committed, or only with placeholders. So the variables complete it, also under `env_file`.
        self._stand_ins: dict[Path, bytes] = {}
        if variables:
            with suppress(OSError):  # the loader reports a file that cannot be read
                self._stand_ins[folder / ".env"] = self._committed_env() + _env_file(variables)

    def _committed_env(self) -> bytes:
        if not self.exists(".env"):
            return b""
        return decode(self.read(".env", ENV_FILE_BYTES), KEEP_BYTES).encode(errors=KEEP_BYTES) + b"\n"

    def expect_env_file(self, path: Path) -> None:
        if self.exists(path):
            return
        if not self._variables:
            raise CheckoutError(
                f"The commit lacks the env file {path}; add its variables to the settings of the follow."
            )
        absent = Path(os.path.normpath(self._folder / path))
        self._stand_ins[absent] = _env_file(self._variables)
        self.absent_env_files.add(os.path.relpath(absent, self._clone))

    def contains(self, path: str | Path) -> bool:
        """Say whether a path leads to a place in the clone."""
        return "\0" not in str(path) and Path(os.path.realpath(self._folder / path)).is_relative_to(self._clone)

    def as_written(self, text: str) -> str:
        """Rewrite the paths in a message so that they begin at the top of the repository."""
        around = self._clone.parent
        return text.replace(str(self._clone), ".").replace(f"{around}/~", "~").replace(str(around), "..")

    def working_folder(self) -> Path:
        return self._folder

    def with_home(self, path: str) -> str:
        return f"{self._clone.parent}/{path}" if path.startswith("~") else path

    def node_path(self, path: str) -> str:
        if path in self._outside or Path(path).is_relative_to(self._clone.parent):
            raise ValueError(f"{path} is not sent from the repository, and no node has it; write an absolute path")
        return path

    def read(self, path: str | Path, limit_bytes: int) -> bytes:
        if self.contains(path):
            self.read_paths.add(self._folder / path)
        if (stand_in := self._stand_in(path)) is not None:
            return within_limit(stand_in, limit_bytes)
        return super().read(self._inside(path), limit_bytes)

    def exists(self, path: str | Path) -> bool:
        """What is outside counts as present, so that it is refused and not taken for a new folder for data."""
        if self.contains(path):
            return self._stand_in(path) is not None or super().exists(self._folder / path)
        self._outside.add(str(path))
        return True

    def is_file(self, path: str | Path) -> bool:
        if self._stand_in(path) is not None:
            return True
        return self.contains(path) and super().is_file(self._folder / path)

    def status(self, path: Path) -> FileStatus:
        """Git records no owner and no time, and those on the disk differ in each clone."""
        folders = (path, *path.parents) if self.owners else ()
        owner = next((self.owners[folder] for folder in folders if folder in self.owners), (0, 0))
        if (stand_in := self._stand_in(path)) is not None:
            return FileStatus(is_file=True, size_bytes=len(stand_in), mode=0o644, owner=owner)
        return super().status(self._inside(path))._replace(owner=owner, modified_ns=0)

    def walk(self, folder: Path) -> Iterator[Listing]:
        if self.contains(folder):
            yield from super().walk(self._folder / folder)
        else:
            self._outside.add(str(folder))

    def repository_of(self, path: Path) -> Repository | None:
        return Repository(self._clone, is_one_commit=True) if path.is_relative_to(self._clone) else None

    def _stand_in(self, path: str | Path) -> bytes | None:
        return self._stand_ins.get(Path(os.path.normpath(self._folder / path)))

    def _inside(self, path: str | Path) -> Path:
        if not self.contains(path):
            raise OSError(errno.EACCES, "it leads out of the repository")
        return self._folder / path


def _env_file(variables: Mapping[str, str]) -> bytes:
    """Write the variables so that the loader reads the same values. Plain ones get no quotes, for `format: raw`."""
    lines = (
        f"{name}={value}" if _PLAIN_VALUE.fullmatch(value) else f'{name}="{value.translate(_ESCAPES)}"'
        for name, value in sorted(variables.items())
    )
    return "".join(f"{line}\n" for line in lines).encode()


def check_builds(project: Project, stack: str, files: CloneFiles) -> list[Build]:
    """Return the builds. Raise CheckoutError if one needs more than the clone and a node: they read without `files`."""
    builds = convert(project, stack).builds
    for build in builds:  # before their Dockerfiles are read for the order
        _check_paths(build, files)
    steps = list(build_steps(project, stack, builds))
    for step in steps:
        _check_paths(step.build, files)
        if needs_docker(step):
            raise CheckoutError(
                f"The build of {step.build.service} has an option that nodes lack, such as 'additional_contexts' with "
                "a folder, or 'cache_to'; remove it, or build the image elsewhere."
            )
    return [step.build for step in steps]


def _check_paths(build: Build, files: CloneFiles) -> None:
    if build.ssh:
        raise CheckoutError(
            f"The build of {build.service} asks for 'ssh', but a followed stack has no ssh agent; "
            "use a build secret from a variable."
        )
    paths: list[str | Path] = [source for source in build.secrets.values() if isinstance(source, Path)]
    if not is_remote(build.context):
        paths += [build.context, build.dockerfile, f"{build.dockerfile}.dockerignore", f"{build.context}/.dockerignore"]
    for path in paths:
        if not files.contains(path):
            raise CheckoutError(
                f"The build of {build.service} reads {path}, which leads out of the repository; commit the file itself."
            )
