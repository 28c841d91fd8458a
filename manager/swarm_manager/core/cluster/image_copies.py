"""Decides which images need another copy, and on which node.

Theory of operation
    An image that no registry can supply is lost with its node, so two nodes of its platform should have it.  Copies on
    nodes that are down, drained or without an engine do not count, but a drained node still sends its own.

    A pinned image is known by its id, which no registry serves.  A pin to a registry's digest matches no id.
    An unpinned name stands for whatever the nodes have under it.

    A registry's image is kept on two managers, because its login may expire, and nodes believe no worker about a
    digest.  One would not do: it may be the node that is lost.  These copies only take room that is to spare, so their
    lack is only a notice, and no deploy waits for them.

    A copy never gets a plain name (`spare_name`).  That would move a tag, turn a worker's word into a manager's, and
    contradict the next image that is loaded under the name.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from hashlib import sha256
from types import MappingProxyType

from swarm_api.images._room import has_ample_room
from swarm_api.images.image_names import digest_in, listed_name, needed_images, spare_name
from swarm_api.images.listing import short_name
from swarm_api.images.reports import may_be_cut
from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Node, ReportedImage, Service
from swarm_api.states import has_engine
from swarm_api.types_pb2 import (
    NODE_AVAILABILITY_DRAIN,
    NODE_ROLE_MANAGER,
    NODE_STATE_DOWN,
    TASK_STATE_PREPARING,
    RegistrySources,
)

from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.orchestrate.slots.enforce import NodeRules
from swarm_manager.core.orchestrate.specs.spec_changes import spec_before_update
from swarm_manager.core.releases import held_revisions
from swarm_manager.core.schedule.nodes import placed_tasks
from swarm_manager.core.state.derived import Lookup, changed_ids
from swarm_manager.core.state.node_resources import image_keys
from swarm_manager.core.state.snapshot import View

COPIES = 2
_ASKED_NODES = 8  # about an image that none has reported
_AMPLE_BYTES = 5 * 2**30

#: The ids of the services that need each image, by its name on nodes.
Needs = Mapping[str, Collection[str]]
#: All images of the nodes whose descriptions lack some, by the node's id and then by `image_keys`.
Listings = Mapping[str, Mapping[str, ReportedImage]]
_NO_LISTINGS: Listings = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Shortage:
    """An image with too few copies, in a cluster that could have more."""

    name: str
    known_as: str  #: the name or id under which the sources have it
    sources: frozenset[str]  #: ids of the nodes that can send it
    holders: frozenset[str] = field(compare=False)  #: ids of all nodes that have it
    service_ids: Collection[str] = field(compare=False)
    keepers: Collection[str] = field(compare=False)  #: ids of the nodes on which a copy counts


@dataclass(frozen=True, slots=True)
class RegistryShortage(Shortage):
    """A registry's image that too few managers have. It stays the same one while more nodes pull the image."""

    sources: frozenset[str] = field(compare=False)
    keepers: frozenset[str]


def takes_registry_copies(node: Node) -> bool:
    """Tell whether the node would take a copy of a registry's image now."""
    return _is_manager(node) and node.description.takes_registry_copies and has_ample_room(node.description.disk)


def keeps_images(node: Node) -> bool:
    """Tell whether a copy on this node counts."""
    is_leaving = node.status.state == NODE_STATE_DOWN or node.spec.availability == NODE_AVAILABILITY_DRAIN
    return not (is_leaving or node.description.engine_error)


def needs_of(services: Iterable[Service]) -> Needs:
    """Return the images that the services need now or after a rollback, whether they run or not."""
    needs: dict[str, set[str]] = {}
    for service in services:
        if service.pending_delete or service.spec.task.one_off:
            continue
        held = (revision.spec for revision in held_revisions(service).values())
        specs = filter(None, (service.spec, service.previous_spec, spec_before_update(service), *held))
        for image in {image for spec in specs for image in needed_images(spec.task.container)}:
            if image and spare_name(image):
                needs.setdefault(listed_name(image), set()).add(service.id)
    return needs


_services_by_image = Lookup(SERVICE, lambda service: needs_of([service]))


def all_needs(view: View) -> Needs:
    """Return the needs of all services. It is the same object for as long as they do not change."""
    return _services_by_image.ids_by_key(view)


def needs_in_doubt(old: View, new: View, were_short: Iterable[str]) -> Needs:
    """Return the needs that may have a shortage now, if the nodes have the same images as in the old state."""
    changed = filter(None, map(new.services.get, changed_ids(old, new, SERVICE.plural)))
    needs = all_needs(new)
    return {name: needs[name] for name in (*were_short, *needs_of(changed)) if name in needs}


def shortages(view: View, needs: Needs, listings: Listings = _NO_LISTINGS) -> Iterator[Shortage]:
    """Yield the images that one node can send and another should get."""
    for stock in _stocks(view, needs, listings):
        yield from filter(None, (stock.shortage(name, service_ids) for name, service_ids in needs.items()))


