"""Puts off what a write removes, until the tasks that come with it work.

A write is decided and checked as if it removed everything at once, so nothing that is kept can get it refused. Then
`defer_removals` notes in `Service.retiring` which routes, ports and names still serve, and lets pruned services run on.
The planner does the rest (`retiring`).
"""

from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.kinds import SERVICE, name_of
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import Retiring, Service
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.spec.modes import is_job
from swarm_api.spec.networks import is_network, shared_service, uses_host_network
from swarm_api.spec.project_folders import open_folders
from swarm_api.spec.stack_parts import mounted_by
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_standalone
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import Mount, NetworkAttachmentConfig, PortConfig

from swarm_manager.core.access.changes import state_after
from swarm_manager.core.data.copies import records_of
from swarm_manager.core.data.overlap import contested_data
from swarm_manager.core.orchestrate.removals.retiring import give_way
from swarm_manager.core.orchestrate.specs.spec_changes import host_ports_of, is_replacing, is_switched_off
from swarm_manager.core.quotas import quotas_of
from swarm_manager.core.routes.declared import EffectiveRoute, namespace_around
from swarm_manager.core.routes.kept import routes_to_keep
from swarm_manager.core.routes.own_router import routing_ports
from swarm_manager.core.routes.ownership import namespace_of
from swarm_manager.core.routes.table import route_table
from swarm_manager.core.state.objects import (
    copy_of,
    named_attachments,
    networks_of_service,
    node_ports,
    port_key,
    published_ports,
    stack_of,
    was_proven,
)
from swarm_manager.core.state.retiring import retiring_services, service_at_port
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction


class _Write(NamedTuple):
    """A write, as far as it concerns one namespace."""

    before: View
    after: View  # with all removals done
    written: list[Service]
    starting: list[Service]  # those of them that get new tasks
    is_deploy: bool


def defer_removals(view: View, change_set: ChangeSet, deployed_stack: str, now: Timestamp) -> list[Service]:
    """Return the services to store in place of the write's own versions, or in addition to them."""
    changes = (change for change in change_set.changes if change.kind == SERVICE.number and not change.delete)
    by_namespace: dict[str, list[Service]] = {deployed_stack: []} if deployed_stack else {}
    for service in (change.object.service for change in changes):
        if not (is_standalone(service) or service.spec.task.one_off):
            by_namespace.setdefault(_namespace(service), []).append(service)
    found: list[Service] = []
    for namespace, written in by_namespace.items():
        earlier = [service for service in retiring_services(view) if _namespace(service) == namespace]
        starting = [service for service in written if _gets_new_tasks(view.services.get(service.id), service)]
        if earlier or (starting and any(service.id in view.services for service in written)):
            after = _without_retiring(state_after(view, change_set), earlier)
            write = _Write(view, after, written, starting, is_deploy=namespace == deployed_stack)
            found += _deferred(write, namespace, earlier, now)
    return found


def without_kept_ports(service: Service, ports: Iterable[PortConfig]) -> Service:
    """Return the service with these ports closed, as far as they only wait for their removal."""
    closed, changed = set(map(port_key, ports)), copy_of(service)
    for port in service.retiring.ports:
        if port_key(port) in closed:
            changed.retiring.ports.remove(port)
    return changed


def _namespace(service: Service) -> str:
    return namespace_around(stack_of(service), name_of(service))


def _gets_new_tasks(old: Service | None, new: Service) -> bool:
    if new.pending_delete or is_switched_off(new.spec):
        return False
    if old is None or is_switched_off(old.spec) or is_replacing(old.spec, new.spec):
        return True
    return old.job_iteration != new.job_iteration or old.restart_asked_at != new.restart_asked_at


def _without_retiring(view: View, services: list[Service]) -> View:
    txn = Transaction(view)
    for service in (copy_of(view.services[known.id]) for known in services):
        service.pending_delete |= service.retiring.pruned
        service.ClearField("retiring")
        txn.put(SERVICE.number, service)
    return txn


