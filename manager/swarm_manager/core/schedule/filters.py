"""Which nodes may take a task, and an explanation when none may.

A task has only the filters it needs: a plain one has none.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from swarm_api.kinds import VOLUME
from swarm_api.objects_pb2 import Node, Task
from swarm_api.spec.constraints import (
    Constraint,
    ConstraintError,
    parse_constraint,
    parse_constraints,
    same_architecture,
)
from swarm_api.spec.platforms import can_run, platform_names
from swarm_api.spec.validation_network import is_encrypted
from swarm_api.types_pb2 import Platform, PortConfig

from swarm_manager.core.allocate.gateways import GatewayRoom
from swarm_manager.core.data.homes import homes
from swarm_manager.core.data.volumes import nodes_blocked_for, nodes_closed_to
from swarm_manager.core.releases import held_spec
from swarm_manager.core.schedule.affinities import AffinityMatch, match_affinities, services_avoiding
from swarm_manager.core.schedule.image_platforms import image_platforms
from swarm_manager.core.schedule.nodes import NodeInfo, demand_of, host_port_keys, host_ports
from swarm_manager.core.state.objects import copy_of, is_assigned, is_live, port_key
from swarm_manager.core.state.snapshot import View


@dataclass(frozen=True, slots=True)
class Filter:
    """A test of a node, and what an explanation says of the nodes that fail it, after "1 node" and after "3 nodes"."""

    admits: Callable[[NodeInfo], bool]
    one: str
    many: str
    is_static: bool = False  # its answer stays the same while tasks are placed
    is_shared: bool = False  # its answer for one node changes when another one gets a task


def filters_for(
    view: View, task: Task, affinities: Sequence[AffinityMatch] | None = None, gateways: GatewayRoom | None = None
) -> list[Filter]:
    """The filters a task needs, the cheapest first. Their answers follow the counts in `NodeInfo` and `gateways`."""
    placement = task.spec.placement
    filters = list(_resources(task))
    if any(facts.has_full_disk for facts in view.degraded.values()):
        filters.append(
            Filter(lambda info: not info.facts.has_full_disk, "has a full disk", "have full disks", is_static=True)
        )
    if platforms := list(placement.platforms):
        names = " or ".join(f"{p.os or 'any'}/{p.architecture or 'any'}" for p in platforms)
        filters.append(
            Filter(
                lambda info: platform_fits(info.facts.node, platforms),
                f"is not of {names}",
                f"are not of {names}",
                is_static=True,
            )
        )
    if made_for := image_platforms(view.services.get(task.service_id), task.spec):
        filters.append(_runs_image(made_for))
    if limit := placement.max_replicas:
        words = f"at the limit of {limit} replica{'' if limit == 1 else 's'} per node"
        filters.append(Filter(lambda info: info.of_service < limit, f"is {words}", f"are {words}"))
    filters += [test for text in placement.constraints if (test := _hard_constraint(text)) is not None]
    for affinity in match_affinities(view, task) if affinities is None else affinities:
        if not affinity.rule.soft and not affinity.is_first:
            text = affinity.rule.text
            filters.append(Filter(affinity.is_met, f"fails the affinity {text}", f"fail the affinity {text}"))
    filters += [_without_service(name, node_ids) for name, node_ids in services_avoiding(view, task)]
    filters += [_with_data(name, node_ids) for name, node_ids in homes(view, task)]
    filters += [_without_busy(view, name, node_ids) for name, node_ids in nodes_closed_to(view, task)]
    filters += [_without_blocked(name, node_ids) for name, node_ids in nodes_blocked_for(view, task)]
    filters += [_free_port(view, key) for key in host_port_keys(task)]
    filters += _encryption(view, task)
    filters += _gateways(view, task, gateways or GatewayRoom(view))
    filters += [_without_listener(port_key(port)) for port in host_ports(task) if _avoids_listeners(port)]
    return filters


def _avoids_listeners(port: PortConfig) -> bool:
    """A user who names an address may know that it is free."""
    return not port.force and (port.has_default_address or not port.host_ip)


def with_current_placement(view: View, task: Task) -> Task:
    """The task with its service's placement: the one it was made with may have been corrected while it waits."""
    service = view.services.get(task.service_id)
    if service is None:
        return task
    placement = (held_spec(service, task) or service.spec).task.placement
    if task.spec.placement == placement:
        return task
    current = copy_of(task)
    current.spec.placement.CopyFrom(placement)
    return current


def _encryption(view: View, task: Task) -> Iterator[Filter]:
    """A node without a key cannot take part in an encrypted network."""
    networks = (view.networks.get(attachment.network_id) for attachment in task.networks)
    for network in networks:
        if network is not None and is_encrypted(view.cluster, network):
            words = f"encrypt the network {network.spec.annotations.name} ('swarm-cli info' says why)"
            yield Filter(
                lambda info: bool(info.facts.node.description.overlay_key), f"cannot {words}", f"cannot {words}"
            )
            return


def _resources(task: Task) -> Iterator[Filter]:
    cpus, memory, generic, _ = demand_of(task)
    if cpus:
        words = f"cpu for a reservation of {cpus / 1e9:g}"
        yield Filter(lambda info: info.nano_cpus >= cpus, f"lacks {words}", f"lack {words}")
    if memory:
        words = f"memory for a reservation of {memory / 2**20:.0f} MiB"
        yield Filter(lambda info: info.memory_bytes >= memory, f"lacks {words}", f"lack {words}")
    for name, count in generic:
        yield _generic_resource(name, count)


