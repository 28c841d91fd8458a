"""Making the next snapshot: objects are put and deleted, and the indexes are kept up to date."""

from collections.abc import Callable, Iterable, Mapping
from typing import TypeVar

from immutables import Map
from swarm_api.kinds import KINDS, Stored, is_leaving, name_of
from swarm_api.node_claims import hostname_of, machine_hostname
from swarm_api.objects_pb2 import (
    OBJECT_KIND_CLUSTER,
    OBJECT_KIND_TASK,
    Cluster,
    Network,
    Node,
    Service,
    Task,
    Volume,
)
from swarm_api.states import is_standalone, is_wanted
from swarm_api.store_pb2 import RememberedRequest
from swarm_api.types_pb2 import (
    NODE_STATE_UNKNOWN,
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
)

from swarm_manager.core.state.footprints import recounted
from swarm_manager.core.state.node_resources import NO_LOAD, NodeLoad, add_task, facts_of
from swarm_manager.core.state.objects import (
    claimed_address,
    is_assigned,
    is_live,
    mentions_routes,
    named_auth_hosts,
    networks_of_service,
    node_ports,
    published_ports,
)
from swarm_manager.core.state.snapshot import VIEW_FIELDS, Snapshot, View
from swarm_manager.core.state.times import SECOND_NS
from swarm_manager.core.state.trail import Trail

V = TypeVar("V")
#: How long an address stays free after a task: its container may still be stopping, and others may remember it.
ADDRESS_REST_NS = 10 * SECOND_NS
Indexed = TypeVar("Indexed", Node, Service, Volume)