def _deferred(write: _Write, namespace: str, earlier: list[Service], now: Timestamp) -> Iterator[Service]:
    before, after = write.before, write.after
    old_routes = _routes_of(before, namespace)
    ids = {service.id for service in (*write.written, *earlier)} | {route.service_id for route in old_routes}
    concerned = [before.services[key] for key in sorted(ids) if key in before.services]
    keepers = {old.id for old in concerned if _may_keep(write, old, earlier)}
    routes = routes_to_keep(old_routes, _routes_of(after, namespace), keepers, adds=bool(write.starting))
    for old in concerned:
        service = copy_of(after.services[old.id])
        kept = _kept(write, old, routes.get(old.id, Retiring())) if old.id in keepers else Retiring()
        if kept != Retiring() and (awaited := _awaited(write, old, earlier)):
            kept.awaited.extend(sorted(awaited))
            kept.heirs[:] = sorted(awaited.intersection(kept.heirs) - {old.id})
            kept.asked_at.CopyFrom(old.retiring.asked_at if old.HasField("retiring") and not write.is_deploy else now)
            service.retiring.CopyFrom(kept)
            service.pending_delete = False
            give_way(after, service)
            # Their new specs have no versions yet, so their old tasks would pass for new ones.
            unready = {heir.id for heir in write.starting if heir.id in kept.heirs}
            service.retiring.unready_heirs[:] = sorted(unready.union(service.retiring.unready_heirs))
        if service.HasField("retiring") or old.HasField("retiring"):
            yield service


def _routes_of(view: View, namespace: str) -> list[EffectiveRoute]:
    return [route for route in route_table(view).unresolved if namespace_of(route) == namespace]


def _awaited(write: _Write, old: Service, earlier: list[Service]) -> set[str]:
    """Return the services to wait for. A deploy takes over those of the unfinished deploys before it."""
    starting = {service.id for service in write.starting}
    if not write.is_deploy:
        return {*old.retiring.awaited, *(starting & {old.id})} or starting
    unfinished = filter(None, (write.after.services.get(key) for known in earlier for key in known.retiring.awaited))
    return starting | {other.id for other in unfinished if not (other.pending_delete or is_switched_off(other.spec))}


def _may_keep(write: _Write, old: Service, earlier: list[Service]) -> bool:
    """Say whether the service has worked, and still has tasks after the write."""
    if old.pending_delete or is_job(old.spec) or is_standalone(old):
        return False
    if not (old.HasField("retiring") or any(map(was_proven, write.before.tasks_of_service(old.id).values()))):
        return False
    if not write.after.services[old.id].pending_delete:
        return True
    if not write.is_deploy and any(service.id == old.id and service.pending_delete for service in write.written):
        return False
    if not old.retiring.pruned and (not write.starting or _would_pile_up(write.before, old, earlier)):
        return False
    return not _is_needed(write, old)


def _would_pile_up(view: View, pruned: Service, earlier: list[Service]) -> bool:
    """Say whether failed deploys could go ever further beyond a quota, which takes pruned services as removed."""
    has_quota = any(is_in(quota.namespace, name_of(pruned)) for quota in quotas_of(view))
    return has_quota and any(service.retiring.pruned for service in earlier)


def _is_needed(write: _Write, pruned: Service) -> bool:
    """Say whether the write gives something of a pruned service to others, and the two cannot share it."""
    after = write.after
    if after.named(SERVICE, name_of(pruned)) is not None or networks_of_service(pruned) & after.leaving_networks:
        return True
    if any(port_key(port) in after.published for port in host_ports_of(pruned.spec)):
        return True
    if node_ports(pruned).intersection(routing_ports(after)) and route_table(after).routes:
        return True
    for new in write.starting:
        had = write.before.services.get(new.id, Service()).spec
        if _takes_data(after, pruned, had, new.spec) and not _can_wait_for_data(write, pruned, new):
            return True
        if _exclusive(new.spec) & _exclusive(pruned.spec):
            return True
    return False


def _can_wait_for_data(write: _Write, pruned: Service, heir: Service) -> bool:
    """Say whether the heir can be prepared while the pruned service runs."""
    if heir.id in pruned.retiring.data_heirs:
        return True
    is_new = write.is_deploy and heir.id not in write.before.services
    return is_new and not is_job(heir.spec) and not stops_on_disconnect(pruned.spec.task)


def _data_heirs(write: _Write, pruned: Service) -> list[str]:
    created = {service.id for service in write.starting if service.id not in write.before.services}
    services = filter(None, map(write.after.services.get, sorted(created.union(pruned.retiring.data_heirs))))
    staying = (service for service in services if not service.pending_delete)
    return [heir.id for heir in staying if _takes_data(write.after, pruned, ServiceSpec(), heir.spec)]