def _generic_resource(name: str, count: int) -> Filter:
    def admits(info: NodeInfo) -> bool:
        total = info.facts.generic.get(name, 0)
        return total - dict(info.generic).get(name, 0) >= count

    return Filter(admits, f"lacks {name} for a reservation of {count}", f"lack {name} for a reservation of {count}")


def platform_fits(node: Node, platforms: list[Platform]) -> bool:
    """Whether a node has one of the platforms; every node does if there are none. Empty fields match anything."""
    have = node.description.platform
    return not platforms or any(
        (not p.os or p.os == have.os) and (not p.architecture or same_architecture(p.architecture, have.architecture))
        for p in platforms
    )


def _runs_image(platforms: Sequence[Platform]) -> Filter:
    words = f"cannot run an image for {platform_names(platforms)}"
    return Filter(lambda info: can_run(info.facts.node.description.platform, platforms), words, words, is_static=True)


def _hard_constraint(text: str) -> Filter | None:
    """The filter for a constraint; None for a soft one. A constraint that cannot be parsed excludes all nodes."""
    try:
        constraint = parse_constraint(text)
    except ConstraintError:
        words = f"meet the constraint {text!r}, which cannot be read"
        return Filter(lambda info: False, f"does not {words}", f"do not {words}")  # noqa: ARG005  # a filter's form
    if constraint.soft:
        return None
    return Filter(meets(constraint), f"fails {constraint.text}", f"fail {constraint.text}", is_static=True)


def meets(constraint: Constraint) -> Callable[[NodeInfo], bool]:
    """Return the constraint as a test of a node."""
    return lambda info: constraint.matches(info.facts.node)


def _without_service(name: str, node_ids: frozenset[str]) -> Filter:
    words = f"service {name}, which has an anti-affinity to this one"
    return Filter(lambda info: info.id not in node_ids, f"runs {words}", f"run {words}", is_static=True)


def _with_data(volume: str, node_ids: frozenset[str]) -> Filter:
    words = f"the data in {volume}" if volume.startswith("/") else f"the data of volume {volume}"
    return Filter(lambda info: info.id in node_ids, f"lacks {words}", f"lack {words}", is_static=True)


def _without_busy(view: View, name: str, node_ids: frozenset[str]) -> Filter:
    volume = view.named(VOLUME, name)
    work = min(volume.stopped_for.values()) if volume and volume.stopped_for else "move"
    words = f"busy with a {work} of volume {name}"
    return Filter(lambda info: info.id not in node_ids, f"is {words}", f"are {words}", is_static=True)


def _without_blocked(name: str, node_ids: frozenset[str]) -> Filter:
    words = f"a missing or given-up copy of {name} (see 'swarm-cli volume ls')"
    return Filter(lambda info: info.id not in node_ids, f"has {words}", f"have {words}", is_static=True)


def _free_port(view: View, key: str) -> Filter:
    def is_used_by(task: Task) -> bool:
        if not is_live(task) or not is_assigned(task):
            return False
        chosen_by_engine = (port_key(port) for port in task.status.host_ports if port.published_port)
        return key in host_port_keys(task) or key in chosen_by_engine

    def admits(info: NodeInfo) -> bool:
        if key in view.published or key in info.ports:
            return False
        return not any(map(is_used_by, view.tasks_on_node(info.id).values()))

    return Filter(admits, f"has port {key} in use", f"have port {key} in use")


def _gateways(view: View, task: Task, room: GatewayRoom) -> Iterator[Filter]:
    for attachment in task.networks:
        if (has_room := room.test(attachment.network_id)) is not None:
            yield _gateway(has_room, view.networks[attachment.network_id].spec.annotations.name)


def _gateway(has_room: Callable[[str], bool], network: str) -> Filter:
    words = f"a gateway in network {network}, whose addresses are used up"
    return Filter(lambda info: has_room(info.id), f"lacks {words}", f"lack {words}", is_shared=True)


def _without_listener(key: str) -> Filter:
    words = f"a program that listens on port {key}"
    return Filter(lambda info: key not in info.facts.listening, f"has {words}", f"have {words}", is_static=True)


def soft_rules(task: Task, affinities: Sequence[AffinityMatch]) -> list[Callable[[NodeInfo], bool]]:
    """The task's soft constraints and affinities: nodes that meet more of them are preferred."""
    constraints = parse_constraints(task.spec.placement.constraints, skip_unreadable=True)
    return [
        *(meets(constraint) for constraint in constraints if constraint.soft),
        *(affinity.is_met for affinity in affinities if affinity.rule.soft),
    ]


def admits(info: NodeInfo, filters: Sequence[Filter]) -> bool:
    """Whether the node passes all filters."""
    for test in filters:  # noqa: SIM110  # all() with a generator takes three times as long, and this is the inner loop
        if not test.admits(info):
            return False
    return True


def explain(infos: Iterable[NodeInfo], filters: Sequence[Filter]) -> str:
    """Why none of the nodes may take a task: "No suitable node: 2 nodes are not ready, 1 node fails a == b."."""
    refused: Counter[str] = Counter()
    failed: Counter[int] = Counter()
    for info in infos:
        if info.facts.refusal:
            refused[info.facts.refusal] += 1
        elif (number := next((n for n, test in enumerate(filters) if not test.admits(info)), None)) is not None:
            failed[number] += 1
    reasons = [f"{_nodes(count)} {'is' if count == 1 else 'are'} {why}" for why, count in sorted(refused.items())]
    for number, count in sorted(failed.items()):
        reasons.append(f"{_nodes(count)} {filters[number].one if count == 1 else filters[number].many}")
    return f"No suitable node: {', '.join(reasons) or 'the cluster has none'}."


def _nodes(count: int) -> str:
    return "1 node" if count == 1 else f"{count} nodes"