class Transaction(View):
    """A copy of a view, made in constant time. Changes to it do not reach the view."""

    __slots__ = ()

    def __init__(self, base: View) -> None:
        for name in VIEW_FIELDS:
            setattr(self, name, getattr(base, name))

    def snapshot(self, index: int) -> Snapshot:
        """The present state as the snapshot at `index`."""
        done = Snapshot.__new__(Snapshot)  # its constructor would first create an empty map for every field
        for name in VIEW_FIELDS:
            object.__setattr__(done, name, getattr(self, name))
        object.__setattr__(done, "index", index)
        object.__setattr__(done, "_frozen", True)
        return done

    def put(self, kind: int, obj: Stored) -> None:
        """Store the object under its id. The caller must not change it afterwards."""
        object_id: str = obj.id
        old = self.get(kind, object_id)
        self._store(kind, object_id, obj)
        self._index(kind, object_id, old, obj)

    def delete(self, kind: int, object_id: str) -> None:
        """Remove the object; do nothing when there is none."""
        old = self.get(kind, object_id)
        if old is None:
            return
        self._store(kind, object_id, None)
        self._index(kind, object_id, old, None)

    def assign_tasks(self, tasks_by_node: Mapping[str, Mapping[str, Task]]) -> None:
        """Store tasks that had no node and are assigned now; they come by node, then by id.

        All belong to one service and reserve the same. The result is that of a `put` each, at a fraction of the cost.
        """
        loads: dict[str, NodeLoad] = {}
        assigned: dict[str, Task] = {}
        for node_id, tasks in tasks_by_node.items():
            assigned.update(tasks)
            loads[node_id] = add_task(self.load_of(node_id), next(iter(tasks.values())), len(tasks))
        if not assigned:
            return
        service_id = next(iter(assigned.values())).service_id
        self._note_tasks_of(service_id)
        self.tasks = self.tasks.update(assigned)
        self.tasks_by_service = self.tasks_by_service.set(
            service_id, self.tasks_of_service(service_id).update(assigned)
        )
        self.tasks_by_node = self.tasks_by_node.update(
            {node_id: self.tasks_on_node(node_id).update(tasks) for node_id, tasks in tasks_by_node.items()}
        )
        attached = ((a.network_id, task) for task in assigned.values() for a in task.networks)
        self.tasks_by_network = _merged(self.tasks_by_network, attached)
        self.loads = self.loads.update(loads)
        if len(assigned) == len(self.unassigned):  # every waiting task got a node
            self.unassigned = Map()
            return
        with self.unassigned.mutate() as unassigned:
            for task_id in assigned:
                unassigned.pop(task_id, None)
            self.unassigned = unassigned.finish()

    def add_tasks(self, tasks: Mapping[str, Task]) -> None:
        """Store tasks, by id, that are not there yet. Same result as a `put` for each, at a fraction of the cost."""
        waiting: dict[str, Task] = {}
        assigned: list[Task] = []
        attached: list[Task] = []
        for task_id, task in tasks.items():  # a good part of a restart: it reads each state once
            if not is_wanted(task):
                self._count_task(None, task)
            state = task.status.state
            if state >= TASK_STATE_COMPLETE:
                continue
            if state < TASK_STATE_ASSIGNED:
                waiting[task_id] = task
            elif task.node_id:
                assigned.append(task)
            if task.networks:
                attached.append(task)
        for service_id in {task.service_id for task in tasks.values()}:
            self._note_tasks_of(service_id)
        self.tasks = self.tasks.update(tasks)
        self.tasks_by_service = _merged(self.tasks_by_service, ((t.service_id, t) for t in tasks.values()))
        self.tasks_by_node = _merged(self.tasks_by_node, ((t.node_id, t) for t in tasks.values() if t.node_id))
        self.unassigned = self.unassigned.update(waiting)
        self._add_loads(assigned)
        self._add_attachments(attached)

    def _add_loads(self, tasks: Iterable[Task]) -> None:
        loads: dict[str, NodeLoad] = {}
        for task in tasks:
            node_id = task.node_id
            loads[node_id] = add_task(loads.get(node_id) or self.load_of(node_id), task, 1)
        self.loads = self.loads.update(loads)

    def _add_attachments(self, tasks: Iterable[Task]) -> None:
        attached = [(a.network_id, claimed_address(a), task) for task in tasks for a in task.networks]
        self.tasks_by_network = _merged(self.tasks_by_network, ((network, task) for network, _, task in attached))
        owners: dict[str, dict[str, str]] = {}
        for network_id, address, task in attached:
            if address:
                owners.setdefault(network_id, {})[address] = f"task/{task.id}"
        self.addresses = self.addresses.update(
            {network_id: self.used_addresses(network_id).update(new) for network_id, new in owners.items()}
        )
        self.last_addresses = self.last_addresses.update({n: a for n, a, _ in attached if a})

    def remember(self, request: RememberedRequest) -> None:
        """Add a request to the remembered ones."""
        self.requests = self.requests.set(request.request_id, request)
        self.request_order = self.request_order.set(self.next_request, request.request_id)
        self.next_request += 1

    def forget_requests(self, limit: int) -> None:
        """Drop the oldest requests beyond `limit`."""
        while self.next_request - self.first_request > limit:
            self.requests = self.requests.delete(self.request_order[self.first_request])
            self.request_order = self.request_order.delete(self.first_request)
            self.first_request += 1

    def _store(self, kind: int, object_id: str, obj: Stored | None) -> None:
        if kind == OBJECT_KIND_CLUSTER:
            self.cluster = obj if isinstance(obj, Cluster) else None
            return
        plural = KINDS[kind].plural
        objects = getattr(self, plural)
        setattr(self, plural, objects.delete(object_id) if obj is None else objects.set(object_id, obj))
        if kind != OBJECT_KIND_TASK:
            self.trail = Trail(self.trail, plural, object_id)

    def _note_tasks_of(self, service_id: str) -> None:
        self.trail = Trail(self.trail, "tasks_by_service", service_id)

    def _index(self, kind: int, object_id: str, old: Stored | None, new: Stored | None) -> None:
        if isinstance(new or old, Task):
            self._index_task(old, new)  # type: ignore[arg-type]  # both are tasks or None
            return
        self.footprints = recounted(self.footprints, old, new)
        if KINDS[kind].unique_names:
            self._index_name(kind, object_id, old, new)
        if isinstance(new or old, Service):
            self._index_service(old, new)  # type: ignore[arg-type]  # both are services or None
        elif isinstance(new or old, Network):
            self._index_network(old, new)  # type: ignore[arg-type]  # both are networks or None
        elif isinstance(new or old, Node):
            self._index_node(object_id, old, new)  # type: ignore[arg-type]  # both are nodes or None
        elif isinstance(new or old, Volume):
            self._index_volume(old, new)  # type: ignore[arg-type]  # both are volumes or None

    def _index_volume(self, old: Volume | None, new: Volume | None) -> None:
        self.volumes_by_heir = _index_sets(self.volumes_by_heir, old, new, lambda v: {v.anonymous.heir} - {""})

    def _index_node(self, node_id: str, old: Node | None, node: Node | None) -> None:
        self.nodes_by_hostname = _index_sets(
            self.nodes_by_hostname, old, node, lambda known: {hostname_of(known), machine_hostname(known)}
        )
        self.nodes_by_overlay_key = _index_sets(
            self.nodes_by_overlay_key, old, node, lambda known: {known.description.overlay_key.hex()} - {""}
        )
        if node is not None and node.status.state == NODE_STATE_UNKNOWN:
            self.unreported = self.unreported.set(node_id, node)
        elif node_id in self.unreported:
            self.unreported = self.unreported.delete(node_id)
        facts = None if node is None else facts_of(node)
        self.facts = self.facts.delete(node_id) if facts is None else self.facts.set(node_id, facts)
        if facts is not None and (facts.has_full_disk or facts.has_network_faults):
            self.degraded = self.degraded.set(node_id, facts)
        elif node_id in self.degraded:
            self.degraded = self.degraded.delete(node_id)

    def _index_name(self, kind: int, object_id: str, old: Stored | None, new: Stored | None) -> None:
        before = "" if old is None or is_leaving(old) else f"{KINDS[kind].noun}/{name_of(old)}"
        after = "" if new is None or is_leaving(new) else f"{KINDS[kind].noun}/{name_of(new)}"
        if before == after:
            return
        if before and self.names.get(before) == object_id:
            self.names = self.names.delete(before)
        if after:
            self.names = self.names.set(after, object_id)

    def _index_service(self, old: Service | None, new: Service | None) -> None:
        self.services_by_network = _index_sets(self.services_by_network, old, new, networks_of_service)
        self.dependents = _index_sets(
            self.dependents, old, new, lambda service: {needed.service for needed in service.spec.depends_on}
        )
        service_id = (new or old).id  # type: ignore[union-attr]  # one of them is set
        self.services_by_port = _index_sets(self.services_by_port, old, new, node_ports)
        self.services_by_auth_host = _index_sets(self.services_by_auth_host, old, new, named_auth_hosts)
        if new is not None and mentions_routes(new):
            self.route_services = self.route_services.set(service_id, new)
        elif service_id in self.route_services:
            self.route_services = self.route_services.delete(service_id)
        before = {} if old is None else published_ports(old)
        after = {} if new is None else published_ports(new)
        if before != after:
            for key in before.keys() - after.keys():
                if self.published.get(key) == service_id:
                    self.published = self.published.delete(key)
            for key in after.keys() - before.keys():
                self.published = self.published.set(key, service_id)
        old_vips, new_vips = (
            () if one is None else tuple((vip.network_id, vip.address) for vip in one.endpoint.virtual_ips)
            for one in (old, new)
        )
        self._index_addresses(f"vip/{service_id}", old_vips, new_vips)

    def _index_network(self, old: Network | None, new: Network | None) -> None:
        network_id = (new or old).id  # type: ignore[union-attr]  # one of them is set
        leaving = self.leaving_networks - {network_id}
        self.leaving_networks = leaving | {network_id} if new is not None and new.pending_delete else leaving
        if new is None and network_id in self.freed_addresses:
            self.freed_addresses = self.freed_addresses.delete(network_id)
        if new is None and network_id in self.last_addresses:
            self.last_addresses = self.last_addresses.delete(network_id)
        before = {} if old is None else dict(old.gateways)
        after = {} if new is None else dict(new.gateways)
        if before == after:
            return
        changed = (n for n in before.keys() | after.keys() if before.get(n) != after.get(n))
        for node_id in sorted(changed, key=lambda n: (after.get(n, ""), n)):  # the order decides on `last_addresses`
            self._index_addresses(
                f"gateway/{node_id}",
                ((network_id, before[node_id]),) if node_id in before else (),
                ((network_id, after[node_id]),) if node_id in after else (),
            )

    def _count_task(self, old: Task | None, new: Task | None) -> None:
        old = None if old is None or is_wanted(old) else old
        new = None if new is None or is_wanted(new) else new
        if old is not None or new is not None:
            self.footprints = recounted(self.footprints, old, new)

    def _index_task(self, old: Task | None, new: Task | None) -> None:
        self._count_task(old, new)
        if old is not None and (new is None or new.node_id != old.node_id) and old.node_id:
            self.tasks_by_node = _remove_task(self.tasks_by_node, old.node_id, old.id)
        if new is None:
            assert old is not None
            self.tasks_by_service = _remove_task(self.tasks_by_service, old.service_id, old.id)
            self._note_tasks_of(old.service_id)
        else:
            self.tasks_by_service = _add_task(self.tasks_by_service, new.service_id, new)
            self._note_tasks_of(new.service_id)
            if new.node_id:
                self.tasks_by_node = _add_task(self.tasks_by_node, new.node_id, new)
        old = old if old is not None and is_live(old) else None
        new = new if new is not None and is_live(new) else None
        if new is not None and not is_assigned(new):
            self.unassigned = self.unassigned.set(new.id, new)
        elif old is not None and not is_assigned(old):
            self.unassigned = self.unassigned.delete(old.id)
        self._index_load(old, new)
        self._index_attachments(old, new)

    def _index_load(self, old: Task | None, new: Task | None) -> None:
        before = old.node_id if old is not None and is_assigned(old) else ""
        after = new.node_id if new is not None and is_assigned(new) else ""
        if before == after and (new is None or not is_standalone(new)):
            return  # what any other task reserves never changes, as its spec does not
        if before and old is not None:
            load = add_task(self.loads.get(before, NO_LOAD), old, -1)
            self.loads = self.loads.set(before, load) if load != NO_LOAD else self.loads.delete(before)
        if after and new is not None:
            self.loads = self.loads.set(after, add_task(self.loads.get(after, NO_LOAD), new, 1))

    def _index_attachments(self, old: Task | None, new: Task | None) -> None:
        before = () if old is None else tuple((a.network_id, claimed_address(a)) for a in old.networks)
        after = () if new is None else tuple((a.network_id, claimed_address(a)) for a in new.networks)
        if not before and not after:
            return
        task_id = (new or old).id  # type: ignore[union-attr]  # one of them is set
        if before != after:
            for network_id, address in before:
                self.tasks_by_network = _remove_task(self.tasks_by_network, network_id, task_id)
                if address and (network_id, address) not in after:
                    self._note_freed(network_id, address)
            self._index_addresses(f"task/{task_id}", before, after)
        if new is not None:
            for network_id, _ in after:
                self.tasks_by_network = _add_task(self.tasks_by_network, network_id, new)

    def _note_freed(self, network_id: str, address: str) -> None:
        """Let an address rest, and forget those that have rested."""
        freed = self.freed_addresses.get(network_id) or Map()
        if len(freed).bit_count() == 1:  # only when their number has doubled, or the end of many tasks is quadratic
            freed = Map({resting: at_ns for resting, at_ns in freed.items() if at_ns > self.clock_ns - ADDRESS_REST_NS})
        self.freed_addresses = self.freed_addresses.set(network_id, freed.set(address, self.clock_ns))

    def _index_addresses(self, owner: str, old: tuple[tuple[str, str], ...], new: tuple[tuple[str, str], ...]) -> None:
        if old == new:
            return
        for network_id, address in old:
            used = self.used_addresses(network_id)
            if used.get(address) == owner:
                self.addresses = _set_unless_empty(self.addresses, network_id, used.delete(address))
        for network_id, address in new:
            if address:
                self.addresses = self.addresses.set(network_id, self.used_addresses(network_id).set(address, owner))
                self.last_addresses = self.last_addresses.set(network_id, address)


