"""Name the settings of networks and of the Swarm itself that the move does not keep."""

from collections.abc import Iterator

from swarm_cli.importing.survey import Json, Survey
from swarm_cli.importing.workload import Fields

#: These are translated, or describe what the engine made of the network.
_KNOWN_OF_NETWORK = (
    "Name", "Id", "Created", "Scope", "Driver", "EnableIPv6", "Internal", "Attachable", "Options", "Labels",
    "Containers", "Peers", "Services", "Status",
)  # fmt: skip
_ENGINE_OPTIONS = ("com.docker.network.driver.overlay.vxlanid_list", "com.docker.network.enable_ip")
_SECOND_NS = 10**9
_SWARM_DEFAULTS = {
    "Spec.Orchestration.TaskHistoryRetentionLimit": 5,
    "Spec.Raft.SnapshotInterval": 10_000,
    "Spec.Raft.KeepOldSnapshots": 0,
    "Spec.Dispatcher.HeartbeatPeriod": 5 * _SECOND_NS,
    "Spec.CAConfig.NodeCertExpiry": 90 * 86_400 * _SECOND_NS,
    "Spec.CAConfig.ExternalCAs": [],
    "Spec.EncryptionConfig.AutoLockManagers": False,
    "Spec.TaskDefaults.LogDriver": {},
    "Spec.Labels": {},
    "DefaultAddrPool": ["10.0.0.0/8"],
    "SubnetSize": 24,
    "DataPathPort": 4789,
}


def own_options(network: Json) -> dict[str, str]:
    """Return a network's options without those that the engine adds."""
    options = network.get("Options") or {}
    return {key: value for key, value in options.items() if not key.startswith(_ENGINE_OPTIONS)}


def keeps_subnets(network: Json) -> bool:
    """Say whether the network's addresses belong to the machines' own network, and so must stay."""
    return network.get("Driver") not in (None, "bridge", "overlay")


def network_notes(network: Json) -> Iterator[str]:
    """Name what a network's definition in the file lacks."""
    fields = Fields(network)
    for path in _KNOWN_OF_NETWORK:
        fields.take(path)
    if fields.take("EnableIPv4") is False and network.get("EnableIPv6"):
        yield "had only IPv6, and gets IPv4, too."
    for subnet in map(Fields, fields.take("IPAM.Config") or ()):
        addresses = [f"{name} {value}" for name in ("Subnet", "Gateway", "IPRange") if (value := subnet.take(name))]
        if addresses and not keeps_subnets(network):
            yield f"had {', '.join(addresses)}."
        yield from subnet.notes()
    yield from fields.notes()


def swarm_notes(survey: Survey) -> Iterator[str]:
    """Name the settings of the Swarm, its ingress network and its nodes that differ from the default."""
    for engine in survey.engines.values():
        cluster = Fields(engine.info.get("Swarm", {}).get("Cluster") or {})
        for path, default in _SWARM_DEFAULTS.items():
            value = cluster.take(path)
            if value not in (None, default):
                yield f"Swarm's {path} is {value}, and is not moved."
    for network in survey.networks.values():
        if network.get("Ingress"):
            for key, value in own_options(network).items():
                yield f"The option {key}={value} of the ingress network is not moved."
    for node in survey.nodes.values():
        if node["Spec"]["Availability"] == "pause":
            yield f"{node['Description']['Hostname']} is paused, and becomes active so that its tasks can start again."
