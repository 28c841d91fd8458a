"""The events of standalone containers, networks and volumes, from changes of the state.

They come from one stream, so that their order is that of the commits. One task has many starts and stops, and a report
may skip states: a single change can hold the end of a run and all of the next one.
"""

from collections.abc import Iterator, Mapping
from datetime import datetime
from functools import partial
from typing import NamedTuple

from swarm_api.control_pb2 import WatchEvent
from swarm_api.events_pb2 import ClusterEvent
from swarm_api.ids import hex_id
from swarm_api.kinds import name_of
from swarm_api.objects_pb2 import OBJECT_KIND_NETWORK, OBJECT_KIND_VOLUME, RunStatus, Task
from swarm_api.specs_pb2 import TaskSpec
from swarm_api.states import TERMINAL, is_folder, shown_exit_code
from swarm_api.text.event_text import describe
from swarm_api.types_pb2 import TASK_STATE_SHUTDOWN, Mount

from swarm_manager.http.docker.translate.container_endpoints import BRIDGE
from swarm_manager.http.docker.translate.container_notes import notes_of
from swarm_manager.http.docker.translate.events import event_json, object_event
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.networks import network_json
from swarm_manager.http.docker.translate.volumes import volume_json

#: Networks in Docker's form, by the target that a spec has for them.
Networks = Mapping[str, Json]


class _Event(NamedTuple):
    noun: str
    action: str
    actor: str
    attributes: dict[str, str]


def change_events(change: WatchEvent, networks: Networks, at_ns: int) -> list[Json]:
    """Return the events for a change of a task, service, network or volume."""
    changed = change.object
    if changed.service.spec.task.HasField("standalone"):
        events = _of_service(change)
    elif changed.task.spec.HasField("standalone") and change.action != WatchEvent.ACTION_REMOVE:
        events = _of_task(change.old_object.task, changed.task, networks)
    else:
        return _of_network_or_volume(change, at_ns)
    return [event_json(*event, at_ns) | {"scope": "local"} for event in events]


def _of_network_or_volume(change: WatchEvent, at_ns: int) -> list[Json]:
    network, volume = change.object.network, change.object.volume
    if network.id:
        event = ClusterEvent(kind=OBJECT_KIND_NETWORK, id=network.id, name=name_of(network))
        driver = network_json(network)["Driver"]
        is_removed = change.action == WatchEvent.ACTION_REMOVE and not network.pending_delete
        if change.action == WatchEvent.ACTION_UPDATE:
            is_removed = network.pending_delete and not change.old_object.network.pending_delete
    elif volume.id and not is_folder(volume) and not volume.removal.former_name:
        event = ClusterEvent(kind=OBJECT_KIND_VOLUME, id=volume.id, name=name_of(volume))
        driver = volume_json(volume)["Driver"]
        is_removed = change.action == WatchEvent.ACTION_REMOVE
    else:
        return []
    if not is_removed and change.action != WatchEvent.ACTION_CREATE:
        return []
    event.action = "remove" if is_removed else "create"
    event.at.FromNanoseconds(at_ns)
    describe(event)
    return [object_event(event, driver)]


def _container_event(service_id: str, name: str, spec: TaskSpec, action: str, more: Mapping[str, str]) -> _Event:
    labels = {**spec.standalone.image_labels, **spec.container.labels}
    attributes = {**labels, **more, "name": spec.standalone.shown_name or name, "image": spec.container.image}
    return _Event("container", action, hex_id(service_id), attributes)


def _of_service(change: WatchEvent) -> Iterator[_Event]:
    old, new = change.old_object.service, change.object.service
    event = partial(_container_event, new.id, name_of(new), new.spec.task)
    if change.action == WatchEvent.ACTION_REMOVE:
        yield event("destroy", {})
    elif change.action == WatchEvent.ACTION_CREATE:
        return  # the event is sent when a node has the container
    elif name_of(old) != name_of(new):
        yield event("rename", {"oldName": f"/{old.spec.task.standalone.shown_name or name_of(old)}"})
    elif old.spec.task != new.spec.task and old.spec.task.networks == new.spec.task.networks:
        yield event("update", {})


def _own(task: Task, action: str, more: Mapping[str, str] | None = None) -> _Event:
    return _container_event(task.service_id, task.service_annotations.name, task.spec, action, more or {})


def _runs(task: Task) -> bool:
    run = task.status.container.run
    return run.phase == RunStatus.PHASE_RUNNING and not run.stop_deferred and task.status.state not in TERMINAL