def _add_task(index: Map[str, Map[str, Task]], key: str, task: Task) -> Map[str, Map[str, Task]]:
    members = index.get(key)
    return index.set(key, Map({task.id: task}) if members is None else members.set(task.id, task))


def _remove_task(index: Map[str, Map[str, Task]], key: str, task_id: str) -> Map[str, Map[str, Task]]:
    members = index.get(key)
    if members is None or task_id not in members:
        return index
    return _set_unless_empty(index, key, members.delete(task_id))


def _merged(index: Map[str, Map[str, Task]], pairs: Iterable[tuple[str, Task]]) -> Map[str, Map[str, Task]]:
    added: dict[str, dict[str, Task]] = {}
    for key, task in pairs:
        added.setdefault(key, {})[task.id] = task
    return index.update({key: (index.get(key) or Map()).update(tasks) for key, tasks in added.items()})


def _set_unless_empty(index: Map[str, Map[str, V]], key: str, members: Map[str, V]) -> Map[str, Map[str, V]]:
    return index.set(key, members) if members else index.delete(key)


def _index_sets(
    index: Map[str, frozenset[str]],
    old: Indexed | None,
    new: Indexed | None,
    keys_of: Callable[[Indexed], set[str]],
) -> Map[str, frozenset[str]]:
    """An index from each key of an object to the objects that have it."""
    before = set() if old is None else keys_of(old)
    after = set() if new is None else keys_of(new)
    for key in before - after:
        rest = index.get(key, frozenset()) - {old.id}  # type: ignore[union-attr]  # it had the key
        index = index.set(key, rest) if rest else index.delete(key)
    for key in after - before:
        index = index.set(key, index.get(key, frozenset()) | {new.id})  # type: ignore[union-attr]  # it has the key
    return index
