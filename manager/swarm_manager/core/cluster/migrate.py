"""Brings the state that an earlier release stored into today's form.

`restore` and `recover` commit `migrated` and `raised_cluster` with their reset, and each new leader commits `migrated`
as ordinary entries. Loading a snapshot migrates nothing, because managers would then hold different states.

A migration never writes into a spec: a release's id is the hash of its spec, so that would replace tasks.
"""

from collections.abc import Iterator

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.ids import ID_LENGTH
from swarm_api.kinds import Stored
from swarm_api.objects_pb2 import Cluster, Node, Task, TaskStatus, User
from swarm_api.releases import PREVIOUS_RELEASE, Release, cluster_version
from swarm_api.types_pb2 import TASK_STATE_FAILED

from swarm_manager.core.access.subjects import ADMIN
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import ns

# These releases stored some facts only as sentences.
_LEFT_IN_0_1 = "It left the cluster."
_UNHEALTHY_IN_0_1 = "unhealthy"
_WAITING_IN_0_1 = {
    "waits for a node": TaskStatus.WAITING_FOR_NODE,
    "waits for an address": TaskStatus.WAITING_FOR_ADDRESS,
    "waits for other services": TaskStatus.WAITING_FOR_SERVICES,
}
_HELD_IN_0_4 = "It fell silent with many others, so its tasks are replaced slowly."
_CANCELLED_IN_0_4 = "It was cancelled."
_DAMAGE_IN_0_4 = ("The backup is damaged in the target", "The repository has vanished from its target")


def raised_cluster(view: View, cluster: Cluster) -> Cluster:
    """Return a copy of the cluster with a version that this release runs on.

    Only a sole manager may store it: other managers of the cluster's old release could not go on.
    """
    raised = copy_of(cluster)
    version = cluster_version(cluster)
    if version >= PREVIOUS_RELEASE:
        return raised
    raised.version = str(PREVIOUS_RELEASE)
    if version < Release(0, 5) and view.services:
        newest_ns = max(ns(service.meta.created_at) for service in view.services.values())
        raised.services_of_0_4_until.FromNanoseconds(newest_ns)
    return raised


def migrated(view: View) -> Iterator[Stored]:
    """Yield each object that is missing or has an old form, in today's form."""
    if view.cluster is not None and not view.users:  # 0.1 had no users
        yield _first_admin()
    yield from filter(None, map(_migrated_node, view.nodes.values()))
    yield from filter(None, map(_migrated_task, view.tasks.values()))
    yield from filter(None, map(_migrated_series, view.backup_series.values()))


def _first_admin() -> User:
    """Return the user that `init` makes. A pure function cannot draw its id."""
    admin = User(id="admin".ljust(ID_LENGTH, "0"))
    admin.spec.annotations.name = "admin"
    admin.spec.roles.add(role=ADMIN)
    return admin


def _migrated_node(node: Node) -> Node | None:
    if node.status.message not in (_LEFT_IN_0_1, _HELD_IN_0_4):
        return None
    new = copy_of(node)
    if node.status.message == _LEFT_IN_0_1:
        new.status.left = True
    else:
        new.status.is_held = True
    return None if new == node else new


def _migrated_task(task: Task) -> Task | None:
    status = task.status
    if status.message != _UNHEALTHY_IN_0_1 and status.message not in _WAITING_IN_0_1:
        return None
    new = copy_of(task)
    if status.message == _UNHEALTHY_IN_0_1 and status.state == TASK_STATE_FAILED:
        new.status.unhealthy = True
    if status.message in _WAITING_IN_0_1 and not status.waiting_for:
        new.status.waiting_for = _WAITING_IN_0_1[status.message]
    return None if new == task else new


def _migrated_series(series: BackupSeries) -> BackupSeries | None:
    new = copy_of(series)
    if series.restore.message == _CANCELLED_IN_0_4:
        new.restore.was_cancelled = True
    if series.test.error == _CANCELLED_IN_0_4:
        new.test.cancelled_s = series.test.ended_s
    if _tells_of_damage(series.last.error):
        new.last.met_damage = True
    if _tells_of_damage(series.prune_error):
        new.prune_met_damage = True
    return None if new == series else new


def _tells_of_damage(error: str) -> bool:
    return any(sentence in error for sentence in _DAMAGE_IN_0_4)