def _exclusive(spec: ServiceSpec) -> set[tuple[str, str]]:
    """Return what a service may not be able to share, although the scheduler would let it."""
    addresses = {(joined.target, address) for joined in spec.task.networks for address in joined.addresses}
    devices = {("device", device.host_path) for device in spec.task.container.devices}
    is_guest = uses_host_network(spec.task) or shared_service(spec.task)  # no spec tells which ports it opens there
    namespaces = {("network", joined.target) for joined in spec.task.networks if is_guest}
    return addresses | devices | namespaces


def _takes_data(view: View, pruned: Service, had: ServiceSpec, spec: ServiceSpec) -> bool:
    """Say whether the spec has a new mount of data that the pruned service writes."""
    gained = ServiceSpec()
    mounts = gained.task.container.mounts
    mounts.extend(mount for mount in spec.task.container.mounts if mount not in had.task.container.mounts)
    if not mounts:
        return False
    for mount in mounts:
        mount.read_only = False  # a copy must not miss later writes
    if contested_data(gained.task, pruned.spec.task):
        return True
    anonymous = (name_of(volume) for volume in view.volumes.values() if volume.anonymous.service == name_of(pruned))
    folders = (mount for mount in open_folders(pruned.spec.task.container) if not mount.read_only)
    of_folders = (name_of(volume) for mount in folders for volume in records_of(view, mount))
    if any(map(mounted_by([gained]), (*_written_volumes(pruned.spec), *anonymous, *of_folders))):
        return True
    return bool(_written_volumes(pruned.spec)) and any(map(mounted_by([pruned.spec]), _written_volumes(gained)))


def _written_volumes(spec: ServiceSpec) -> list[str]:
    volumes = (mount for mount in spec.task.container.mounts if mount.type == Mount.TYPE_VOLUME)
    return [mount.source for mount in volumes if mount.source and not mount.read_only]


def _kept(write: _Write, old: Service, with_routes: Retiring) -> Retiring:
    new = write.after.services[old.id]
    kept = copy_of(with_routes)
    kept.pruned = new.pending_delete
    if kept.pruned:
        kept.data_heirs.extend(_data_heirs(write, old))
    kept.ports.extend(_kept_ports(write, old, new))
    kept.heirs.extend(filter(None, (write.after.published.get(port_key(port)) for port in kept.ports)))
    attachments = named_attachments(old) if write.starting else old.retiring.networks
    kept.networks.extend(_dropped_names(attachments, () if kept.pruned else new.spec.task.networks))
    return kept


def _kept_ports(write: _Write, old: Service, new: Service) -> Iterator[PortConfig]:
    written = next((service for service in write.written if service.id == old.id), old)  # a user may have closed some
    ports = {port_key(port): port for port in written.retiring.ports}
    if write.starting:
        ports |= published_ports(old)
    present = [] if new.pending_delete else list(new.spec.endpoint.ports)
    named_before = set(map(port_key, old.spec.endpoint.ports))
    for key, port in ports.items():
        alike = [other for other in present if (other.target_port, other.protocol) == (port.target_port, port.protocol)]
        keeps_number = key not in named_before and any(not other.published_port for other in alike)
        if keeps_number or any(port_key(other) == key for other in present):
            continue
        server = service_at_port(write.before, key)
        if server is None or server.id != old.id:
            continue
        if heir := write.after.services.get(write.after.published.get(key, "")):
            alike.append(published_ports(heir)[key])
        kept = copy_of(port)
        kept.host_ip = max(other.host_ip for other in (port, *alike))  # a limit to loopback acts at once
        yield kept


def _dropped_names(
    before: Collection[NetworkAttachmentConfig], after: Collection[NetworkAttachmentConfig]
) -> Iterator[NetworkAttachmentConfig]:
    for network_id in sorted({joined.target for joined in before if is_network(joined.target)}):
        present = [joined for joined in after if joined.target == network_id]
        aliases = {alias for joined in before if joined.target == network_id for alias in joined.aliases}
        aliases -= {alias for joined in present for alias in joined.aliases}
        if aliases or not present:
            yield NetworkAttachmentConfig(target=network_id, aliases=sorted(aliases))
