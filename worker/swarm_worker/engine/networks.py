"""The cluster's networks in Docker's engine: implements `net.engine_networks.NetworkDriver`."""

import contextlib
import socket
import threading
from collections.abc import Collection, Mapping
from typing import Any

import docker.types
from swarm_api import naming
from swarm_api.addresses import mac_of

from swarm_worker.engine import parse
from swarm_worker.engine.api import LONG_TIMEOUT_S, SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.spec import NAMES_INTERFACES_SINCE
from swarm_worker.net.engine_networks import BRIDGE, Attachment, EngineNetwork, Interface, Pool
from swarm_worker.net.errors import DriverError
from swarm_worker.tasks.runtime import EngineError, NotFoundError, UnavailableError

Json = dict[str, Any]

#: From version 28 on the engine drops what reaches a container by a port that the engine did not publish itself, and
#: with its nftables backend no other table can accept it. The table sw_forward protects the containers instead.
_UNPROTECTED = {f"com.docker.network.bridge.gateway_mode_ipv{version}": "nat-unprotected" for version in (4, 6)}
_UNPROTECTED_SINCE = (1, 48)
#: Older engines give eth0 to the network whose name sorts first, and that should be one of the service's own.
_SORTS_LAST = "~"


class DockerNetworks:
    """Creates, finds and removes them. Every failure is a DriverError."""

    def __init__(self, api: DockerApi) -> None:
        self._api = api
        self._names: dict[str, str] = {}  # network id -> the engine's name for it
        self._has_listed = False
        self._lock = threading.Lock()

    def ensure(self, network: EngineNetwork) -> None:
        """See `Networks.ensure`."""
        try:
            found = self._find(network.network_id)
            docker_name = self._name_for(network)
            if found and self._is_outdated(found, docker_name, network):
                self._remove(str(found["Id"]))
                found = None
            if not found:
                self._create(docker_name, network)
        except UnavailableError as problem:
            raise DriverError(str(problem)) from problem
        except EngineError as problem:
            raise DriverError(f"Docker could not create the network {network.name}: {problem}") from problem
        with self._lock:
            self._names[network.network_id] = str(found["Name"]) if found else docker_name

    def remove(self, network_id: str) -> None:
        """See `Networks.remove`."""
        found: Json | None = None
        try:
            found = self._find(network_id)
            if found:
                self._remove(str(found["Id"]))
        except EngineError as problem:
            if found and "active endpoints" in str(problem):
                name = found["Name"]
                raise DriverError(
                    f"The network {name} was removed, but containers of this node are still in it: stop them ("
                    f"'docker ps --filter network={name}' lists them)."
                ) from problem
            raise DriverError(str(problem)) from problem
        with self._lock:
            self._names.pop(network_id, None)

    def disconnect_all(self, network_id: str) -> None:
        """See `Networks.disconnect_all`."""
        try:
            if found := self._find(network_id):
                with self._api.call(LONG_TIMEOUT_S) as client:
                    for container_id in client.inspect_network(found["Id"])["Containers"]:
                        client.disconnect_container_from_network(container_id, found["Id"], force=True)
        except EngineError as problem:
            raise DriverError(str(problem)) from problem

    def network_ids(self) -> list[str]:
        """See `Networks.network_ids`."""
        try:
            networks = self._list()
        except EngineError as problem:
            raise DriverError(str(problem)) from problem
        found = {n["Labels"][naming.NETWORK_ID_LABEL]: str(n["Name"]) for n in networks}
        with self._lock:
            self._names, self._has_listed = found, True
        return list(found)

    def is_ours(self, docker_name: str) -> bool:
        """Whether the engine's network with this name belongs to the cluster."""
        with self._lock:
            return docker_name in self._names.values()

    def attachments(self, known: Collection[str]) -> list[Attachment]:
        """See `NetworkDriver.attachments`."""
        if not self._has_listed:  # a new worker knows only the networks that it has ensured
            self.network_ids()
        with self._lock:
            ours = {name: network_id for network_id, name in self._names.items()}
        try:
            with self._api.call(SHORT_TIMEOUT_S) as client:
                running = client.containers(filters={"network": list(ours)}) if ours else []
            found = []
            for summary in running:
                if summary["Id"] in known:
                    continue
                with contextlib.suppress(NotFoundError), self._api.call(SHORT_TIMEOUT_S) as client:  # removed since
                    found.append(_attachment(client.inspect_container(summary["Id"]), ours))
        except EngineError as problem:
            raise DriverError(str(problem)) from problem
        return found

    def docker_names(self, network_ids: list[str]) -> dict[str, str]:
        """The engine's names of these networks. Raises UnavailableError while one does not exist.

        A container that knows its networks by name, and not by the engine's id, can start after one was replaced.
        """
        with self._lock:
            known = dict(self._names)
        if any(network_id not in known for network_id in network_ids):
            self.network_ids()
            with self._lock:
                known = dict(self._names)
        missing = [network_id for network_id in network_ids if network_id not in known]
        if missing:
            raise UnavailableError(f"The network {missing[0]} is not on this node.")
        return {network_id: known[network_id] for network_id in network_ids}

    def _name_for(self, network: EngineNetwork) -> str:
        """Return the engine's name for a network. Call it after the engine has answered once."""
        if network.attachable:
            return network.name
        name = f"{network.name}.{network.network_id}"  # the user may have another network of this name
        if network.ingress and self._api.version < NAMES_INTERFACES_SINCE:
            return f"{_SORTS_LAST}{name}"
        return name

    def _is_outdated(self, found: Json, docker_name: str, network: EngineNetwork) -> bool:
        """Whether to replace a network. One that only needs another name stays while a container knows the old one."""
        pool = _ipam_pool(network.ipv4)
        pools = (found.get("IPAM") or {}).get("Config") or []
        current: Json = next((one for one in pools if one.get("Subnet") == pool["Subnet"]), {})
        differing = {key for key, value in pool.items() if value and current.get(key) != value}
        if found["Name"] == docker_name or differing - {"IPRange"}:
            return bool(differing)
        if network.ingress and _is_connected(network):  # it also carries connections to the tasks of other nodes
            return False
        with self._api.call(SHORT_TIMEOUT_S) as client:
            return not client.containers(all=True, filters={"network": [found["Name"]]})

    def _refuse_taken_name(self, name: str) -> None:
        with self._api.call(SHORT_TIMEOUT_S) as client:
            if any(network["Name"] == name for network in client.networks(names=[name])):
                raise DriverError(
                    f"Docker on this node has another network named {name}, so plain containers would join that one: "
                    f"remove it ('docker network rm {name}')."
                )

    def _find(self, network_id: str) -> Json | None:
        return next(iter(self._list(f"{naming.NETWORK_ID_LABEL}={network_id}")), None)

    def _list(self, label: str = naming.NETWORK_ID_LABEL) -> list[Json]:
        with self._api.call(SHORT_TIMEOUT_S) as client:
            return list(client.networks(filters={"label": label}))

    def _create(self, docker_name: str, network: EngineNetwork) -> None:
        if network.attachable:
            self._refuse_taken_name(docker_name)
        pools = [_ipam_pool(pool) for pool in (network.ipv4, network.ipv6) if pool]
        options = dict(network.options)
        with self._api.call(LONG_TIMEOUT_S) as client:
            if network.driver == BRIDGE and not network.internal and self._api.version >= _UNPROTECTED_SINCE:
                options |= _UNPROTECTED
            client.create_network(
                docker_name,
                driver=network.driver,
                options=options,
                ipam=docker.types.IPAMConfig(pool_configs=pools),
                internal=network.internal,
                enable_ipv6=network.ipv6 is not None,
                labels={naming.NETWORK_ID_LABEL: network.network_id},
            )

    def _remove(self, docker_id: str) -> None:
        with contextlib.suppress(NotFoundError), self._api.call(LONG_TIMEOUT_S) as client:
            client.remove_network(docker_id)


