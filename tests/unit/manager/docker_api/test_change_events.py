"""Events from reports that skip states, which a test with real nodes meets only by chance."""

from swarm_api.control_pb2 import WatchEvent
from swarm_api.objects_pb2 import RunStatus
from swarm_manager.http.docker.translate.change_events import change_events


def test_a_whole_restart_in_one_report_has_each_new_event_and_the_exit_code():
    change = WatchEvent(action=WatchEvent.ACTION_UPDATE)
    for number, task in enumerate((change.old_object.task, change.object.task), start=1):
        task.spec.standalone.SetInParent()
        task.run.number = 2
        task.run.is_restart = True
        run = task.status.container.run
        run.MergeFrom(
            RunStatus(number=number, phase=RunStatus.PHASE_RUNNING, started_at=f"202{number}-01-01T00:00:00Z")
        )
        run.acts.add(number=1, action="exec_die")
    run.acts.add(number=2, action="kill", attributes={"signal": "15"})
    run.last_exit_code = 143

    events = change_events(change, {}, 1)
    assert [event["Action"] for event in events] == ["kill", "die", "stop", "start", "restart"]
    assert events[1]["Actor"]["Attributes"]["exitCode"] == "143"
