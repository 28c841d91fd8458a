"""A download that keeps failing is tried ever more rarely, because each try costs traffic and the registry's quota."""

from swarm_api.images.image_names import parse_image
from swarm_api.images.registry_logins import REGISTRY_LABEL, login_name
from swarm_api.kinds import SERVICE, name_of
from swarm_api.namespaces import namespaces_of
from swarm_api.objects_pb2 import Secret, Service, Task
from swarm_api.types_pb2 import TASK_STATE_REJECTED

from swarm_manager.core.access.registries import login_of
from swarm_manager.core.orchestrate.slots.reconciler import ServiceReconciler, Slot, created_ns
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_GROWTH = 4
_MIN_PAUSE_NS = 20 * SECOND_NS
_MAX_PAUSE_NS = 300 * SECOND_NS


def _registry(service: Service) -> str:
    return parse_image(service.spec.task.container.image).registry


def _login_names(service: Service) -> list[str]:
    return [login_name(namespace, _registry(service)) for namespace in namespaces_of(name_of(service))]


_services_by_login = Lookup(SERVICE, _login_names)


def services_awaiting_login(view: View, secret: Secret) -> set[str]:
    """Return the services whose pause may end when this secret is written or removed."""
    if REGISTRY_LABEL not in secret.spec.annotations.labels:
        return set()
    users = _services_by_login.find(view, name_of(secret))
    return {user.id for user in users if any(map(_has_failed_download, view.tasks_of_service(user.id).values()))}


def must_wait_to_retry(reconciler: ServiceReconciler, slot: Slot, not_before_ns: int) -> bool:
    """Say whether the restart delay or the pause after failed downloads lasts; if so, the service is planned again."""
    return reconciler.must_wait(max(not_before_ns, _pause_ends_ns(reconciler, slot)))


def _pause_ends_ns(reconciler: ServiceReconciler, slot: Slot) -> int:
    """Return 0 unless the slot's last two tasks have failed in this way. Each pause follows from the one before."""
    latest = sorted(slot.tasks.values(), key=created_ns)[-2:]
    if len(latest) < 2 or not all(map(_has_failed_download, latest)):
        return 0
    earlier, last = latest
    if _changed_ns(reconciler) > created_ns(earlier):
        return 0
    pause_ns = _GROWTH * (created_ns(last) - ns(earlier.status.timestamp))
    return ns(last.status.timestamp) + min(max(pause_ns, _MIN_PAUSE_NS), _MAX_PAUSE_NS)


def _has_failed_download(task: Task) -> bool:
    return task.status.state == TASK_STATE_REJECTED and task.status.download_failed


def _changed_ns(reconciler: ServiceReconciler) -> int:
    """Return when the service or its login was last written."""
    service = reconciler.service
    login = login_of(reconciler.txn, name_of(service), _registry(service))
    return max(ns(written.meta.updated_at) for written in (service, login) if written is not None)
