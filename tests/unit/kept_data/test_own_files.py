"""A stop or restart tells of the files that go with a container, unless they are the usual passing ones."""

import pytest
from swarm_api.containers_pb2 import FileChanges, PathStat, StatPathRequest
from swarm_api.types_pb2 import Mount
from swarm_manager.relay import own_files

from tests.unit.core.simulated import SimulatedCluster, service_spec

USUAL = [
    "/run/nginx.pid",
    "/var/lib/app/server.pid",
    "/var/cache/nginx/client_temp/1",
    "/var/log/apache2/access",
    "/opt/app/app.log.1",
    "/tmp/sess_1",
    "/etc/nginx/conf.d/default",
    "/app/__pycache__/views.cpython-313.pyc",
    "/root/.cache/pip/wheel",
    "/root/.bash_history",
    "/usr/sbin/docker-init",
    "/data/mounted.db",
    "/var/lib/app/empty",
]


class Container:
    """Plays a node whose container has written these files."""

    def __init__(self, paths):
        self.paths = paths

    async def call(self, node_id, method, requests):
        request = await anext(requests)
        if method == "ListFileChanges":
            changes = [{"path": path, "kind": FileChanges.KIND_ADDED} for path in self.paths]
            yield FileChanges(changes=changes).SerializeToString()
        else:
            is_empty = StatPathRequest.FromString(request).path.endswith("empty")
            yield PathStat(is_file=True, size_bytes=0 if is_empty else 5).SerializeToString()


@pytest.fixture
def warnings_for(monkeypatch):
    monkeypatch.setattr(own_files, "require_entry", lambda view, task: None)
    cluster, spec = SimulatedCluster("n1"), service_spec("app")
    spec.task.container.mounts.add(type=Mount.TYPE_VOLUME, source="data", target="/data")
    cluster.create(spec)
    cluster.run(30)
    return lambda paths: own_files.own_file_warnings(Container(paths), cluster.snapshot, [cluster.service("app")])


async def test_the_usual_files_get_no_warning(warnings_for):
    assert await warnings_for(USUAL) == []


async def test_a_file_that_may_be_data_is_named(warnings_for):
    [warning] = await warnings_for([*USUAL, "/var/lib/grafana", "/var/lib/grafana/grafana.db"])
    assert "'/var/lib/grafana/grafana.db'" in warning
