"""The backups of volumes and data folders on targets, as `client.backups`."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from copy import copy

from swarm_api.backup_state_pb2 import BackupRecord, BackupSeries
from swarm_api.backups_pb2 import (
    AcceptBackupRequest,
    CancelBackupsRequest,
    CancelBackupsResponse,
    ListBackupsRequest,
    ListBackupsResponse,
    RunBackupsRequest,
    RunBackupsResponse,
)
from swarm_api.backups_pb2_grpc import BackupsStub
from swarm_api.client._polling import poll
from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.client.errors import PreconditionError, StreamBrokenError
from swarm_api.ids import new_id
from swarm_api.releases import Release
from swarm_api.spec._server_dumps import MYSQL_START, POSTGRES_START
from swarm_api.volumes_pb2 import FilePart, ReadBackupRequest, ReadBackupResponse
from swarm_api.volumes_pb2_grpc import VolumesStub


class BackupFiles:
    """The parts of the files at or below `path`, in the backup that `record` describes.

    They can be iterated once, and are complete only if that ends without an error.
    """

    def __init__(self, answers: Iterator[ReadBackupResponse], *, refuses_server_dump: bool = False) -> None:
        first = next(answers, ReadBackupResponse())
        self._answers = answers
        self.record = first.record
        self.path = first.path
        self.warnings = list(first.warnings)
        self._refuses_server_dump = refuses_server_dump and first.record.is_dump

    def __iter__(self) -> Iterator[FilePart]:
        answer = ReadBackupResponse()
        for answer in self._answers:
            if self._refuses_server_dump:
                _refuse_server_dump(answer.chunk.parts)
            yield from answer.chunk.parts
        if not answer.chunk.is_last:
            raise StreamBrokenError("The backup ended before its last file; try again.")


def _refuse_server_dump(parts: Iterable[FilePart]) -> None:
    if any(part.data.startswith((POSTGRES_START, MYSQL_START)) for part in parts):
        raise PreconditionError(
            "This is the dump of a whole server, which replaces all databases wherever it is loaded; to get one "
            "database, upgrade all nodes and run 'swarm-cli cluster finalize', or take it as it is with --raw."
        )


class Backups:
    """Lists and starts backups."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def list(self, volumes: Sequence[str] = ()) -> ListBackupsResponse:
        """Return the backups of these volumes and folders, or of all."""
        request = ListBackupsRequest(volumes=volumes)
        return self._connection.call_on(lambda channel: BackupsStub(channel).ListBackups, request)

    def run(self, volumes: Sequence[str] = (), *, target: str = "", ignore_budget: bool = False) -> RunBackupsResponse:
        """Start backups of these volumes and folders, or of all with a schedule, without waiting for them."""
        request = RunBackupsRequest(volumes=volumes, target=target, ignore_budget=ignore_budget, request_id=new_id())
        return self._connection.call_on(lambda channel: BackupsStub(channel).RunBackups, request)

    def accept(self, volume: str, snapshot_id: str = "") -> BackupRecord:
        """Let a doubtful backup count as good, by default the latest. Return it with the doubts that it had."""
        request = AcceptBackupRequest(volume=volume, snapshot_id=snapshot_id, request_id=new_id())
        return self._connection.call_on(lambda channel: BackupsStub(channel).AcceptBackup, request).record

    def cancel(self, volumes: Sequence[str]) -> CancelBackupsResponse:
        """End the backups, restores and test restores of these volumes and folders."""
        request = CancelBackupsRequest(volumes=volumes, request_id=new_id())
        return self._connection.call_on(lambda channel: BackupsStub(channel).CancelBackups, request)

    def read(self, request: ReadBackupRequest) -> BackupFiles:
        """Return the files at or below one path of a backup; with `without_data`, a list of them."""
        # Before 0.8 every dump is raw. The manager may be of 0.7, so only the client can hold one back.
        gets_raw = not self._connection.has_version(Release(0, 8))
        refuses_server_dump = gets_raw and not request.raw
        if gets_raw:
            request = copy(request)
            request.ClearField("raw")
        self._connection.refuse_new_feature(request)
        answers = answers_of(VolumesStub(self._connection.current_channel()).ReadBackup(request))
        return BackupFiles(answers, refuses_server_dump=refuses_server_dump)

    def wait(
        self, run_ids: Mapping[str, str], *, on_delay: Callable[[str], object] | None = None
    ) -> Iterator[BackupSeries]:
        """Yield each series when its run has ended. Its `last.error` is empty if the backup is recorded.

        `on_delay` gets a sentence for each thing that a run waits for.
        """
        left = dict(run_ids)
        told = {""}
        answers = poll(self.list, patient=self._connection, pause_first=True)
        while left:
            statuses = next(answers).backups
            listed = {status.series.id: status.series for status in statuses}
            awaiting_state = {status.series.id for status in statuses if status.awaits_state}
            for series_id, run_id in tuple(left.items()):
                series = listed.get(series_id) or _vanished(series_id)
                if on_delay and series.run.id == run_id and series.run.waiting_for not in told:
                    told.add(series.run.waiting_for)
                    on_delay(f"The backup waits. {series.run.waiting_for}.")
                if series.run.id != run_id and series_id not in awaiting_state:
                    del left[series_id]
                    yield series


def _vanished(series_id: str) -> BackupSeries:
    series = BackupSeries(id=series_id)
    series.spec.annotations.name = series_id
    series.last.error = "It is no longer listed; check the target and your permissions."
    return series