def _is_connected(network: EngineNetwork) -> bool:
    """Say whether the overlay has its device, which it lacks after a boot."""
    return naming.vxlan_name(network.network_id) in (name for _, name in socket.if_nameindex())


def _ipam_pool(pool: Pool) -> docker.types.IPAMPool:
    return docker.types.IPAMPool(subnet=pool.subnet, gateway=pool.gateway, iprange=pool.ip_range or None)


def _attachment(inspected: Json, network_ids: Mapping[str, str]) -> Attachment:
    interfaces = {
        network_ids[name]: _interface(inspected, joined)
        for name, joined in parse.endpoints(inspected).items()
        if name in network_ids
    }
    return Attachment(str(inspected["Id"]), int(inspected["State"]["Pid"]), interfaces)


def _interface(inspected: Json, joined: Json) -> Interface:
    address, mac = joined["IPAddress"], joined["MacAddress"]
    interface = Interface(address, mac, joined.get("GlobalIPv6Address") or "", _names(inspected, joined))
    if parse.may_have_rejoined(inspected):
        return interface._replace(mac=mac_of(address), first_mac=mac)
    return interface


def _names(inspected: Json, joined: Json) -> tuple[str, ...]:
    if naming.TASK_ID_LABEL in (inspected["Config"].get("Labels") or {}):
        return ()
    return tuple(dict.fromkeys([inspected["Name"].lstrip("/"), *(joined.get("Aliases") or ())]))
