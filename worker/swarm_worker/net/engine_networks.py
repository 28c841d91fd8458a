"""The engine's part of the cluster's networks: a bridge network for each overlay, and the macvlan networks."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import NamedTuple, Protocol

from swarm_api import naming
from swarm_api.spec.networks import MACVLAN

from swarm_worker.net.plan import MacvlanView, NetworkView, reserved_range

BRIDGE = "bridge"
_BRIDGE_NAME_OPTION = "com.docker.network.bridge.name"


class Interface(NamedTuple):
    """A container's addresses in one network."""

    address: str
    mac: str
    ipv6_address: str = ""
    names: tuple[str, ...] = ()  # of a container that is not a task: its name, then its aliases
    first_mac: str = ""  # the engine's choice, if the worker replaces it; the link-local address stays that one's


@dataclass(frozen=True)
class Attachment:
    """A running container in the cluster's networks."""

    container_id: str
    pid: int
    interfaces: Mapping[str, Interface]  # by network id


class Pool(NamedTuple):
    """A subnet as the engine knows it. It takes addresses from `ip_range` for containers that come without one."""

    subnet: str
    gateway: str
    ip_range: str = ""


@dataclass(frozen=True)
class EngineNetwork:
    """A network as the engine should have it."""

    network_id: str
    name: str
    driver: str
    options: Mapping[str, str]
    ipv4: Pool
    ipv6: Pool | None = None
    internal: bool = False
    attachable: bool = False
    ingress: bool = False

    @staticmethod
    def of_overlay(network: NetworkView, mtu: int) -> "EngineNetwork":
        """The bridge network that an overlay has on this node."""
        pool = Pool(network.subnet, network.gateway, network.attachable_range or reserved_range(network.subnet))
        ipv6 = Pool(network.ipv6_subnet, network.ipv6(pool.gateway), network.ipv6(pool.ip_range))
        return EngineNetwork(
            network_id=network.network_id,
            name=network.name,
            driver=BRIDGE,
            options={_BRIDGE_NAME_OPTION: network.bridge, naming.MTU_OPTION: str(mtu)},
            ipv4=pool,
            ipv6=ipv6 if network.ipv6_subnet else None,
            internal=network.internal,
            attachable=bool(network.attachable_range),
            ingress=network.ingress,
        )

    @staticmethod
    def of_macvlan(network: MacvlanView) -> "EngineNetwork":
        """A macvlan network, the same on all nodes."""
        return EngineNetwork(
            network.network_id, network.name, MACVLAN, network.options, Pool(network.subnet, network.router)
        )


class Networks(Protocol):
    """The engine's networks. Methods block and raise errors.DriverError, whose text is for people."""

    def ensure(self, network: EngineNetwork) -> None:
        """Create the network unless it exists.

        A network whose subnet or gateway differs is replaced.  Raises DriverError while containers are attached to it.
        Only an attachable network has its own name in the engine, for `docker run --network`.  Raises DriverError if
        the engine has another network of that name.
        """

    def remove(self, network_id: str) -> None:
        """Remove the network, if it exists. Raises DriverError when containers are attached."""

    def disconnect_all(self, network_id: str) -> None:
        """Take all running containers out of the network. They keep running."""

    def network_ids(self) -> Collection[str]:
        """The cluster's ids of the networks that the engine has, found by naming.NETWORK_ID_LABEL."""


class NetworkDriver(Networks, Protocol):
    """The engine's networks, and the containers in them."""

    def attachments(self, known: Collection[str]) -> Collection[Attachment]:
        """The containers that run in these networks, except those whose ids are in `known`."""


class EngineNetworks:
    """The cluster's networks in this node's engine. Remembers which ones are up to date, until forget()."""

    def __init__(self, driver: Networks) -> None:
        self._driver = driver
        self._applied: dict[str, EngineNetwork] = {}

    def forget(self) -> None:
        """Check every network with the engine again."""
        self._applied.clear()

    def ensure(self, network: EngineNetwork) -> None:
        """Create or update a network. Raises DriverError."""
        if self._applied.get(network.network_id) != network:
            self._applied.pop(network.network_id, None)
            self._driver.ensure(network)
            self._applied[network.network_id] = network

    def is_current(self, network_id: str) -> bool:
        """Whether the engine has the network as ensure() last asked for it."""
        return network_id in self._applied

    def network_ids(self) -> list[str]:
        """The ids of all networks that the engine has. Raises DriverError."""
        return sorted(self._driver.network_ids())

    def remove(self, network_id: str) -> None:
        """Remove a network. Raises DriverError, also when containers are attached."""
        self._applied.pop(network_id, None)  # first: a slow engine removes it although the call has failed
        self._driver.remove(network_id)
