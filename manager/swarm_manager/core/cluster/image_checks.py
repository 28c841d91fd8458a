"""Decides when registries are asked whether a tag has moved, and what their answers mean for a service.

Theory of operation
    A registry hears only of an image that came from a registry.  A name does not tell that: `nginx` may have been
    loaded by hand.  The pin does: a built, pushed or local image is pinned by its id, and a registry's by its manifest.
    So a tag is asked about only if a node has the pinned image, and says that its id is not the pin.

    A digest moves when any platform is rebuilt.  So an image is newer only if the ids for our platforms differ, too.
"""

from collections.abc import Collection, Iterable

from swarm_api.images.checks import present_check
from swarm_api.images.image_names import digest_in, listed_name, local_name, pinned_digest
from swarm_api.kinds import name_of
from swarm_api.node_images_pb2 import CheckTagResponse
from swarm_api.objects_pb2 import ImageCheck, Node, Service
from swarm_api.releases import Release, cluster_version
from swarm_api.states import has_engine, is_standalone
from swarm_api.types_pb2 import NODE_ROLE_MANAGER, RegistrySources

from swarm_manager.core.access.registries import sources_of
from swarm_manager.core.orchestrate.specs.spec_changes import is_switched_off
from swarm_manager.core.rehearsal import is_rehearsal
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

INTERVAL_NS = 24 * 3600 * SECOND_NS


def are_checks_off(view: View) -> bool:
    """Say whether an admin has turned the checks off."""
    return view.cluster is not None and view.cluster.spec.skips_image_checks


def may_ask(view: View) -> bool:
    """Say whether this cluster asks registries at all."""
    return cluster_version(view.cluster) >= Release(0, 8) and not (are_checks_off(view) or is_rehearsal(view))


def is_due(view: View, checked_at_ns: int, now_ns: int) -> bool:
    """Say whether the daily check is due. The first one is a day after the cluster was made."""
    if view.cluster is None or not may_ask(view):
        return False
    last_ns = max(checked_at_ns, ns(view.cluster.meta.created_at))
    return now_ns - last_ns >= INTERVAL_NS and any(map(runs_pinned_tag, view.services.values()))


def runs_pinned_tag(service: Service) -> bool:
    """Say whether the service runs a tag that a deploy could pull again. Only nodes know where it came from."""
    container = service.spec.task.container
    if service.pending_delete or service.spec.task.one_off or is_standalone(service) or is_switched_off(service.spec):
        return False
    if service.seen_images.is_built or container.pull_policy == container.PULL_POLICY_NEVER:
        return False
    return bool(pin_of(service)) and not digest_in(container.image)


def pin_of(service: Service) -> str:
    """Return the digest that the service is pinned to; empty if there is none."""
    container = service.spec.task.container
    return pinned_digest(container.image, container.image_pin)


def name_on_nodes(service: Service) -> str:
    """Return the name under which nodes list the service's pinned image."""
    return listed_name(local_name(service.spec.task.container))


def holders(view: View, name: str) -> list[Node]:
    """Return a working node of each platform that has this image, a manager if possible."""
    having = (node for node in view.nodes.values() if name in view.facts[node.id].images and has_engine(node))
    managers_last = sorted(having, key=lambda node: (node.role == NODE_ROLE_MANAGER, node.id))
    return list({node.description.platform.SerializeToString(): node for node in managers_last}.values())


def sources_to_ask(view: View, service: Service) -> RegistrySources:
    """Return whom to ask, with the service's logins. With mirrors, the registry may never have heard the name."""
    *mirrors, registry = sources_of(view, name_of(service), service.spec.task.container.image).sources
    return RegistrySources(sources=mirrors or [registry])


def known_digests(services: Iterable[Service]) -> set[str]:
    """Return the digests that need no look at a manifest for any of these services."""
    return set.intersection(*({pin_of(service), present_check(service).digest} for service in services)) - {""}


def judged(service: Service, running_ids: Collection[str], answer: CheckTagResponse) -> ImageCheck:
    """Return the service's check after this answer. What an earlier answer has shown outlasts a failure."""
    before = present_check(service)
    check = ImageCheck(pin=service.spec.task.container.image_pin, told_ids=service.image_check.told_ids)
    if answer.digest == pin_of(service):
        check.digest = answer.digest
    elif answer.ids:
        check.digest = answer.digest
        check.is_newer = not set(running_ids).issubset(answer.ids)
    else:
        check.digest, check.is_newer, check.problem = before.digest, before.is_newer, answer.problem
    return check