def _of_task(old: Task, new: Task, networks: Networks) -> Iterator[_Event]:
    if new.desired_state == TASK_STATE_SHUTDOWN:  # the container goes on in another task, maybe since hours
        return
    before, after = old.status.container, new.status.container
    has_started = after.run.started_at not in ("", before.run.started_at)
    last_act = max((act.number for act in before.run.acts), default=0)
    acts = [_own(new, act.action, act.attributes) for act in after.run.acts if act.number > last_act]
    if after.container_id and not before.container_id:
        yield _own(new, "create")
    if _runs(old):
        yield from acts
        if has_started or not _runs(new):
            yield from _end(old, new, networks, is_stop=_is_being_stopped(old))
        else:
            if before.paused and not after.paused:
                yield _own(new, "unpause")
            yield from _connections(old, "disconnect", _targets(old) - _targets(new), networks)
            yield from _connections(new, "connect", _targets(new) - _targets(old), networks)
    if has_started:
        yield from _start(old, new, networks)
    if not _runs(old):
        yield from acts
    if has_started and not _runs(new):
        yield from _end(new, new, networks, is_stop=False)
    if after.paused and not before.paused:
        yield _own(new, "pause")
    known_health = "" if has_started else before.run.health
    if _runs(new) and after.run.health not in (known_health, "", "starting"):
        yield _own(new, f"health_status: {after.run.health}")


def _is_being_stopped(task: Task) -> bool:
    """Say whether a stop or a restart is under way, and not a kill or a removal."""
    if task.run.stopped:
        return task.run.stop_signal != "SIGKILL"
    return task.run.number > task.status.container.run.number


def _start(old: Task, new: Task, networks: Networks) -> Iterator[_Event]:
    yield from _connections(new, "connect", _with_default(new), networks)
    for mount in _volume_mounts(new):
        place = {"destination": mount.target, "read/write": str(not mount.read_only).lower(), "propagation": ""}
        yield _volume_event(new, "mount", mount, place)
    yield _own(new, "start")
    if new.run.is_restart and new.status.container.run.number == old.status.container.run.number + 1:
        yield _own(new, "restart")


def _end(ran: Task, ended: Task, networks: Networks, *, is_stop: bool) -> Iterator[_Event]:
    status = ended.status.container
    if is_stop and ran.status.container.paused:  # an engine lets it continue, so that it gets the signal
        yield _own(ended, "unpause")
    if status.oom_killed:
        yield _own(ended, "oom")
    yield from _connections(ran, "disconnect", _with_default(ran), networks)
    for mount in _volume_mounts(ran):
        yield _volume_event(ran, "unmount", mount, {})
    exit_code = status.run.last_exit_code if _runs(ended) else shown_exit_code(ended.status)
    duration_s = _seconds_between(ran.status.container.run.started_at, status.run.finished_at)
    yield _own(ended, "die", {"exitCode": str(exit_code), "execDuration": str(duration_s)})
    if is_stop:
        yield _own(ended, "stop")


def _seconds_between(start: str, end: str) -> int:
    try:
        return max(0, int((datetime.fromisoformat(end[:19]) - datetime.fromisoformat(start[:19])).total_seconds()))
    except ValueError:  # the node has not said when it ended
        return 0


def _targets(task: Task) -> set[str]:
    return {attachment.target for attachment in task.spec.networks}


def _with_default(task: Task) -> set[str]:
    """Return the networks of a run. With published ports, the ingress network stands for the default one."""
    targets = _targets(task)
    has_ingress = len(task.networks) > len(targets)
    asks_for_default = BRIDGE in notes_of(task.spec).endpoints
    if task.status.container.run.HasField("bridge") or (asks_for_default and (has_ingress or not targets)):
        targets.add(BRIDGE)
    return targets


def _connections(task: Task, action: str, targets: set[str], networks: Networks) -> Iterator[_Event]:
    for target in sorted(targets & networks.keys()):
        network = networks[target]
        attributes = {"container": hex_id(task.service_id), "name": network["Name"], "type": network["Driver"]}
        yield _Event("network", action, network["Id"], attributes)


def _volume_mounts(task: Task) -> list[Mount]:
    return [mount for mount in task.spec.container.mounts if mount.type == Mount.TYPE_VOLUME and mount.source]


def _volume_event(task: Task, action: str, mount: Mount, more: Mapping[str, str]) -> _Event:
    attributes = {"container": hex_id(task.service_id), "driver": mount.volume_driver or "local", **more}
    return _Event("volume", action, mount.source, attributes)
