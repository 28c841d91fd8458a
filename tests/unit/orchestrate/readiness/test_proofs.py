"""How the proofs of tasks pace an update, and who gets traffic meanwhile."""

import pytest
from google.protobuf.duration_pb2 import Duration
from swarm_api.objects_pb2 import Sockets, UpdateStatus
from swarm_api.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING, UpdateConfig
from swarm_manager.core.orchestrate.verdicts.progress import progress
from swarm_manager.core.state.objects import is_serving

from tests.unit.core.simulated import SimulatedCluster, report, service_spec


class Site(SimulatedCluster):
    """A service on a published port, whose tasks have no health check and listen when the test says so."""

    def __init__(self, replicas, *, start_s=0, restart_delay_s=0):
        super().__init__("n1", "n2")
        spec = service_spec("web", replicas=replicas)
        spec.endpoint.ports.add(target_port=80, published_port=8080)
        if restart_delay_s:
            spec.task.restart.delay.FromSeconds(restart_delay_s)
        self.create(spec)
        self.run()
        self.run(start_s)
        self.listen("app:1")
        self.run(10)

    def _report(self, node_id, reports):
        for news in reports:
            if news.status.state == TASK_STATE_RUNNING:
                news.status.container.sockets.decide = True
        return super()._report(node_id, reports)

    def listen(self, image, ports=(80,), **sockets):
        for task in self.running("web"):
            if task.spec.container.image == image:
                news = report(task.id, TASK_STATE_RUNNING)
                news.status.container.sockets.CopyFrom(Sockets(ports=ports, **sockets))
                self._report(task.node_id, [news])
        self.run()

    def release(self, **settings):
        self.update("web", image="app:2", update=UpdateConfig(parallelism=1, **settings))
        self.run()

    @property
    def serving(self):
        return [task.spec.container.image for task in self.tasks("web") if is_serving(task)]

    @property
    def status(self):
        return self.service("web").update_status


def test_a_slow_task_gets_traffic_when_it_listens_and_the_next_slot_waits_for_its_monitor_time():
    site = Site(3)
    site.release()
    site.run(60)
    assert site.serving == ["app:1", "app:1"]
    assert progress(site.snapshot, "s-web").reason == "task 1 does not listen on port 80 yet"

    site.listen("app:2")
    site.run(4)
    assert site.serving == ["app:2", "app:1", "app:1"]
    site.run(1)
    assert site.serving == ["app:2", "app:1"]
    site.listen("app:2")
    assert site.serving == ["app:2", "app:2"]


def test_an_unproven_task_gets_traffic_when_no_other_serves():
    site = Site(2, restart_delay_s=5)
    site.release()
    site.end_task(site.running("web")[1])
    site.run()

    assert site.serving == ["app:2"]


@pytest.mark.parametrize(("start_s", "limit_s"), [(0, 180), (200, 600)])
def test_a_release_that_never_listens_fails_at_a_limit_that_suits_the_program(start_s, limit_s):
    site = Site(1, start_s=start_s)
    site.release()
    site.listen("app:2", ports=(), loopback_ports=[80])
    site.run(limit_s - 1)
    assert site.status.state == UpdateStatus.STATE_UPDATING

    site.run(1)
    assert f"does not listen on port 80 after {limit_s}s, except on its loopback address" in site.status.message
    assert site.serving == ["app:1"]


def test_a_port_that_closes_at_once_proves_nothing():
    site = Site(2)
    site.release()
    site.listen("app:2")
    site.run(2)
    site.listen("app:2", closed_ports=[80])
    site.run(60)

    assert site.serving == ["app:1"]


def test_a_server_that_exits_with_0_fails_its_update():
    site = Site(1)
    site.release()
    site.end_task(site.running("web")[0], TASK_STATE_COMPLETE)
    site.run()

    assert site.status.state == UpdateStatus.STATE_PAUSED
    assert site.serving == ["app:1"]


def test_with_start_first_the_old_task_outlasts_a_release_that_listens_and_then_crashes():
    site = Site(1)
    (old,) = site.running("web")
    site.release(order=UpdateConfig.ORDER_START_FIRST)
    site.listen("app:2")
    site.run(2)
    site.end_task(site.running("web")[1])
    site.run(60)

    assert [task.id for task in site.running("web")] == [old.id]


def test_the_wait_can_be_turned_off_while_it_lasts():
    site = Site(2)
    site.release()
    site.release(listen_timeout=Duration())
    site.run(10)

    assert site.status.state == UpdateStatus.STATE_COMPLETED


def test_an_added_replica_may_be_a_standby_that_never_listens():
    site = Site(1)
    site.update("web", replicas=2)
    site.run(60)
    assert site.serving == ["app:1"]

    site.run(30)
    site.release()
    site.run(10)
    assert site.status.state == UpdateStatus.STATE_COMPLETED
