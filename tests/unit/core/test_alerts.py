"""Which alerts begin and end, and when."""

import pytest
from swarm_api.alert_state_pb2 import Alert
from swarm_api.types_pb2 import NODE_AVAILABILITY_DRAIN, NODE_AVAILABILITY_MAINTENANCE, TASK_STATE_FAILED
from swarm_manager.core.alerts.conditions import conditions
from swarm_manager.core.alerts.ledger import MAX_OPEN, advanced, alerting_of, differing_since
from swarm_manager.core.alerts.messages import Message
from swarm_manager.core.alerts.updates import updated
from swarm_manager.core.overview.picture import Moment, Picture, next_picture
from swarm_manager.core.state.objects import copy_of

from tests.unit.core.simulated import SimulatedCluster, service_spec


class Watched(SimulatedCluster):
    """Two nodes, a service that needs the second, and a channel."""

    def __init__(self):
        super().__init__("n1", "n2")
        self.since_s = {}
        spec = service_spec("db", replicas=3)
        spec.task.placement.constraints.append("node.id == n2")
        self.create(spec)
        self.run(10)
        stored = alerting_of(self.snapshot)
        stored.channels.add(name="ops")
        self.put(stored)

    def told(self, seconds, step_s=20):
        """Let time pass, and return the notices of that time."""
        known = alerting_of(self.snapshot).last_notice
        for _ in range(seconds // step_s):
            self.run(step_s)
            stored, now_s = alerting_of(self.snapshot), self.now.seconds
            holding = conditions(next_picture(Picture(), Moment(self.snapshot, now_ns=self.now.ToNanoseconds())))
            self.since_s = differing_since(stored, holding, self.since_s, now_s)
            stored = updated(self.snapshot, holding, now_s)
            self.put(advanced(stored, holding, {key: now_s - at for key, at in self.since_s.items()}, now_s))
            self.since_s = differing_since(alerting_of(self.snapshot), holding, self.since_s, now_s)
        alerts = (notice.alert for notice in alerting_of(self.snapshot).notices if notice.number > known)
        return [f"{'end of ' if alert.ended_s else ''}{alert.kind} {alert.subject}" for alert in alerts]


@pytest.fixture
def cluster():
    return Watched()


def test_a_lost_node_makes_one_alert_with_an_end(cluster):
    assert cluster.told(100) == []
    cluster.lose("n2")
    assert cluster.told(400) == ["node_down n2"]
    cluster.connect("n2")
    assert cluster.told(100) == ["end of node_down n2"]


def test_the_removal_of_a_lost_node_is_no_all_clear(cluster):
    cluster.lose("n2")
    cluster.told(40)
    cluster.remove_node("n2")
    assert cluster.told(100) == ["end of node_down n2", "no_node db"]
    message = Message("shop", [notice for notice in alerting_of(cluster.snapshot).notices if notice.alert.ended_s])
    assert message.title == "[shop] Node n2 was removed while it was down"
    assert "Resolved" not in message.text
    assert "May still be down: db." in message.text


def set_error(cluster, error, kind):
    stored = copy_of(alerting_of(cluster.snapshot))
    stored.channels[0].error, stored.channels[0].kind = error, kind
    if len(stored.channels) == 1:
        stored.channels.add(name="other")
    cluster.put(stored)


@pytest.mark.parametrize(("kind", "again"), [("KIND_SLACK", []), ("KIND_HEARTBEAT", ["channel_failing ops"])])
def test_a_failing_channel_is_reported_but_not_for_failing_at_that_report(cluster, kind, again):
    set_error(cluster, "It is away.", kind)
    assert cluster.told(400, step_s=100) == ["channel_failing ops"]
    picture = next_picture(Picture(), Moment(cluster.snapshot, now_ns=cluster.now.ToNanoseconds()))
    assert "channel_failing/ops" in [finding.problem.id for finding in picture.findings]
    set_error(cluster, "", kind)
    assert cluster.told(40) == ["end of channel_failing ops"]
    set_error(cluster, "It gets too many messages.", kind)
    assert cluster.told(400, step_s=100) == again


def test_a_short_absence_makes_none(cluster):
    cluster.lose("n2")
    assert cluster.told(2, step_s=1) == []
    cluster.connect("n2")
    assert cluster.told(100) == []


def test_planned_absences_are_quiet(cluster):
    cluster.set_availability("n1", NODE_AVAILABILITY_DRAIN)
    cluster.set_availability("n2", NODE_AVAILABILITY_MAINTENANCE)
    for node_id in ("n1", "n2"):
        cluster.lose(node_id)
    node = copy_of(cluster.snapshot.nodes["n2"])
    node.status.expected_by.seconds = cluster.now.seconds + 600
    cluster.put(node)
    assert cluster.told(400) == []


def test_a_crash_loop_is_one_alert(cluster):
    cluster.workers["n1"].broken_images["bad:1"] = cluster.workers["n2"].broken_images["bad:1"] = TASK_STATE_FAILED
    cluster.create(service_spec("web", image="bad:1", replicas=2))
    assert cluster.told(300) == ["task_failing web"]
    cluster.remove("web")
    assert cluster.told(200) == ["end of task_failing web"]


def test_replicas_that_never_come(cluster):
    for worker in cluster.workers.values():
        worker.stuck.add("slow:1")
    cluster.create(service_spec("web", image="slow:1"))
    assert cluster.told(280) == []
    assert cluster.told(60) == ["replicas_missing web"]


def test_an_alert_is_sent_when_it_outlasts_its_silence(cluster):
    stored, node = copy_of(alerting_of(cluster.snapshot)), copy_of(cluster.snapshot.nodes["n1"])
    stored.silences.add(pattern="n*", ends_s=cluster.now.seconds + 150)
    node.description.disk.size_bytes, node.description.disk.free_bytes = 100, 9
    cluster.put(stored, node)
    assert cluster.told(100) == []
    assert cluster.told(100) == ["disk_filling n1"]


def test_broken_services_leave_room_for_a_node(cluster):
    holding = {str(number): Alert(id=str(number), subject_kind="service") for number in range(2 * MAX_OPEN)}
    holding["node"] = Alert(id="node", subject_kind="node")
    opened = advanced(alerting_of(cluster.snapshot), holding, dict.fromkeys(holding, 60), 1).open
    assert (len(opened), opened[-1].id) == (MAX_OPEN + 1, "node")


def test_the_alert_of_a_lost_node_names_the_services_that_have_no_other(cluster):
    cluster.create(service_spec("web", replicas=6))
    cluster.run(10)
    cluster.lose("n2")
    assert cluster.told(60) == ["node_down n2"]
    message = Message("default", alerting_of(cluster.snapshot).notices)
    assert "Down because of it: db." in message.text
    assert "Down because of it: db." in message.for_webhook()["alerts"][0]["reason"]
