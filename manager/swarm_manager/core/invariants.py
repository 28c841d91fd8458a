"""What holds after each commit. Tests and simulations assert it.

`violations` is empty at every index, `unsettled` after the planner has nothing more to do, and `backward_steps` and
`early_starts` between any two indexes.
"""

import ipaddress
import itertools
from collections import Counter
from collections.abc import Iterator

from swarm_api.kinds import KINDS, Stored, is_leaving, name_of
from swarm_api.objects_pb2 import Network, Task
from swarm_api.spec.networks import is_macvlan
from swarm_api.states import state_name
from swarm_api.types_pb2 import (
    TASK_STATE_RUNNING,
)

from swarm_manager.core.allocate.addresses import address_number, pool_range
from swarm_manager.core.allocate.fixed_addresses import chosen_addresses
from swarm_manager.core.data.silent_engines import is_beyond_control
from swarm_manager.core.state.objects import claimed_address, is_assigned, is_live, published_ports
from swarm_manager.core.state.snapshot import VIEW_FIELDS, Snapshot, View
from swarm_manager.core.state.transaction import Transaction


def violations(view: View) -> list[str]:
    """What is wrong with the state, one sentence each."""
    return [
        *_slots(view),
        *_addresses(view),
        *_gateways(view),
        *_subnets(view),
        *_vnis(view),
        *_names(view),
        *_ports(view),
    ]


def unsettled(view: View) -> list[str]:
    """Tasks that the planner should have replaced, one sentence each."""
    return [
        f"Task {task.id} is wanted on node {task.node_id}, which does not exist."
        for task in view.tasks.values()
        if is_assigned(task) and is_live(task) and _is_wanted(task) and task.node_id not in view.nodes
    ]


def backward_steps(old: View, new: View) -> list[str]:
    """Tasks whose state went backwards from one snapshot to a later one, one sentence each."""
    found = []
    for task in new.tasks.values():
        before = old.tasks.get(task.id, task)
        if task.desired_state < before.desired_state:
            found.append(f"The desired state of task {task.id} went back to {state_name(task.desired_state)}.")
        if task.status.state < before.status.state:
            found.append(f"The observed state of task {task.id} went back to {state_name(task.status.state)}.")
    return found


def early_starts(old: View, new: View) -> list[str]:
    """Tasks that were allowed to run while another one of their slot was still being stopped, one sentence each.

    What runs on a node that is down or gone cannot be waited for. A task that missed its turn never started.
    """

    def is_stopping(task: Task) -> bool:
        is_held = is_live(task) and is_assigned(task) and not is_beyond_control(new, task)
        return is_held and not _is_wanted(task) and task.turn != Task.TURN_MISSED

    def is_released(task: Task | None) -> bool:
        return task is not None and task.desired_state >= TASK_STATE_RUNNING

    return [
        f"Task {task.id} was allowed to run before task {other.id} of its slot had stopped."
        for task in new.tasks.values()
        if task.desired_state == TASK_STATE_RUNNING and not is_released(old.tasks.get(task.id))
        for other in new.tasks_of_service(task.service_id).values()
        if other.id != task.id and _slot_of(other) == _slot_of(task) and is_stopping(other)
    ]


def index_drift(view: View) -> list[str]:
    """The names of indexes that differ from what the objects say."""
    fresh = Transaction(Snapshot())
    for kind in KINDS:
        for obj in view.all_of(kind):
            fresh.put(kind, obj)
    not_indexes = (
        "clock_ns",
        "wall_ahead_ns",
        "requests",
        "request_order",
        "first_request",
        "next_request",
        "index",
        "last_addresses",
        "freed_addresses",
        "audit",
        "events",
        "trail",
    )
    return [name for name in VIEW_FIELDS if name not in not_indexes and getattr(view, name) != getattr(fresh, name)]


def _slot_of(task: Task) -> tuple[str, int, str]:
    return (task.service_id, task.slot, "" if task.slot else task.node_id)


def _is_wanted(task: Task) -> bool:
    return task.desired_state <= TASK_STATE_RUNNING


def _slots(view: View) -> Iterator[str]:
    slots: dict[tuple[str, int, str], list[Task]] = {}
    for task in view.tasks.values():
        if _is_wanted(task):
            slots.setdefault(_slot_of(task), []).append(task)
    for key, tasks in slots.items():
        if len(tasks) > 2:
            yield f"Slot {key} has {len(tasks)} wanted tasks."
        elif len(tasks) == 2 and tasks[0].replaces != tasks[1].id and tasks[1].replaces != tasks[0].id:
            yield f"Slot {key} has two wanted tasks, and neither replaces the other."


def _addresses(view: View) -> Iterator[str]:
    for network in view.networks.values():
        allocated = list(_allocated(view, network))
        for address, count in Counter(allocated).items():
            if count > 1:
                yield f"The address {address} of network {network.id} was allocated {count} times."
        if not network.subnet:
            continue
        span = pool_range(network)
        chosen = {chosen_addresses(task.spec, network.id)[0] for task in view.tasks_in_network(network.id).values()}
        left_to_engines = [ipaddress.IPv4Network(part) for part in network.attachable_ranges.values()]
        for address in allocated:
            if address_number(address) not in span and address not in chosen:
                yield f"The address {address} is outside the range of network {network.id}."
            if any(ipaddress.IPv4Address(address) in part for part in left_to_engines):
                yield f"The address {address} of network {network.id} is one that a node gives to plain containers."


def _gateways(view: View) -> Iterator[str]:
    for task in view.tasks.values():
        if is_assigned(task) and is_live(task) and task.node_id in view.nodes:
            for attachment in task.networks:
                network = view.networks.get(attachment.network_id)
                if network is not None and not is_macvlan(network.spec) and task.node_id not in network.gateways:
                    yield f"Task {task.id} is on node {task.node_id}, which has no gateway in network {network.id}."


def _allocated(view: View, network: Network) -> Iterator[str]:
    yield from network.gateways.values()
    for service in view.services.values():
        yield from (v.address for v in service.endpoint.virtual_ips if v.network_id == network.id)
    for task in view.tasks.values():
        if is_live(task):
            yield from (a.address for a in task.networks if a.network_id == network.id and claimed_address(a))


def _subnets(view: View) -> Iterator[str]:
    subnets = sorted(ipaddress.IPv4Network(n.subnet) for n in view.networks.values() if n.subnet)
    for one, other in itertools.pairwise(subnets):
        if one.overlaps(other):
            yield f"The subnets {one} and {other} overlap."


def _vnis(view: View) -> Iterator[str]:
    for vni, count in Counter(n.vni for n in view.networks.values() if n.vni).items():
        if count > 1:
            yield f"The VXLAN id {vni} was allocated {count} times."


def _names(view: View) -> Iterator[str]:
    for number, kind in KINDS.items():
        objects: list[Stored] = [obj for obj in view.all_of(number) if not is_leaving(obj)]
        for name, count in Counter(name_of(obj) for obj in objects).items():
            if kind.unique_names and count > 1:
                yield f"{count} {kind.plural} are named {name}."


def _ports(view: View) -> Iterator[str]:
    for port, count in Counter(key for s in view.services.values() for key in published_ports(s)).items():
        if count > 1:
            yield f"The port {port} is published by {count} services."