def all_shortages(view: View, needs: Needs, listings: Listings = _NO_LISTINGS) -> Iterator[Shortage]:
    """Yield the `shortages`, and the registries' images of which a manager can take a copy."""
    for stock in _stocks(view, needs, listings):
        for name, service_ids in needs.items():
            if found := stock.shortage(name, service_ids) or stock.registry_shortage(name, service_ids):
                yield found


def logins_for(view: View, name: str, service_ids: Collection[str]) -> list[RegistrySources]:
    """Return each way in which the services that need an image may ask its registry."""
    services = filter(None, map(view.services.get, sorted(service_ids)))
    pulling = (service for service in services if not _never_pulls(service))
    ways = (sources_of(view, name_of(service), name) for service in pulling)
    return list({way.SerializeToString(): way for way in ways}.values())


def to_confirm(view: View, needs: Needs) -> Iterator[tuple[str, list[list[Node]]]]:
    """Yield the pinned images that only workers may get, each with the managers that would take a copy, by platform."""
    pinned = {name: service_ids for name, service_ids in needs.items() if digest_in(name) not in ("", name)}
    stocks = list(_stocks(view, pinned, _NO_LISTINGS))
    for name, service_ids in pinned.items():
        askers = list(filter(None, (stock.askers(name, service_ids) for stock in stocks)))
        if askers and not any(stock.has_as_id(digest_in(name)) for stock in stocks):
            yield name, askers


def is_preparing(view: View, shortage: Shortage, node_id: str) -> bool:
    """Tell whether a task on the node may be fetching the image. Two pulls would remove each other's tags."""
    tasks = (task for task in view.tasks_on_node(node_id).values() if task.service_id in shortage.service_ids)
    return any(task.status.state <= TASK_STATE_PREPARING for task in tasks)


def reported_shortages(view: View, needs: Needs) -> list[Shortage]:
    """Return the shortages that the state alone proves: a node with very many images may have an unreported copy."""
    found = list(shortages(view, needs))
    if not found:
        return []
    unknown = [node.id for node in view.nodes.values() if may_be_cut(node.description.images)]
    return [short for short in found if not any(n in short.keepers and n not in short.holders for n in unknown)]


def uncopied(view: View, needs: Needs) -> list[Shortage]:
    """Return the registries' images that no manager has, although one would take a copy."""
    if any(_is_manager(node) and may_be_cut(node.description.images) for node in view.nodes.values()):
        return []
    lacking = (short for short in all_shortages(view, needs) if isinstance(short, RegistryShortage))
    return [short for short in lacking if short.holders.isdisjoint(short.keepers) and any(receivers(view, short))]


def shortage_warning(view: View, shortage: Shortage) -> str:
    """Return the sentence for users."""
    service = min(name_of(view.services[service_id]) for service_id in shortage.service_ids)
    nodes = " and ".join(sorted(map(view.name_of_node, shortage.sources))[:COPIES])
    return (
        f"Service {service} depends on {nodes} for the image {short_name(shortage.name)}, which has no spare copy yet: "
        "if this lasts, check the free space with 'swarm-cli system df', and the leading manager's log."
    )


def receivers(view: View, shortage: Shortage) -> Iterator[Node]:
    """Yield the nodes that can take a copy now."""
    is_optional = isinstance(shortage, RegistryShortage)
    for node_id in shortage.keepers:
        node = view.nodes.get(node_id, Node())
        has_room = takes_registry_copies(node) if is_optional else not node.description.disk.is_full
        if node_id not in shortage.holders and has_engine(node) and has_room:
            yield node


def best_receiver(view: View, shortage: Shortage, failures: Counter[str]) -> str | None:
    """Choose the node for the next copy. A new leader makes the same choice, so the transfer resumes."""
    services = [view.services[service_id] for service_id in shortage.service_ids if service_id in view.services]
    rules, with_tasks = list(map(NodeRules, services)), _nodes_with_tasks(view, shortage.service_ids)
    spare, seed = spare_name(shortage.name), min(shortage.service_ids)

    def rank(node: Node) -> tuple[int, ...]:
        facts = view.facts[node.id]
        return (
            failures[node.id],
            spare not in facts.images,  # an outdated copy is replaced
            node.id not in with_tasks,  # it fetches the image anyway
            bool(facts.refusal),
            -sum(rule.admit(node) for rule in rules),
            node.description.disk.free_bytes < _AMPLE_BYTES,
            *sha256(f"{node.id}{seed}".encode()).digest(),  # spreads services, and keeps the versions of one together
        )

    best = min(receivers(view, shortage), key=rank, default=None)
    return None if best is None else best.id


def nodes_to_ask(view: View, needs: Needs) -> Iterator[str]:
    """Yield likely holders of the images that no node has reported: one that was just loaded takes a minute."""
    unreported = set(needs)
    for facts in view.facts.values():
        unreported -= facts.images
    working = (node for node in view.nodes.values() if has_engine(node) and node.description.HasField("disk"))
    if unreported:
        with_tasks = _nodes_with_tasks(view, {service_id for name in unreported for service_id in needs[name]})
        ranked = sorted((node.id not in with_tasks, node.role != NODE_ROLE_MANAGER, node.id) for node in working)
        yield from (node_id for _, _, node_id in ranked[:_ASKED_NODES])


