"""What a restore advises when its container does not start."""

from types import SimpleNamespace

from swarm_api.node_backups_pb2 import RestoreSnapshotRequest
from swarm_worker.core.events import Phase
from swarm_worker.rpc.dump_loads import _not_started


def test_a_service_that_a_deploy_broke_is_to_be_rolled_back():
    loading = SimpleNamespace(service="shop_db", has_failed_to_start=True, dumps=[])
    container = SimpleNamespace(phase=Phase.EXITED, exit_code=3, last_output="", health_output="")
    assert "code 3. If a deploy broke it, roll that back" in str(_not_started(loading, container))
    loading.dumps.append((RestoreSnapshotRequest(base={"id": "files"}), None))
    assert "does not start on the backup's files" in str(_not_started(loading, container))
