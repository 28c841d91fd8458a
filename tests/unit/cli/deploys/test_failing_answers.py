"""The leader's loop stops a release that answers 500, and `status` gives the counts."""

import re
import time
from pathlib import Path

import pytest
import yaml
from swarm_api.node_readings_pb2 import ReadAnswersRequest, ReadAnswersResponse
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import is_live, proven_since_ns
from swarm_manager.errors import UnavailableError
from swarm_manager.leader.release_watcher import ReleaseWatcher

from tests.unit.served_cluster import in_background

pytestmark = [pytest.mark.long, pytest.mark.rest]


class Proxies:
    """The node n1, through which each task has answered five requests a second while it ran, and a silent one."""

    def __init__(self, cluster):
        self._cluster = cluster
        self.questions = 0

    async def call(self, node_id, _method, requests):
        if node_id != "n1":
            raise UnavailableError("The node does not answer.")
        view, reply = self._cluster.snapshot, ReadAnswersResponse(now_us=self._cluster.core.now_ns // 1000)
        (route_id,) = route_table(view).routes
        for task_id, after_us in ReadAnswersRequest.FromString(await anext(requests)).after_us.items():
            task = view.tasks[task_id]
            end_us = reply.now_us if is_live(task) else task.status.timestamp.ToMicroseconds()
            status = 500 if task.spec.container.image == "web:bad" else 200
            for at_us in range(proven_since_ns(task) // 1000, end_us, 200_000):
                if at_us > after_us:
                    reply.answers.add(route_id=route_id, task_id=task_id, at_us=at_us, status=status)
        self.questions += 1
        yield reply.SerializeToString()


def wait_until(condition):
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.02)


def test_a_release_that_answers_500_fails_its_deploy(empty, cluster):
    def deploy(image, seconds):
        web = {"image": image, "x-routes": ["http://shop.test:80"]}
        Path("compose.yaml").write_text(yaml.safe_dump({"name": "shop", "services": {"web": web}}))
        assert empty.do("stack deploy -d -c compose.yaml shop", seconds).code == 0

    def status():
        return cluster.service("shop_web").update_status

    deploy("web:1", 30)
    cluster.add_node("n2")
    proxies = Proxies(cluster)
    watcher = in_background(ReleaseWatcher(cluster, proxies).run(cluster.term))
    try:
        deploy("web:bad", 0)
        cluster.run(0)
        wait_until(lambda: proxies.questions)
        cluster.run(2)
        wait_until(lambda: status().HasField("in_doubt_until"))
        for _ in range(3):  # a doubt ends if no errors are seen for long
            cluster.run(6)
            wait_until(lambda asked=proxies.questions: proxies.questions > asked or status().answers_error)
        wait_until(lambda: status().answers_error)
    finally:
        watcher.cancel()
    cluster.run(10)
    assert empty.running() == ["web:1"]
    assert empty.outcomes() == ["succeeded", "failed"]
    assert re.search(r"answered (\d+) of \1 requests for http://shop.test with 5xx", empty.do("status").out)
