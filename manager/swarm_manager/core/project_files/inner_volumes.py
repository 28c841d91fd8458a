"""Decides whether a service gets a project's folder for data inside the folder around it.

`./data` and `./data/uploads` are two volumes. A service that mounts the first also gets the second, at its place in
the first. That needs no subpath, which engines before 26 lack, and a volume's name does not depend on what else the
file mounts. Volumes that were in use side by side stay apart until the user consents: both may have files there.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache

from swarm_api.control_pb2 import NestedMount
from swarm_api.spec.host_paths import with_parents
from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.data.volumes import nodes_of_volume
from swarm_manager.core.project_files.deployed import DeployedStack
from swarm_manager.core.project_files.form import Decision, Form
from swarm_manager.core.project_files.paths import Deploy, Owner
from swarm_manager.core.state.objects import copy_of


@dataclass(frozen=True, slots=True)
class Apart:
    """An inner volume that its service does not get."""

    offer: NestedMount
    elsewhere: str  #: a volume of the service that is on other nodes; empty if the inner one would only hide files


def inner_volumes(
    deploy: Deploy, stack: DeployedStack, decisions: Sequence[Decision], containers: Mapping[str, ContainerSpec]
) -> tuple[dict[str, list[Mount]], list[Apart]]:
    """Return the mounts to add to these containers, by service, and those that are left out."""
    inner: dict[str, list[Mount]] = defaultdict(list)
    offers = list(_open_offers(decisions))
    if not offers:
        return inner, []
    nodes_of = cache(lambda volume: frozenset(nodes_of_volume(stack.view, volume)))
    had = ((offer, stack.service(offer.service).latest.mounts.get(offer.mount.target)) for offer in offers)
    joined = {(offer.outer_volume, old.source) for offer, old in had if old and old.source == offer.mount.source}
    mounted = {mount.source for container in containers.values() for mount in container.mounts}
    # For each service, one volume for each set of nodes.
    homes = {
        name: {nodes_of(one.source): one.source for one in reversed(spec.mounts)} for name, spec in containers.items()
    }
    apart = []
    for offer in offers:
        volume, is_new = offer.mount.source, not stack.service(offer.service).is_known
        nodes = nodes_of(volume)
        if (offer.outer_volume, volume) not in joined:
            if not (is_new or volume in mounted or nodes):  # nothing restarts for a service that may never run
                continue
            others = (other for there, other in homes[offer.service].items() if there and there.isdisjoint(nodes))
            elsewhere = next(others, "")
            is_outer_in_use = bool(nodes_of(offer.outer_volume)) if offer.outer_volume else not is_new
            if nodes and (elsewhere or (is_outer_in_use and not deploy.allows_changes)):
                apart.append(Apart(offer, elsewhere))
                continue
        inner[offer.service].append(offer.mount)
        homes[offer.service].setdefault(nodes, volume)
    return inner, apart


def _open_offers(decisions: Sequence[Decision]) -> Iterator[NestedMount]:
    """Yield the offers for places that have no volume yet, unless the mount around them keeps an earlier form."""
    forms = [(decision.path, *found) for decision in decisions for found in decision.forms]
    kept = {
        (*place.key, place.mount.source if place.mount else "")
        for _, place, form in forms
        if form in (Form.KEPT_BIND, Form.KEPT_PLACEHOLDERS)
    }
    for path, place, form in forms:
        if form is not Form.PART_OF_OUTER or place.nested_offer is None:
            continue
        offer = copy_of(place.nested_offer)
        if path.owner is Owner.CLUSTER:
            offer.mount.is_shared = True
        if kept.isdisjoint((place.service, outer, offer.outer_volume) for outer in with_parents(place.target)):
            yield offer
