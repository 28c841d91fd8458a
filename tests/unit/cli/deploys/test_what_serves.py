"""After a failed deploy, every view shows what serves."""

from pathlib import Path

import pytest
from swarm_api.types_pb2 import TASK_STATE_FAILED

pytestmark = pytest.mark.long


@pytest.fixture
def up(cluster, swarm, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    cluster.end_image("app:bad", TASK_STATE_FAILED)

    def deploy(web, other):
        Path("compose.yaml").write_text(f"name: shop\nservices: {{web: {{image: '{web}'}}, other: {{{other}}}}}")
        return swarm("up")

    return deploy


def test_a_removed_port_is_shown_until_it_is_closed(cluster, swarm, up):
    def is_open():
        sent = (item for worker in cluster.core.workers.values() for item in worker.assignments.values())
        return any(item.port.port.published_port == 8123 for item in sent)

    up("app:1", "image: 'admin:1', ports: ['8123:80']")
    assert "still publishes 8123" in up("app:bad", "image: 'admin:1'").err
    assert is_open()
    assert "8123" in swarm("service", "ls").out
    assert "8123" in swarm("port", "other", "80").out
    closed = swarm("service", "update", "--publish-rm", "80", "shop_other")
    assert closed.code == 0
    assert "no effect" not in closed.err
    assert not is_open()
    assert "8123" not in swarm("service", "ls").out


def test_a_failure_names_what_did_change_and_promises_nothing(up):
    up("app:1", "image: 'cache:1', command: [old]")
    failed = up("app:bad", "image: 'cache:1', command: [new]")
    assert "The deploy did change shop_other" in failed.err
    assert "Still running: 1 task of the earlier version" in failed.err


def test_the_old_one_of_two_ports_can_be_closed_alone(swarm, up):
    up("app:1", "image: 'admin:1', ports: ['8123:80']")
    assert "publish-rm" not in up("app:bad", "image: 'admin:1', ports: ['8124:80']").err
    swarm("service", "update", "-d", "--publish-rm", "8123:80/tcp", "shop_other")
    listing = swarm("service", "ls").out
    assert "8123" not in listing
    assert "8124" in listing
    assert "closes 8124:80" in swarm("service", "update", "-d", "--publish-rm", "8123:80", "shop_other").err
