"""What people read of events: all actions, how serious they are, and their words."""

from typing import NamedTuple

from swarm_api.events_pb2 import ClusterEvent
from swarm_api.ids import short_id
from swarm_api.kinds import KINDS

_INFO = ClusterEvent.SEVERITY_INFO
_WARNING = ClusterEvent.SEVERITY_WARNING
_ERROR = ClusterEvent.SEVERITY_ERROR


class Action(NamedTuple):
    """How an event is shown: `node n4 PHRASE: its reason`."""

    phrase: str
    severity: ClusterEvent.Severity.ValueType = _INFO


_OF_ANY = {"create": Action("was created"), "update": Action("was updated"), "remove": Action("was removed")}
_OF_TASK = {
    "pull-start": Action("pulls its image"),
    "pull": Action("has pulled its image"),
    "start": Action("is running"),
    "complete": Action("completed"),
    "stop": Action("stopped"),
    "fail": Action("failed", _ERROR),
    "oom": Action("failed", _ERROR),
    "unhealthy": Action("failed", _ERROR),
    "unready": Action("is not ready", _WARNING),
    "ready": Action("is ready"),
    "reject": Action("was rejected", _ERROR),
    "lose": Action("is lost", _ERROR),
    "replace": Action("replaces"),
    "set-aside": Action("is set aside", _WARNING),
}
_OF_NODE = {
    "join": Action("joined"),
    "ready": Action("is ready"),
    "down": Action("is down", _ERROR),
    "give-up": Action("keeps its tasks no longer", _WARNING),
    "disconnect": Action("is disconnected", _WARNING),
    "engine-down": Action("cannot run tasks", _ERROR),
    "engine-up": Action("can run tasks again"),
    "network-down": Action("has a network problem", _ERROR),
    "network-up": Action("has no network problems any more"),
    "activate": Action("takes tasks again"),
    "pause": Action("takes no new tasks"),
    "drain": Action("is drained"),
    "maintenance": Action("is in maintenance"),
    "daemon-stop": Action("keeps its tasks while its daemon is stopped"),
    "daemon-start": Action("has its daemon again"),
    "promote": Action("is to be a manager"),
    "demote": Action("is to be a worker"),
    "lead": Action("was elected leader"),
    "certificate": Action("has a new certificate"),
}
_OF_SERVICE = {
    "scale": Action("was scaled"),
    "wait": Action("cannot start", _WARNING),
    "update-start": Action("begins to replace its tasks"),
    "update-pause": Action("paused its update", _WARNING),
    "update-complete": Action("completed its update"),
    "canary": Action("runs its canary and waits for a promotion"),
    "rollback-start": Action("is being rolled back", _WARNING),
    "rollback-pause": Action("paused its rollback", _ERROR),
    "rollback-complete": Action("was rolled back", _WARNING),
    "run-start": Action("started a scheduled run"),
    "run-complete": Action("completed a scheduled run"),
    "run-fail": Action("failed in a scheduled run", _ERROR),
    "run-replace": Action("stopped a scheduled run", _WARNING),
    "run-skip": Action("skipped a scheduled run", _WARNING),
}
_OF_CLUSTER = {
    "address-add": Action("has a new floating address"),
    "address-release": Action("takes a floating address from its node"),
    "address-move": Action("moved a floating address"),
    "address-remove": Action("gave up a floating address"),
    "ca-rotate": Action("is getting another CA"),
    "ca-issue": Action("issues certificates of its next CA"),
    "ca-replace": Action("has another CA"),
    "restore": Action("was restored", _WARNING),
}
_OF_ALERTS = {"alert": Action("began", _WARNING), "resolve": Action("ended")}
_OF_BACKUPS = {
    "backup": Action("was backed up"),
    "backup-fail": Action("was not backed up", _ERROR),
    "restore-start": Action("is being restored"),
    "restore-fail": Action("was not restored", _ERROR),
    "test": Action("passed a test restore"),
    "test-fail": Action("failed a test restore", _ERROR),
}
_OF_FOLLOWS = {
    "deploy": Action("deployed a commit"),
    "deploy-fail": Action("could not deploy a commit", _ERROR),
    "fetch-fail": Action("cannot read its branch", _WARNING),
    "follow-suspend": Action("was suspended", _WARNING),
    "follow-resume": Action("was resumed"),
}
_OF_PAUSES = {"route-pause": Action("were paused"), "route-resume": Action("were resumed")}
ACTIONS: dict[str, Action] = (
    _OF_ANY | _OF_TASK | _OF_NODE | _OF_SERVICE | _OF_CLUSTER | _OF_ALERTS | _OF_BACKUPS | _OF_FOLLOWS | _OF_PAUSES
)


def describe(event: ClusterEvent) -> None:
    """Fill in the event's severity and message."""
    action = ACTIONS.get(event.action, Action(event.action))  # of a later release
    event.severity = action.severity
    by = f" by {event.by}" if event.by else ""
    event.message = f"{_subject(event)} {action.phrase}{by}{_rest(event)}"


def log_command(task_id: str) -> str:
    """Return the command that prints a task's log."""
    return f"swarm-cli logs {task_id}"


def task_name_in(event: ClusterEvent) -> str:
    """A task's name as `service ps` shows it: `web.2`, or `agent.n4` for a global service."""
    return f"{event.name}.{event.slot or event.node or event.node_id or short_id(event.id)}"


def _subject(event: ClusterEvent) -> str:
    noun = KINDS[event.kind].noun if event.kind in KINDS else "object"
    if noun == "alerting":
        return "an alert"
    if noun == "stack_follow":
        return f"the follow of stack {event.name}"
    if noun == "route_pause":
        return f"the routes of {event.name}"
    if noun == "backup_series":
        return event.name + (event.node and f" on {event.node}")
    if noun != "task":
        return f"{noun} {event.name or short_id(event.id)}"
    place = event.node or event.node_id
    return f"task {task_name_in(event)}" + (f" on {place}" if event.slot and place else "")


def _rest(event: ClusterEvent) -> str:
    reason = f": {event.reason}" if event.reason else ""
    tasks = f"{event.tasks} task{'' if event.tasks == 1 else 's'}"
    if event.action == "replace":
        is_same_node = event.former_node_id == event.node_id
        former = "its predecessor" if is_same_node else f"the one on {event.former_node or event.former_node_id}"
        return f" {former}, which {event.reason}"
    if event.action == "wait":
        return f" {tasks}{reason}"
    if event.action == "down" and event.tasks:
        return f"{reason}; {tasks} ran on it"
    return reason
