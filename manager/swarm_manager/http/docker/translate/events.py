"""The cluster's events as Docker has them, and their filters."""

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.ids import hex_id
from swarm_api.kinds import CONFIG, KINDS, NETWORK, NODE, SECRET, SERVICE, TASK, VOLUME
from swarm_api.naming import STACK_LABEL

from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.filters import Filters

OBJECT_KINDS = (SERVICE, NODE, NETWORK, VOLUME, SECRET, CONFIG)
_TYPES = ("container", "daemon", "plugin", *(kind.noun for kind in OBJECT_KINDS))
EVENT_FILTERS = ("type", "event", "scope", "label", "image", *_TYPES)
_ACTIONS = {"create": "create", "join": "create", "remove": "remove"}  # all others are updates
_CONTAINER_ACTIONS = {
    "start": ("start",),
    "complete": ("die",),
    "fail": ("die",),
    "stop": ("die", "stop"),
    "oom": ("oom", "die"),
    "unhealthy": ("health_status: unhealthy", "die"),
    "unready": ("health_status: unhealthy",),
    "ready": ("health_status: healthy",),
}
_ATTRIBUTES = {
    "ready": {"state.new": "ready"},
    "down": {"state.new": "down"},
    "disconnect": {"state.new": "disconnected"},
    "activate": {"availability.new": "active"},
    "pause": {"availability.new": "pause"},
    "maintenance": {"availability.new": "pause"},
    "drain": {"availability.new": "drain"},
    "promote": {"desiredrole.new": "manager"},
    "demote": {"desiredrole.new": "worker"},
    "update-start": {"updatestate.new": "updating"},
    "update-pause": {"updatestate.new": "paused"},
    "update-complete": {"updatestate.new": "completed"},
    "rollback-start": {"updatestate.new": "rollback_started"},
    "rollback-pause": {"updatestate.new": "rollback_paused"},
    "rollback-complete": {"updatestate.new": "rollback_completed"},
}


def event_json(noun: str, action: str, actor: str, attributes: dict[str, str], at_ns: int) -> Json:
    """Return an event. That of a container also has the fields that clients before API 1.22 knew."""
    event = {
        "Type": noun,
        "Action": action,
        "Actor": {"ID": actor, "Attributes": attributes},
        "scope": "local" if noun in ("container", "volume") else "swarm",
        "time": at_ns // 10**9,
        "timeNano": at_ns,
    }
    if noun == "container":
        event |= {"status": action, "id": actor, "from": attributes.get("image", "")}
    return event


def docker_events(event: ClusterEvent) -> list[Json]:
    """Return Docker's events for one of a task or of `OBJECT_KINDS`."""
    if event.of_container:  # Docker's clients know neither its service nor its task
        return []
    return _container_events(event) if event.kind == TASK.number else [object_event(event)]


def _container_events(event: ClusterEvent) -> list[Json]:
    attributes = {
        "name": f"{event.name}.{event.slot or event.node_id}.{event.id}",
        "com.docker.swarm.service.name": event.name,
        "com.docker.swarm.task.id": event.id,
        "com.docker.swarm.node.id": event.node_id,
    }
    if event.stack:
        attributes[STACK_LABEL] = event.stack
    if event.HasField("exit_code"):
        attributes["exitCode"] = str(event.exit_code)
    actions = _CONTAINER_ACTIONS.get(event.action, ())
    return [
        event_json("container", action, hex_id(event.id), attributes, event.at.ToNanoseconds()) for action in actions
    ]


def object_event(event: ClusterEvent, driver: str = "") -> Json:
    """Return the event of an object. The history does not have the `driver` of a network or volume."""
    is_volume = event.kind == VOLUME.number
    attributes = {"name": event.name, "message": event.message, **_ATTRIBUTES.get(event.action, {})}
    if driver:
        attributes["driver" if is_volume else "type"] = driver
    action, actor = _ACTIONS.get(event.action, "update"), event.name if is_volume else event.id
    shown = event_json(KINDS[event.kind].noun, action, actor, attributes, event.at.ToNanoseconds())
    if is_volume or driver == "bridge":  # an engine has other words for what is not Swarm's
        shown |= {"Action": action.replace("remove", "destroy"), "scope": "local"}
    return shown


def is_wanted(event: Json, filters: Filters) -> bool:
    """Return whether an event passes the filters."""
    actor, attributes = event["Actor"]["ID"], event["Actor"]["Attributes"]
    image = attributes.get("image", "")
    return (
        filters.equals("type", event["Type"])
        and filters.equals("event", event["Action"], event["Action"].partition(":")[0])
        and filters.equals("scope", event["scope"])
        and filters.equals("image", image, image.partition("@")[0].rsplit(":", 1)[0])
        and filters.labels(attributes)
        and all(filters.begins(noun, actor, attributes.get("name", "")) for noun in _TYPES)
    )
