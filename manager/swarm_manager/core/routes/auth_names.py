"""The names by which forward authentication finds a service, and the middlewares that other stacks may use."""

import re
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from swarm_api.kinds import name_of
from swarm_api.naming import name_in_file
from swarm_api.objects_pb2 import Service
from swarm_api.routing.labels._forward_auth import auth_hosts
from swarm_api.routing.labels._sign_in_page import FOREIGN
from swarm_api.routing.labels.options import Options
from swarm_api.routing.labels.traefik_middlewares import defined_middlewares
from swarm_api.spec.networks import is_network
from swarm_api.specs_pb2 import ServiceSpec

from swarm_manager.core.releases import lingering_specs
from swarm_manager.core.routes.memo import Memo
from swarm_manager.core.routes.own_router import reads_labels
from swarm_manager.core.state.objects import networks_of_service, specs_of_kept_routes, stack_of
from swarm_manager.core.state.snapshot import View

_HOST_OF_URL = re.compile(r"(?<=://)[\w.-]+")


class Offer(NamedTuple):
    """A `forwardauth` or `errors` middleware as other stacks get it. Other kinds may hold secrets."""

    name: str
    networks: frozenset[str]
    spec: ServiceSpec  # with only its labels


_offers: Memo[list[Offer]] = Memo()


def short_names(service: Service) -> frozenset[str]:
    """Return the service's name within its stack, and its aliases."""
    aliases = (alias for joined in service.spec.task.networks for alias in joined.aliases)
    return frozenset(name.lower() for name in (name_in_file(stack_of(service), name_of(service)), *aliases))


def full_names(service: Service) -> frozenset[str]:
    """Return the names that mean the same in every stack, such as shop_web and web.shop."""
    stack = stack_of(service).lower()
    words = (name for name in short_names(service) if "." not in name)  # others could pass for a public host
    return frozenset([name_of(service).lower(), *(f"{word}.{stack}" for word in words if stack)])


def cluster_networks(service: Service) -> frozenset[str]:
    """Return the networks in which the service's containers reach others."""
    return frozenset(filter(is_network, networks_of_service(service)))


def is_auth_service(view: View, service: Service) -> bool:
    """Return whether the service or its stack names it for forward authentication.

    Other stacks do not count: they must not make its tasks restart to join the ingress network.
    """
    if not view.services_by_auth_host:
        return False
    stack = stack_of(service)
    for name in short_names(service) | full_names(service):
        for naming in (view.services[key] for key in view.services_by_auth_host.get(name, ())):
            is_own = stack_of(naming) == stack if stack else naming.id == service.id
            specs = (naming.spec, *lingering_specs(naming), *specs_of_kept_routes(naming)) if is_own else ()
            if any(name in auth_hosts(spec, with_labels=reads_labels(view)) for spec in specs):
                return True
    return False


def offers_to(view: View, service: Service) -> list[Offer]:
    """Return the middlewares of the services that share a network with this one."""
    offers = _offers.get((view.route_services, view.services_by_auth_host), lambda: list(_all_offers(view)))
    return [offer for offer in offers if offer.networks & cluster_networks(service)]


def offered_specs(offers: Iterable[Offer], stack: Iterable[ServiceSpec]) -> list[ServiceSpec]:
    """Return the labels of the offers whose names the stack does not define itself."""
    own = {name for spec in stack for name in defined_middlewares(spec)}
    return [offer.spec for offer in offers if offer.name not in own]


def _all_offers(view: View) -> Iterator[Offer]:
    for service_id in sorted(set().union(*view.services_by_auth_host.values())):
        if (service := view.route_services.get(service_id)) is None or service.retiring.pruned:
            continue
        for name, options in defined_middlewares(service.spec).items():
            kinds = list(options.groups())
            if kinds not in (["forwardauth"], ["errors"]) or any(label.is_ambiguous for label in options.values()):
                continue
            spec = _with_full_name(options, stack_of(service).lower())
            if kinds == ["errors"]:
                spec.annotations.labels[f"traefik.http.middlewares.{name}.errors.{FOREIGN}"] = "true"
            yield Offer(name, cluster_networks(service), spec)


def _with_full_name(middleware: Options, stack: str) -> ServiceSpec:
    """Write the labels with the stack in the address, so that no namesake in another stack is asked."""

    def in_full(host: re.Match[str]) -> str:
        is_full = not stack or "." in host[0] or host[0].lower().startswith(f"{stack}_")
        return host[0] if is_full else f"{host[0]}.{stack}"

    spec = ServiceSpec()
    spec.annotations.labels.update({label.name: label.value for label in middleware.values()})
    if address := middleware.get("forwardauth.address"):
        spec.annotations.labels[address.name] = _HOST_OF_URL.sub(in_full, address.value, count=1)
    return spec
