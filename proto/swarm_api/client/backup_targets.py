"""The places that backups go to, as `client.backup_targets`."""

from collections.abc import Callable, Sequence

from swarm_api import backup_targets_pb2 as api
from swarm_api.backup_target_state_pb2 import BackupCredentials, BackupTarget, BackupTargetSpec
from swarm_api.backup_targets_pb2_grpc import BackupTargetsStub
from swarm_api.client.channel import ManagerConnection
from swarm_api.ids import new_id

_TEST_S = 120.0


class BackupTargets:
    """Backup targets. The leader tests new settings; PreconditionError says what it found."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def add(self, spec: BackupTargetSpec, credentials: BackupCredentials) -> BackupTarget:
        """Add a target. It has the cluster's state once `state.index` reaches `state.wanted_index`."""
        request = api.AddBackupTargetRequest(spec=spec, credentials=credentials, request_id=new_id())
        return self._connection.call_on(
            lambda channel: BackupTargetsStub(channel).AddBackupTarget, request, _TEST_S, attempt_s=_TEST_S
        ).target

    def list(self, names: Sequence[str] = ()) -> Sequence[BackupTarget]:
        """Return these targets, or all, without their credentials."""
        request = api.ListBackupTargetsRequest(names=names)
        return self._connection.call_on(lambda channel: BackupTargetsStub(channel).ListBackupTargets, request).targets

    def update(
        self,
        spec: BackupTargetSpec,
        credentials: BackupCredentials | None = None,
        *,
        on_warning: Callable[[str], None] = lambda _: None,
    ) -> BackupTarget:
        """Change the fields that are set, if any, and have the cluster's state stored there again."""
        request = api.UpdateBackupTargetRequest(spec=spec, credentials=credentials, request_id=new_id())
        response = self._connection.call_on(
            lambda channel: BackupTargetsStub(channel).UpdateBackupTarget, request, _TEST_S, attempt_s=_TEST_S
        )
        for warning in response.warnings:
            on_warning(warning)
        return response.target

    def check(self, name: str, *, repair: bool = False) -> BackupTarget:
        """Have all data in a target checked; with `repair`, the backups that cannot be restored are given up.

        The target and each series have their result once their `check.index` reaches `wanted_check.index`.
        """
        request = api.UpdateBackupTargetRequest(check=True, repair=repair, request_id=new_id())
        request.spec.annotations.name = name
        return self._connection.call_on(
            lambda channel: BackupTargetsStub(channel).UpdateBackupTarget, request, _TEST_S, attempt_s=_TEST_S
        ).target

    def remove(self, name: str, *, force: bool = False, on_warning: Callable[[str], None] = lambda _: None) -> None:
        """Forget a target, and with `force` the backups that are recorded there. Its files stay."""
        request = api.RemoveBackupTargetRequest(name=name, force=force, request_id=new_id())
        response = self._connection.call_on(lambda channel: BackupTargetsStub(channel).RemoveBackupTarget, request)
        for warning in response.warnings:
            on_warning(warning)