def by_key(images: Iterable[ReportedImage]) -> dict[str, ReportedImage]:
    """Return the images by each of their names and ids."""
    return {key: image for image in images for key in image_keys(image)}


def _nodes_with_tasks(view: View, service_ids: Iterable[str]) -> set[str]:
    return {task.node_id for key in service_ids for task in placed_tasks(view.tasks_of_service(key).values())}


def _is_manager(node: Node) -> bool:
    return node.role == node.spec.role == NODE_ROLE_MANAGER


def _never_pulls(service: Service) -> bool:
    container = service.spec.task.container
    return container.pull_policy == container.PULL_POLICY_NEVER


def _stocks(view: View, needs: Needs, listings: Listings) -> Iterator["_Stock"]:
    if not needs:
        return
    keys = {key for name in needs for key in (digest_in(name) or name, spare_name(name), name)}
    platforms: dict[tuple[str, str], list[Node]] = {}
    for node in view.nodes.values():
        platforms.setdefault((node.description.platform.os, node.description.platform.architecture), []).append(node)
    yield from (_Stock(view, nodes, keys, listings) for nodes in platforms.values())


class _Stock:
    """Which nodes of one platform have which of the needed images."""

    def __init__(self, view: View, nodes: Collection[Node], keys: set[str], listings: Listings) -> None:
        self._view, self._listings = view, dict(listings)
        self._keepers = frozenset(node.id for node in nodes if keeps_images(node))
        self._senders = frozenset(node.id for node in nodes if has_engine(node))
        managers = [node for node in nodes if _is_manager(node) and has_engine(node)]  # they are often drained for good
        self._managers = frozenset(node.id for node in managers)
        self._takers = frozenset(node.id for node in managers if takes_registry_copies(node))
        self._holders: dict[str, set[str]] = {}
        for node in nodes:
            for key in keys.intersection(listings.get(node.id, view.facts[node.id].images)):
                self._holders.setdefault(key, set()).add(node.id)

    def shortage(self, name: str, service_ids: Collection[str]) -> Shortage | None:
        """Return what the image lacks, if a copy can and should be made."""
        known_as = digest_in(name) or name
        if self._suffice(self._holders.get(known_as, set())):
            return None
        originals = self._copies(known_as)
        if digest_in(name):
            holders = {node_id for node_id, image in originals.items() if not image.is_engine_id}
        elif any(image.has_registry for image in originals.values()):
            return None
        else:
            ids = {originals[node_id].id for node_id in self._senders.intersection(originals) or originals}
            spares = self._copies(spare_name(name))
            holders = {*originals, *(node_id for node_id, image in spares.items() if image.id in ids or not ids)}
            if self._senders.isdisjoint(originals):
                known_as = spare_name(name)
        sources = self._senders & holders
        if not sources or self._suffice(holders):
            return None
        return Shortage(name, known_as, sources, frozenset(holders), service_ids, self._keepers)

    def registry_shortage(self, name: str, service_ids: Collection[str]) -> RegistryShortage | None:
        """Return what a registry's image lacks, if a manager can and should get a copy."""
        named = self._holders.get(name, set())
        sources = self._senders & named
        if not sources or not self._lack_copy(named):
            return None
        if digest_in(name):
            holders = named
            is_of_registry = not self.has_as_id(digest_in(name))
        else:
            originals, spares = self._copies(name), self._copies(spare_name(name))
            ids = {image.id for image in originals.values()}
            holders = {*named, *(node_id for node_id, image in spares.items() if image.id in ids)}
            is_of_registry = any(image.has_registry for image in originals.values())
        if not is_of_registry or not self._lack_copy(holders):
            return None
        return RegistryShortage(name, name, sources, frozenset(holders), service_ids, self._managers)

    def askers(self, name: str, service_ids: Collection[str]) -> list[Node]:
        """Return the managers that would take a copy of an image, unless a manager has it or is pulling it."""
        if self._senders <= self._managers or not self._managers.isdisjoint(self._holders.get(name, ())):
            return []
        view = self._view
        tasks = (task for key in service_ids for task in placed_tasks(view.tasks_of_service(key).values()))
        of_managers = (task.spec.container for task in tasks if task.node_id in self._managers)
        if any(name in map(listed_name, needed_images(container)) for container in of_managers):
            return []
        return [view.nodes[node_id] for node_id in sorted(self._takers)]

    def has_as_id(self, digest: str) -> bool:
        """Tell whether a digest is the id of an image, and so not that of a registry's manifest."""
        return not all(image.is_engine_id for image in self._copies(digest).values())

    def _lack_copy(self, holders: set[str]) -> bool:
        return len(self._managers & holders) < COPIES and not self._takers <= holders

    def _suffice(self, holders: set[str]) -> bool:
        return len(holders & self._keepers) >= min(COPIES, len(self._keepers))

    def _copies(self, key: str) -> dict[str, ReportedImage]:
        holders = self._holders.get(key, set())
        for node_id in holders:
            if node_id not in self._listings:
                self._listings[node_id] = by_key(self._view.nodes[node_id].description.images)
        return {node_id: self._listings[node_id][key] for node_id in holders}
