"""What checks are given, and what they yield."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from swarm_api.addresses import on_all_interfaces, raft_address, split_address
from swarm_api.defaults import API_PORT, VXLAN_PORT, WIREGUARD_PORT
from swarm_api.doctor_pb2 import Check, ClusterFacts
from swarm_api.files.machine_files import on_machine
from swarm_api.node_doctor_pb2 import Prober

from swarm_worker.config import Config
from swarm_worker.net.kernel.commands import ENVIRONMENT


class Port(NamedTuple):
    """A port that a node opens."""

    number: int
    protocol: str
    is_needed: bool = True  # else the node works without it

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


@dataclass(frozen=True)
class Machine:
    """This machine as the node that it is, or is about to be.  What is not known is empty."""

    config: Config
    is_manager: bool
    is_node: bool = False
    advertise_address: str = ""
    listen_address: str = ""
    data_path_address: str = ""
    managers: Sequence[str] = ()  # the others, as HOST:PORT
    cluster: ClusterFacts = field(default_factory=lambda: ClusterFacts(uses_vxlan_port=True))
    clock_ahead_s: float | None = None  # of a manager's
    probers: Sequence[Prober] = ()
    arrived: Mapping[tuple[int, int], str] = field(default_factory=dict)  # (nonce, UDP port) -> a probe's source
    manager_problem: str = ""  # why its manager does not run

    @property
    def address(self) -> str:
        """The IP address by which others know it."""
        return split_address(self.advertise_address)[0] if self.advertise_address else ""

    @property
    def overlay_address(self) -> str:
        """Where other nodes send overlay traffic."""
        return self.data_path_address or self.address

    @property
    def manager_listens_at(self) -> list[tuple[str, int]]:
        """The addresses of API and Raft; none on a worker."""
        api = self.listen_address or on_all_interfaces(self.advertise_address or f"0.0.0.0:{API_PORT}")
        return [split_address(api), split_address(raft_address(api))] if self.is_manager else []

    @property
    def vxlan_port(self) -> Port:
        """Encrypted networks need it, too, at the end of their tunnels."""
        return Port(self.cluster.vxlan_port or VXLAN_PORT, "udp")

    @property
    def wireguard_port(self) -> Port:
        """The port of the tunnels."""
        return Port(WIREGUARD_PORT, "udp", self.cluster.uses_wireguard_port)

    @property
    def web_port(self) -> Port | None:
        """The port of the web page, if this machine serves it."""
        number = self.cluster.web_port
        return Port(number, "tcp", is_needed=False) if self.is_manager and number else None

    @property
    def proxy_ports(self) -> list[Port]:
        """The ports of HTTP and HTTPS, if this machine serves routes."""
        return [Port(number, "tcp") for number in self.cluster.proxy_ports]

    @property
    def tunnel_ports(self) -> list[Port]:
        """The ports that carry the cluster's networks between nodes."""
        used = {self.vxlan_port: self.cluster.uses_vxlan_port, self.wireguard_port: self.cluster.uses_wireguard_port}
        return [port for port, is_used in used.items() if is_used]

    @property
    def ports(self) -> list[Port]:
        """All ports that other machines use."""
        of_manager = [Port(number, "tcp") for _, number in self.manager_listens_at]
        return [*of_manager, self.vxlan_port, self.wireguard_port, *filter(None, [self.web_port])]


Findings = Iterator[Check]


def ok(finding: str) -> Check:
    """All is well."""
    return Check(result=Check.RESULT_OK, finding=finding)


def warning(finding: str, remedy: str = "") -> Check:
    """The node works, but not in all respects."""
    return Check(result=Check.RESULT_WARNING, finding=finding, remedy=remedy)


def failure(finding: str, remedy: str = "", *, only_if: bool = True) -> Check:
    """The node does not work; a warning unless `only_if`."""
    return Check(result=Check.RESULT_FAILURE if only_if else Check.RESULT_WARNING, finding=finding, remedy=remedy)


def machine_has(program: str) -> bool:
    """Whether a remedy may use this command: it runs on the machine, also where the node runs from the image."""
    return any(on_machine(f"{folder}/{program}").exists() for folder in ENVIRONMENT["PATH"].split(":"))


def install(*packages: str) -> str:
    """The command that installs packages on this machine."""
    return f"{'dnf' if machine_has('dnf') else 'apt-get'} install -y {' '.join(dict.fromkeys(packages))}"


def listed(things: Iterable[object]) -> str:
    """One or more things for a sentence: `a, b and c`."""
    *others, last = map(str, things)
    return f"{', '.join(others)} and {last}" if others else last
