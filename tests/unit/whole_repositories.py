"""The base of fake backup targets."""

from swarm_api.node_backups_pb2 import ResticRepository
from swarm_manager.core.backups.checks import Inspection


class WholeRepositories:
    """Repositories that are always there and lose nothing."""

    def node_repository(self, target, path):
        return ResticRepository(path=path)

    async def ensure_repository(self, target, path):
        pass

    async def require_repository(self, target, path):
        pass

    async def has_snapshot(self, target, path, snapshot_id):
        return True

    async def check_repository(self, target, path, plan):
        return Inspection()

    async def remove_locks_of(self, target, path, hostname):
        pass

    async def forget_snapshots(self, target, path, snapshot_ids):
        pass
