"""Keeps a route or a published port at its earlier target, if only that changes and no task listens on the new one.

Such a write starts no task that could fail its proof. So it notes the earlier port in `Service.kept_targets`. A task is
reached there while it listens on that port and not on the new one, and its service counts as failed.
"""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.spec.networks import shared_service, sharing, uses_host_network
from swarm_api.spec.routing_config import HTTP_PORT
from swarm_api.store_pb2 import ChangeSet

from swarm_manager.core.releases import release_of, release_of_task
from swarm_manager.core.routes.declared import declared
from swarm_manager.core.routes.own_router import reads_labels
from swarm_manager.core.state.objects import copy_of, is_serving, port_key
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import duration_ns

_OF_IMAGE = 0


def keep_targets(view: View, change_set: ChangeSet) -> list[Service]:
    """Return the services whose kept targets a write changes, to store in place of its own versions."""
    changes = (change for change in change_set.changes if change.kind == SERVICE.number and not change.delete)
    written = {change.id: change.object.service for change in changes}
    shared = filter(None, (shared_service(service.spec.task) for service in written.values()))
    partners = {partner.id: partner for name in shared if (partner := view.named(SERVICE, name))}
    found = []
    for new in (partners | written).values():
        old = view.services.get(new.id)
        kept = {} if old is None or new.id in partners or _is_exempt(view, new) else dict(_to_keep(view, old, new))
        if kept != dict(new.kept_targets):
            changed = copy_of(new)
            changed.kept_targets.clear()
            changed.kept_targets.update(kept)
            found.append(changed)
    return found


def target_of(service: Service, key: str, task: Task, named: int) -> int:
    """Return the port at which a route or a published port reaches the task, given the one that it names."""
    kept = service.kept_targets.get(key, named)
    return kept if named and _listens(task, kept) and not _listens(task, named) else named


def wrong_target(view: View, service: Service) -> str:
    """Say on which named port the service's tasks do not listen, if a kept one serves in its place."""
    if not service.kept_targets:
        return ""
    tasks = _serving(view, service)
    for key, target in _targets(view, service).items():
        for task in tasks:
            named = _resolved(target, task)
            if (kept := target_of(service, key, task, named)) != named:
                return (
                    f"its tasks do not listen on port {named}, so requests still go to port {kept}. "
                    "If the new port is right, set deploy.update_config.x-listen-timeout (--update-listen-timeout) to 0"
                )
    return ""


def _is_exempt(view: View, service: Service) -> bool:
    """Say whether the check is turned off, or other programs than the service's own may listen on its ports."""
    update = service.spec.update
    if update.HasField("listen_timeout") and not duration_ns(update.listen_timeout):
        return True
    return uses_host_network(service.spec.task) or bool(view.services_in_network(sharing(name_of(service))))


def _to_keep(view: View, old: Service, new: Service) -> Iterator[tuple[str, int]]:
    if old.spec == new.spec:
        yield from old.kept_targets.items()
        return
    if not old.kept_targets and release_of(old.spec) != release_of(new.spec):
        return
    before = _targets(view, old)
    for key, target in _targets(view, new).items():
        if key not in old.kept_targets and before.get(key, target) == target:
            continue
        tasks = _serving(view, new)
        if any(_listens(task, _resolved(target, task)) for task in tasks):
            continue
        earlier = ((task, _resolved(before.get(key, target), task)) for task in tasks)
        kept = min((port for task, port in earlier if _listens(task, port)), default=old.kept_targets.get(key, target))
        if kept != target:
            yield key, kept


def _targets(view: View, service: Service) -> dict[str, int]:
    """Return the target ports that the service names, by route id or published port."""
    ports = (port for port in service.spec.endpoint.ports if port.publish_mode != port.PUBLISH_MODE_HOST)
    numbered = (port for port in ports if port.published_port and port.protocol == port.PROTOCOL_TCP)
    found = {port_key(port): port.target_port for port in numbered}
    for effective in declared(view, service, with_labels=reads_labels(view)).routes:
        if not effective.route.HasField("redirect"):
            found[effective.id] = _OF_IMAGE if effective.takes_image_port else effective.route.port
    return found


def _serving(view: View, service: Service) -> list[Task]:
    release = release_of(service.spec)
    serving = filter(is_serving, view.tasks_of_service(service.id).values())
    return [task for task in serving if not view.node_is_gone(task.node_id) and release_of_task(task) == release]


def _resolved(target: int, task: Task) -> int:
    if target != _OF_IMAGE:
        return target
    report = task.status.container.image_port
    return report.confirmed or (report.exposed if _listens(task, report.exposed) else HTTP_PORT)


def _listens(task: Task, port: int) -> bool:
    sockets = task.status.container.sockets
    return port in sockets.ports and port not in sockets.closed_ports
