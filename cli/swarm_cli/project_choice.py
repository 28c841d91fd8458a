"""The compose project that a command line means."""

import os
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from swarm_api.compose import DEFAULT_FILES, ComposeError, NoFileError

if TYPE_CHECKING:
    from swarm_api.compose.load import Project


@dataclass(frozen=True, slots=True)
class ProjectChoice:
    """The compose files and settings that the user named; without any, those of the working folder."""

    files: Sequence[str] = ()
    name: str | None = None
    profiles: Sequence[str] = ()
    env_files: Sequence[str] = ()
    folder: str = ""

    def load(
        self, services: Sequence[str] = (), *, is_for_convert: bool = False, reads_pipes: bool = True
    ) -> "Project":
        """The project, with these services also when their profile is not active; ComposeError when it is invalid.

        With `is_for_convert`, some of the problems are left for `convert` to report. Without `reads_pipes`, a file
        that can be read only once is a ComposeError.
        """
        from swarm_api.compose.file_source import DISK, RegularFiles
        from swarm_api.compose.load import load

        return load(
            self.files,
            name=self.name,
            profiles=self.profiles,
            env_files=self.env_files,
            enabled=services,
            is_for_convert=is_for_convert,
            files=DISK if reads_pipes else RegularFiles(),
            folder=self.folder,
        )

    @property
    def has_file(self) -> bool:
        """Whether a compose file is meant. A name alone means all that the project has in the cluster."""
        return bool(self.files or self.folder or not self.name)

    def finds_file(self) -> bool:
        """Return whether there is a compose file to read, valid or not: a named one, or that of the folder."""
        if self.files or self.env_files or os.environ.get("COMPOSE_FILE") or os.environ.get("COMPOSE_ENV_FILES"):
            return True
        start = Path.cwd() / self.folder
        usual = (place / name for place in (start, *start.parents) for name in DEFAULT_FILES)
        if any(map(os.path.isfile, usual)):
            return True
        if not os.access(start / ".env", os.R_OK):  # it may name the files
            return False
        from swarm_api.compose._project_files import read_project_files

        try:
            read_project_files((), folder=self.folder)
        except ComposeError as error:
            return not isinstance(error, NoFileError)
        return True

    def stack(self) -> str:
        """The name of the project's stack; the file is read only when it decides the name."""
        return self.name or self.load().name

    def unchecked_stack(self) -> str:
        """The same name, found faster, because the rest of the file is not checked.

        Only for commands that change nothing: with a mistyped `name`, this is another stack than the user means.
        """
        if self.name:
            return self.name
        from swarm_api.compose._project_files import read_project_files

        return read_project_files(self.files, self.env_files, folder=self.folder).project_name()
