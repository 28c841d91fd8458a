"""The events of standalone containers, from changes of their tasks: one task has many starts and stops."""

from collections.abc import Iterator

from swarm_api.control_pb2 import WatchEvent
from swarm_api.ids import hex_id
from swarm_api.objects_pb2 import ContainerStatus, RunStatus

from swarm_manager.http.docker.translate.events import event_json
from swarm_manager.http.docker.translate.fields import Json


def container_events(change: WatchEvent, at_ns: int) -> list[Json]:
    """Return the events for a change of a task or a service."""
    old, task, service = change.old_object.task, change.object.task, change.object.service
    if service.spec.task.HasField("standalone"):
        owner, name, spec = service.id, service.spec.annotations.name, service.spec.task.container
        is_renamed = change.old_object.service.spec.annotations.name not in ("", name)
        actions = ["destroy"] if change.action == WatchEvent.ACTION_REMOVE else ["rename"] * is_renamed
    elif task.spec.HasField("standalone") and change.action == WatchEvent.ACTION_UPDATE:
        owner, name, spec = task.service_id, task.service_annotations.name, task.spec.container
        actions = list(_actions(old.status.container, task.status.container))
    else:
        return []
    attributes = {**spec.labels, "name": name, "image": spec.image}
    ended = attributes | {"exitCode": str(task.status.container.exit_code)}
    return [
        event_json("container", action, hex_id(owner), ended if action == "die" else attributes, at_ns)
        for action in actions
    ]


def _actions(old: ContainerStatus, new: ContainerStatus) -> Iterator[str]:
    """A report may skip states, so one change can hold the end of a run and all of the next one."""
    ran, runs = (status.run.phase == RunStatus.PHASE_RUNNING for status in (old, new))
    has_started = new.run.started_at not in ("", old.run.started_at)
    if new.container_id and not old.container_id:
        yield "create"
    if has_started:
        yield from ("die", "start") if ran else ("start",)
    if (ran or has_started) and not runs:
        yield from ("oom", "die") if new.oom_killed else ("die",)
    if new.paused != old.paused:
        yield "pause" if new.paused else "unpause"
    if runs and new.run.health not in (old.run.health, "", "starting"):
        yield f"health_status: {new.run.health}"
