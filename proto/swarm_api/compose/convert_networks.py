"""Networks of a compose file, and the attachments of a service."""

from collections.abc import Iterable, Mapping
from typing import Any

from swarm_api.compose.load import Project
from swarm_api.compose.names import DEFAULT_NETWORK, Names
from swarm_api.compose.section import Section, scalar_text, texts_by_key
from swarm_api.compose.validate import aliased_links
from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.spec.networks import OVERLAY, is_ipv6_config, is_macvlan, is_network, lost_restriction, sharing
from swarm_api.spec.validation_network import driver_options
from swarm_api.specs_pb2 import IpamConfig, NetworkSpec, ServiceSpec
from swarm_api.types_pb2 import NetworkAttachmentConfig, PortConfig

_REPLACED_DRIVERS = ("bridge", "default")
_OWN_NETWORKS = (None, "", "default")  # as `network_mode`; an unset variable gives the empty one


def network_spec(name: str, section: Section) -> NetworkSpec:
    """A network of the stack."""
    spec = NetworkSpec(driver=_driver(section))
    spec.annotations.name = name
    spec.annotations.labels.update(texts_by_key(section.take("labels")))
    spec.internal = bool(section.take("internal", False))
    for key, value in section.take("driver_opts", {}).items():
        place = (*section.position, "driver_opts", key)
        if key in driver_options(spec):
            spec.driver_opts[key] = scalar_text(value)
        elif loss := lost_restriction(key, scalar_text(value), is_internal=spec.internal):
            section.warnings.refuse_deploy(place, f"has no effect, so {loss}, and remove the option.")
        else:
            section.warnings.add(place, f"has no effect on {spec.driver} networks.")
    spec.attachable = bool(section.take("attachable", False))
    spec.ipv6 = bool(section.take("enable_ipv6", False))
    if section.take("enable_ipv4", True) is False:
        section.warnings.add((*section.position, "enable_ipv4"), "is not supported yet: the network has IPv4.")
    ipam = section.section("ipam")
    if ipam.take("driver", "default") != "default":
        ipam.warnings.note((*ipam.position, "driver"), "has no effect: the cluster assigns the addresses.")
    for item, position in ipam.items("config"):
        _add_subnet(spec, Section(item, position, section.warnings))
    ipam.finish()
    for key in ("name", "external"):
        section.take(key)
    section.finish()
    return spec


def _add_subnet(spec: NetworkSpec, section: Section) -> None:
    config = IpamConfig(subnet=str(section.take("subnet", "")))
    if is_ipv6_config(config) and not spec.ipv6:
        section.warnings.add((*section.position, "subnet"), "has no effect without 'enable_ipv6: true'.")
        return
    if is_macvlan(spec):
        config.gateway = section.take("gateway", "")
    elif section.take("gateway"):
        section.warnings.note((*section.position, "gateway"), "has no effect: each node has a gateway of its own.")
    if not is_ipv6_config(config):
        config.ip_range = section.take("ip_range", "")
        config.reserved.update({key: str(value) for key, value in section.take("aux_addresses", {}).items()})
    section.finish()
    if config != IpamConfig():
        spec.ipam.append(config)


def _driver(section: Section) -> str:
    driver = str(section.take("driver", OVERLAY))
    if driver in _REPLACED_DRIVERS:
        section.warnings.note(
            (*section.position, "driver"), f"is {driver!r}: an overlay network, which spans the nodes, is used instead."
        )
        return OVERLAY
    return driver


def used_networks(project: Project) -> set[str]:
    """The networks that services attach to, by their short names."""
    joining = (service for service in project.services.values() if service.get("network_mode") in _OWN_NETWORKS)
    return {name for service in joining for name in service.get("networks") or [DEFAULT_NETWORK]}


def partner_of(project: Project, service: Mapping[str, Any]) -> str | None:
    """The service of the file whose network this one shares, by its short name: its mode names it or its container."""
    kind, _, name = str(service.get("network_mode") or "").partition(":")
    if kind == "container":
        return project.service_of_container(name)
    return name if kind == "service" else None


def attachments(project: Project, names: Names, short: str, section: Section) -> list[NetworkAttachmentConfig]:
    """The networks a service attaches to; its short name is an alias in each, as in Docker."""
    partner = partner_of(project, project.services[short])
    mode = section.take("network_mode") or None
    if mode is not None and section.get("networks"):
        raise section.error("'network_mode' and 'networks' cannot go together")
    if mode in ENGINE_NETWORKS:
        return [NetworkAttachmentConfig(target=mode)]
    if partner is not None:
        return [NetworkAttachmentConfig(target=sharing(names.service(partner)))]
    if mode not in _OWN_NETWORKS:
        remedy = ": name the network in 'networks'"
        if str(mode).startswith("container:"):
            remedy = ", because no service of the file has that 'container_name': write 'service:NAME'"
        raise section.error(f"'network_mode: {mode}' is not supported{remedy}", (*section.position, "network_mode"))
    further = _further_names(project, short, section)
    written: Any = section.take("networks") or [DEFAULT_NETWORK]
    wanted = dict.fromkeys(written) if isinstance(written, list) else written
    found = []
    for name, written_options in sorted(wanted.items(), key=lambda item: -((item[1] or {}).get("priority") or 0)):
        options = Section(written_options, (*section.position, "networks", name), section.warnings)
        aliases = dict.fromkeys([short, *further, *options.take("aliases", [])])
        options.take("priority")
        addresses = [str(address) for key in ("ipv4_address", "ipv6_address") if (address := options.take(key))]
        options.finish()
        found.append(NetworkAttachmentConfig(target=names.networks[name], aliases=aliases, addresses=addresses))
    return found


def drop_addresses(spec: ServiceSpec, section: Section) -> None:
    """Take the fixed addresses out of a service with several tasks, with a warning."""
    for attachment in spec.task.networks:
        for address in attachment.addresses:
            text = f"names {address}, which has no effect in a service with several tasks: use the service's name."
            section.warnings.add((*section.position, "networks"), text)
        attachment.ClearField("addresses")


def _further_names(project: Project, short: str, section: Section) -> list[str]:
    """The names that other keys than `networks` give a service: that of its container, and those in others' links."""
    names = []
    if name := section.take("container_name"):
        section.warnings.note(
            (*section.position, "container_name"),
            "names the service in its networks, and not a container: the cluster names those.",
        )
        names.append(str(name))
    owners = project.link_targets
    for target, alias in aliased_links(project.services[short]):
        if owners[alias] != target or (alias in project.services and alias != target):
            other = owners[alias] if owners[alias] != target else alias
            raise section.error(
                f"'links' names {target} {alias!r}, which is also a name of {other}: names are the same for the whole "
                "stack, so choose another",
                (*section.position, "links"),
            )
    section.take("links")
    return names + project.link_aliases.get(short, [])


def reachable_ports(
    networks: Iterable[NetworkAttachmentConfig], ports: list[PortConfig], section: Section
) -> list[PortConfig]:
    """The ports that can be published. In its own networks the engine does it, on the container's node."""
    engine_network = next((network.target for network in networks if not is_network(network.target)), None)
    if not ports or engine_network is None:
        return ports
    if engine_network != "bridge":
        section.warnings.note((*section.position, "ports"), f"has no effect with the network mode {engine_network}.")
        return []
    section.warnings.note(
        (*section.position, "ports"), "is published on the tasks' nodes only: the network mode is bridge."
    )
    for port in ports:
        port.publish_mode = PortConfig.PUBLISH_MODE_HOST
    return ports
