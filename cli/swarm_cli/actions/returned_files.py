"""Brings what the command of a `run` has written to the project's paths back to the checkout, and says what stays."""

import posixpath
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from itertools import chain
from pathlib import Path

from swarm_api.client.errors import ClientError, StreamBrokenError
from swarm_api.compose.convert_mounts import folder_of
from swarm_api.compose.load import Project
from swarm_api.compose.section import Section, Warnings
from swarm_api.compose.volumes import volumes_of
from swarm_api.containers_pb2 import ProcessEnd, ProcessOutput, WrittenFiles
from swarm_api.control_pb2 import ReturnedPath
from swarm_api.spec.host_paths import canonical, with_parents
from swarm_api.text._file_names import listed, shown_path
from swarm_api.volumes_pb2 import FilePart

from swarm_cli.errors import EXIT_FAILED, CliError
from swarm_cli.local.checkout_writer import CheckoutWriter
from swarm_cli.local.received_record import note_received
from swarm_cli.render.output import note, one_line, warn
from swarm_cli.render.transfer import with_progress


class FileReceiver:
    """Receives the files of one command."""

    def __init__(self, project: Project, service: str, paths: Iterable[ReturnedPath]) -> None:
        """`paths` are those that the deploy has named. Only the compose file says where they are on this machine."""
        self._project = project
        self._paths = {path.target: path for path in paths}
        self._sources = dict(_local_paths(project, service, self._paths)) if self._paths else {}
        self._missing = list(self._sources)  # the targets of which nothing is known yet
        self._failures: list[str] = []
        self._volumes: list[str] = []  # that have the files which have not come back

    @property
    def targets(self) -> list[str]:
        """The mounts to ask for."""
        return list(self._sources)

    def tell_where_files_stay(self) -> None:
        """Say how to fetch what a command writes without its caller."""
        if self._missing:
            volumes = (self._paths[target].volume for target in self._missing)
            note(f"What the command writes to {', '.join(self._missing)} stays in the cluster; {_advice(volumes)}")

    @contextmanager
    def awaiting_end(self) -> Iterator[None]:
        """Say where the files stay if the command is left, or the connection is lost."""
        try:
            yield
        except (ClientError, CliError, KeyboardInterrupt):
            self.tell_where_files_stay()
            raise

    def receive(self, end: ProcessEnd, outputs: Iterator[ProcessOutput]) -> None:
        """Take the files that follow the end. Raises CliError unless all have come back."""
        if end.detached:
            self.tell_where_files_stay()
        if not end.files_follow:
            return
        messages = (output.written for output in with_progress(outputs, "Received", ProcessOutput.ByteSize))
        try:
            for first in messages:
                if first.target in self._missing:
                    self._receive_path(first, messages)
        except (ClientError, KeyboardInterrupt) as error:
            self._fail_missing(_reason(error))
        self._fail_missing("the node has not sent them")
        if self._failures:
            failure = CliError(
                one_line(
                    f"The command has run, and exited with {end.exit_code}, but these files have not come back: "
                    f"{'; '.join(self._failures)}. They are in the cluster; {_advice(self._volumes)}"
                )
            )
            failure.exit_code = end.exit_code or EXIT_FAILED
            raise failure

    def _receive_path(self, first: WrittenFiles, others: Iterator[WrittenFiles]) -> None:
        target = first.target
        volume = first.volume or self._paths[target].volume
        self._missing.remove(target)
        if first.chunk.is_last and not first.chunk.parts:
            return
        writer = CheckoutWriter(self._project.folder, self._sources[target], is_file=first.is_file)
        try:
            outcome = writer.write(_parts(first, others), is_all_or_nothing=self._paths[target].is_all_or_nothing)
        except (OSError, ClientError, KeyboardInterrupt) as error:
            self._fail(first.names or [f"{target}/"], _reason(error), volume)
            if not isinstance(error, OSError):
                raise
            return
        self._remember(outcome.placed)

        def shown(paths: list[str]) -> list[str]:
            return [target] if first.is_file else [shown_path(target, path) for path in paths]

        for reason, paths in outcome.left_out.items():
            warn(one_line(f"These files stay in the cluster, as {reason}: {listed(shown(paths))}."))
        for reason, paths in outcome.failed.items():
            self._fail(shown(paths), reason, volume)

    def _remember(self, placed: Mapping[Path, tuple[int, int]]) -> None:
        try:
            if placed:
                note_received(self._project.folder, placed)
        except OSError as error:
            warn(f"No deploy will notice if you undo or delete the files that have come back: {one_line(str(error))}.")

    def _fail_missing(self, reason: str) -> None:
        for target in self._missing:
            self._fail([f"{target}/"], reason, self._paths[target].volume)
        self._missing.clear()

    def _fail(self, paths: Iterable[str], reason: str, volume: str) -> None:
        self._failures.append(f"{listed(paths)} ({reason})")
        self._volumes.append(volume)


def _parts(first: WrittenFiles, others: Iterator[WrittenFiles]) -> Iterator[FilePart]:
    """Yield the files of one mount. They are complete only if the iterator ends without an error."""
    for message in chain([first], others):
        if message.error:
            raise OSError(f"the node cannot read them: {message.error}")
        if message.target != first.target:
            break
        yield from message.chunk.parts
        if message.chunk.is_last:
            return
    raise StreamBrokenError("the node has sent only a part of them")


def _reason(error: BaseException) -> str:
    if isinstance(error, KeyboardInterrupt):
        return "their transfer was interrupted"
    if isinstance(error, OSError) and error.strerror:
        return error.strerror
    return str(error).rstrip(".")


def _advice(volumes: Iterable[str]) -> str:
    commands = (f"'swarm-cli volume backup {volume} {volume}.tar.gz'" for volume in dict.fromkeys(volumes))
    return f"fetch them with {' and '.join(commands)}."


def _local_paths(project: Project, service: str, targets: Mapping[str, object]) -> Iterator[tuple[str, Path]]:
    """Yield the path of the project behind each target, which may lie inside the mount that the file has."""
    unreported = Warnings(project.document)  # the deploy has reported them
    sources: dict[str, Path | None] = {}
    for volume in volumes_of(project, service, unreported):
        is_bind = str(volume.keys.get("type")).lower() == "bind"
        is_of_project = is_bind and folder_of(project, Section(volume.keys, volume.position, unreported)) is not None
        source = Path(project.absolute(str(volume.keys.get("source", "")))) if is_of_project else None
        sources[canonical(str(volume.keys.get("target")))] = source
    for target in targets:
        outer = next((parent for parent in with_parents(canonical(target)) if parent in sources), "")
        if (source := sources.get(outer)) is not None:
            yield target, source / posixpath.relpath(canonical(target), outer)
