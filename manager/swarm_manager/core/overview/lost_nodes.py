"""Which services wait for a lost node or a full disk, and which others need those."""

import re
from collections.abc import Iterator, Mapping
from itertools import chain

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service, Task
from swarm_api.states import is_wanted

from swarm_manager.core.data.homes import homes
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.releases import admitted_spec
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.state.graphs import reachable
from swarm_manager.core.state.objects import is_assigned, is_live, proven_since_ns
from swarm_manager.core.state.snapshot import View

#: The host in `db`, `db:5432` or `postgres://user:password@db/shop`.
_HOST = re.compile(r"(?:^|//|@)([\w.-]+)(?::\d+)?(?=$|[/?,;])")
_users: Memo[dict[str, set[str]]] = Memo()


def waiting_services(view: View, lost: set[str]) -> dict[str, set[str]]:
    """Return, for each of these nodes, the ids of the services with a task that no other node has taken over."""
    waiting: dict[str, set[str]] = {node_id: set() for node_id in lost}
    left_there = (task for node_id in lost for task in view.tasks_on_node(node_id).values())
    for task in chain(left_there, view.unassigned.values()):
        if is_wanted(task) and is_live(task) and task.service_id in view.services:
            for node_id in lost.intersection(_awaited_nodes(view, task)):
                waiting[node_id].add(task.service_id)
    return waiting


def waiting_for_space(view: View, unplaced: set[str], node_id: str) -> set[str]:
    """Return those of these services with a task that fits this node, and only nodes whose disks are full."""
    waiting: set[str] = set()
    for task in view.unassigned.values():
        if task.service_id not in unplaced or task.service_id in waiting:
            continue
        rules = NodeRules(view.services[task.service_id])
        with_data = set(view.facts).intersection(*(node_ids for _, node_ids in homes(view, task)))
        fitting = {key for key in with_data if not view.facts[key].refusal and rules.admit(view.nodes[key])}
        if node_id in fitting and all(view.facts[key].has_full_disk for key in fitting):
            waiting.add(task.service_id)
    return waiting


def _awaited_nodes(view: View, task: Task) -> Iterator[str]:
    """Yield the task's node, the one that was lost with its predecessor, and lost ones that have its data."""
    yield task.node_id
    if is_assigned(task):
        return
    former = view.tasks.get(task.replaces)
    if former is not None:
        yield former.node_id
    for _, node_ids in homes(view, task):
        if all(map(view.node_is_gone, node_ids)):
            yield from node_ids


def dependents(view: View, service_ids: set[str]) -> set[str]:
    """Return the ids of the other services that need these, directly or not."""
    if not service_ids:
        return set()
    users = _users.get((view.services,), lambda: _users_by_service(view))
    return reachable(service_ids, lambda needed: users.get(needed, ())) - service_ids


def needed_by(view: View, service_id: str) -> set[str]:
    """Return the ids of the other services that this one needs, directly or not."""
    users = _users.get((view.services,), lambda: _users_by_service(view))
    return reachable([service_id], lambda user: (key for key in users if user in users[key])) - {service_id}


def supplied_since_ns(view: View, service_id: str) -> int:
    """Return since when the services that this one needs have been up. Those that are down now do not count."""
    users = _users.get((view.services,), lambda: _users_by_service(view))
    up_since_ns = [0]
    for needed_id in (key for key, user_ids in users.items() if service_id in user_ids):
        ready = filter(view.is_ready, view.tasks_of_service(needed_id).values())
        up_since_ns.append(min(map(proven_since_ns, ready), default=0))
    return max(up_since_ns)


def _users_by_service(view: View) -> dict[str, set[str]]:
    hosts = {
        (network.target, name): service.id
        for service in view.services.values()
        for network in admitted_spec(service).task.networks
        for name in (name_of(service), *network.aliases)
    }
    users: dict[str, set[str]] = {}
    for service in view.services.values():
        for needed_id in _needs(view, service, hosts):
            users.setdefault(needed_id, set()).add(service.id)
    return users


def _needs(view: View, service: Service, hosts: Mapping[tuple[str, str], str]) -> Iterator[str]:
    """Yield the services in its `depends_on`, and those in its networks that a variable names as a host."""
    spec = admitted_spec(service)
    for dependency in spec.depends_on:
        if (needed := view.referred_to(SERVICE, dependency.service)) is not None:
            yield needed.id
    names = {name for variable in spec.task.container.env for name in _HOST.findall(variable.partition("=")[2])}
    for network in spec.task.networks:
        yield from (hosts[network.target, name] for name in names if (network.target, name) in hosts)
