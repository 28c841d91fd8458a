"""References between objects: what a spec refers to must exist, and what another object refers to is not removed."""

from collections.abc import Container, Iterable, Iterator
from typing import Any

from swarm_api.kinds import SECRET, SERVICE, Kind, O, Stored, kind_of, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.spec.networks import is_macvlan
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.text.similar_names import did_you_mean

from swarm_manager.control.permitted import described, sees, visible
from swarm_manager.core.orchestrate.specs.task_template import cluster_attachments
from swarm_manager.core.releases import specs_in_use
from swarm_manager.core.routes.declared import secret_names
from swarm_manager.core.state.derived import Lookup
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, data_references, specs_of_kept_routes
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import AlreadyExistsError, NotFoundError, RefusedError
from swarm_manager.store.lookup import first_few


def refuse_taken_name(view: View, kind: Kind[Any], name: str) -> None:
    """Raise AlreadyExistsError when an object of the kind has this name."""
    if view.id_of_name(kind.number, name) is not None:
        raise AlreadyExistsError(f"A {kind.noun} named {name} exists already; choose another name or remove it first.")


CHANGE_SERVICES = "remove or change these services first"


def refuse_in_use(view: View, obj: Stored, users: Iterable[Stored], remedy: str) -> None:
    """Raise RefusedError if there are `users`: it names those that the caller may see, and the remedy."""
    names = sorted({described(view, user).removeprefix(f"{kind_of(user).noun} ") for user in users})
    if names:
        raise RefusedError(f"The {kind_of(obj).noun} {name_of(obj)} is in use by {first_few(names)}; {remedy}.")


def resolve(view: View, kind: Kind[O], text: str, user: str, known: Container[str] = ()) -> O:
    """The object that `user` (a service, in words) refers to by id or name.

    NotFoundError when there is none that the caller may see; `known` are ids that the service refers to already.
    """
    found = view.referred_to(kind, text)
    if found is None or not (sees(view)(found) or found.id in known):
        hint = did_you_mean(text, map(name_of, visible(view, kind))) or "; create it first."
        raise NotFoundError(f"{user} names the {kind.noun} {text!r}, which does not exist{hint}")
    return found


def with_names(view: View, spec: ServiceSpec) -> ServiceSpec:
    """A stored spec as a request has it: with the names of its networks, secrets and configs, without their ids."""
    named = copy_of(spec)
    for attachment in cluster_attachments(named.task):
        if (network := view.networks.get(attachment.target)) is not None:
            attachment.target = name_of(network)
    for secret in named.task.container.secrets:
        secret.ClearField("secret_id")
    for config in named.task.container.configs:
        config.ClearField("config_id")
    return named


def _mentioned_by(service: Service) -> Iterator[str]:
    """Yield the ids of what the service uses, and the names of its routes' secrets."""
    yield from _route_secret_names(service)
    for spec in specs_in_use(service):
        yield from references(spec.task)


def _route_secret_names(service: Service) -> set[str]:
    return secret_names(route for spec in (service.spec, *specs_of_kept_routes(service)) for route in spec.routes)


_users = Lookup(SERVICE, _mentioned_by)


def visible_members(view: View, kind: Kind[O], stack: str) -> list[O]:
    """Return those of a stack's members that the caller may see."""
    return list(filter(sees(view), members_of(view, kind, stack)))


def users_of(view: View, object_id: str) -> list[Service]:
    """The services whose next tasks may need this network, secret or config; without those that were removed."""
    keys = [object_id, name_of(view.secrets[object_id])] if object_id in view.secrets else [object_id]
    present = (service for service in _users.find(view, *keys) if not service.pending_delete)
    return [service for service in present if object_id in _needed_by(view, service)]


def _needed_by(view: View, service: Service) -> Iterator[str]:
    yield from route_secrets(view, service)
    for spec in specs_in_use(service):
        yield from references(spec.task)


def route_secrets(view: View, service: Service) -> list[str]:
    """Return the ids of the secrets of a service's routes. Routes name them, so they have the latest versions."""
    return [secret.id for name in _route_secret_names(service) if (secret := view.named(SECRET, name))]


def references(task: TaskSpec) -> Iterator[str]:
    """The ids of the networks, secrets and configs that a service uses."""
    yield from (attachment.target for attachment in cluster_attachments(task))
    yield from data_references(task.container)


def macvlans_of(view: View, task: TaskSpec) -> dict[str, str]:
    """The names of the macvlan networks that a service joins, by their ids."""
    joined = (view.networks.get(attachment.target) for attachment in task.networks)
    return {network.id: network.spec.annotations.name for network in joined if network and is_macvlan(network.spec)}
