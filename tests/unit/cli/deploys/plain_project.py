"""A compose project without health checks, whose fake tasks listen as their images say."""

import json
from pathlib import Path

import yaml
from swarm_api.types_pb2 import TASK_STATE_FAILED, TASK_STATE_REJECTED, TASK_STATE_RUNNING

from tests.unit.core.simulated import FakeWorker
from tests.unit.served_cluster import on_loop

_PORTS = {"web:deaf": [], "web:moved": [90]}

DEPLOY_WITHOUT_WAITING = "stack deploy -d -c compose.yaml shop"


class _ListeningWorker(FakeWorker):
    def step(self):
        images = {task.id: task.spec.container.image for task in self.tasks()}
        reports = super().step()
        for report in reports:
            if report.status.state == TASK_STATE_RUNNING:
                report.status.container.sockets.decide = True
                report.status.container.sockets.ports[:] = _PORTS.get(images[report.task_id], [80])
        return reports


class PlainProject:
    """The stack `shop` in the current folder. Its bad tags are `crash`, `missing`, `deaf` and `moved`."""

    def __init__(self, cluster, swarm):
        self.cluster = cluster
        self._swarm = swarm
        cluster.core.workers["n1"] = self.worker = _ListeningWorker("n1")
        on_loop(cluster.core.connect, "n1")
        cluster.end_image("web:crash", TASK_STATE_FAILED)
        cluster.end_image("web:missing", TASK_STATE_REJECTED)

    def do(self, command, seconds=200):
        """Run a command, whose wait begins so many seconds after its write."""
        self.cluster.seconds_a_write = seconds
        return self._swarm(*command.split())

    def up(self, tag, flags="--timeout 20", *, command="up", seconds=200, port=80, replicas=1, volumes=(), **update):
        deploy = {"replicas": replicas} | ({"update_config": update} if update else {})
        web = {"image": f"web:{tag}", "ports": [f"8080:{port}"], "volumes": list(volumes), "deploy": deploy}
        file = {"name": "shop", "services": {"web": web}, "volumes": {"data": {}}}
        Path("compose.yaml").write_text(yaml.safe_dump(file))
        return self.do(f"{command} {flags}", seconds)

    def deploy(self, tag, **settings):
        """Deploy without a wait, and return the version of the write."""
        return int(json.loads(self.up(tag, "--format json", command=DEPLOY_WITHOUT_WAITING, **settings).out)["version"])

    def running(self):
        return [task.spec.container.image for task in self.cluster.running("shop_web")]

    def outcomes(self):
        history = json.loads(self.do("stack history --format json").out)
        return [revision["outcome"] for revision in reversed(history["revisions"])]
