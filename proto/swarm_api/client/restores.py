"""Restores of volumes and data folders from targets, as `client.restores`."""

import math
import time
from collections.abc import Callable, Iterator, Sequence

from swarm_api.backup_restore_state_pb2 import BackupRestore
from swarm_api.backup_restores_pb2 import (
    PlannedRestore,
    RestoreBackupsRequest,
    RestoreBackupsResponse,
    TestBackupsRequest,
)
from swarm_api.backup_restores_pb2_grpc import BackupRestoresStub
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.client._polling import poll
from swarm_api.client.backups import Backups
from swarm_api.client.channel import ManagerConnection
from swarm_api.ids import new_id

_POLL_INTERVAL_S = 0.1
_SPEAK_AFTER_S = 3.0
_PLAN_S = 120.0  # a restored cluster first reads its targets
_UNKNOWN = "Its outcome is no longer listed; look at the events."


class Restores:
    """Starts restores and test restores, and waits for them."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def plan(self, request: RestoreBackupsRequest) -> RestoreBackupsResponse:
        """Return what `start` would restore."""
        return self._send(RestoreBackupsRequest(dry_run=True), request)

    def start(self, request: RestoreBackupsRequest) -> RestoreBackupsResponse:
        """Start restores, without waiting for them."""
        return self._send(RestoreBackupsRequest(request_id=new_id()), request)

    def wait(
        self, started: Sequence[PlannedRestore], on_wait: Callable[[str], object] | None = None
    ) -> Iterator[tuple[PlannedRestore, BackupRestore]]:
        """Yield each restore when it has ended, with its outcome. `on_wait` receives each slow step once."""
        first_seen: dict[str, float] = {}
        left = {planned.series_id: planned for planned in started}
        answers = self._poll_series()
        while left:
            listed = next(answers)
            for series_id, planned in tuple(left.items()):
                restore = listed.get(series_id, BackupSeries()).restore
                if restore.id != planned.restore_id:
                    yield left.pop(series_id), BackupRestore(phase=BackupRestore.PHASE_FAILED, message=_UNKNOWN)
                elif restore.ended_s:
                    yield left.pop(series_id), restore
                elif on_wait and restore.message:
                    now = time.monotonic()
                    if now > first_seen.setdefault(restore.message, now) + _SPEAK_AFTER_S:
                        first_seen[restore.message] = math.inf
                        on_wait(restore.message)

    def test(self, volumes: Sequence[str] = ()) -> list[BackupSeries]:
        """Test the latest backups of these volumes, or of all. `test.error` is empty in the series that passed."""
        request = TestBackupsRequest(volumes=volumes, request_id=new_id())
        ids = self._connection.call_on(lambda channel: BackupRestoresStub(channel).TestBackups, request).test_ids
        answers = self._poll_series()
        while True:
            tested = [series for series in next(answers).values() if series.id in ids]
            if all(series.test.id != ids[series.id] for series in tested):
                return tested

    def _send(self, sent: RestoreBackupsRequest, request: RestoreBackupsRequest) -> RestoreBackupsResponse:
        sent.MergeFrom(request)
        self._connection.cluster_version()  # without a manager, this fails in the usual time
        return self._connection.call_on(
            lambda channel: BackupRestoresStub(channel).RestoreBackups, sent, _PLAN_S, attempt_s=_PLAN_S
        )

    def _poll_series(self) -> Iterator[dict[str, BackupSeries]]:
        ask = Backups(self._connection).list
        answers = poll(ask, interval_s=_POLL_INTERVAL_S, patient=self._connection, pause_first=True)
        return ({status.series.id: status.series for status in listed.backups} for listed in answers)
