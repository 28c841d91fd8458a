"""What one manager process is given: its settings, and who its node is."""

import ipaddress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from swarm_api.addresses import AddressError, is_ip, raft_address, split_address
from swarm_api.daemon_settings import DaemonSettings, SettingsError, load_settings
from swarm_api.defaults import ELECTION_TIMEOUT_S, MAX_ELECTION_TIMEOUT_S
from swarm_api.metrics.endpoint import Endpoint, EndpointError, endpoint_at
from swarm_api.node_file import NodeFile, NodeFileError
from swarm_api.syntax.quantities import parse_duration_ns

from swarm_manager.errors import StartError


@dataclass(frozen=True, slots=True)
class Settings(DaemonSettings):
    """The shared settings, those of `[manager]`, and where the manager keeps its data."""

    listen_address: str = ""  # empty: as node.json says, or all interfaces at the advertised port
    metrics_address: str = ""
    audit_export: str = ""  # a file, or `syslog`; empty: the audit log is only in the cluster's state
    acme_dns_hook: str = ""  # the program that sets DNS records for wildcard certificates; empty: none
    acme_dns_wait: str = "60s"  # for such a record to reach all name servers
    election_timeout: str = "580ms"  # of a leader's silence, before this manager asks for an election

    def __post_init__(self) -> None:
        if self.acme_dns_hook and not Path(self.acme_dns_hook).is_absolute():
            raise SettingsError(f"acme_dns_hook must be the absolute path of a program, not {self.acme_dns_hook!r}")
        try:
            parse_duration_ns(self.acme_dns_wait)
        except ValueError as error:
            raise SettingsError(f"acme_dns_wait: {error}") from error
        if not ELECTION_TIMEOUT_S <= self.election_timeout_s <= MAX_ELECTION_TIMEOUT_S:
            raise SettingsError(f"election_timeout must be between 580ms and 30s, not {self.election_timeout!r}")

    @property
    def election_timeout_s(self) -> float:
        """The election timeout in seconds."""
        try:
            return parse_duration_ns(self.election_timeout) / 1e9
        except ValueError as error:
            raise SettingsError(f"election_timeout: {error}") from error

    @property
    def key_dir(self) -> Path:
        """What the Raft data is encrypted with; in a folder of its own, so that a copy of the data reveals nothing."""
        return self.manager_dir / "keys"

    @property
    def identity_key_file(self) -> Path:
        """The key that endorses this manager's certificates for the Raft port."""
        return self.manager_dir / "identity.key"

    @property
    def audit_position_file(self) -> Path:
        """How much of the audit log was exported."""
        return self.manager_dir / "audit-exported"


def read_settings(flags: dict[str, Any]) -> Settings:
    """The manager's settings; StartError when a flag or the configuration file is wrong."""
    try:
        return load_settings(Settings, "manager", flags)
    except SettingsError as error:
        raise StartError(str(error)) from error


def read_node(settings: Settings) -> NodeFile:
    """Who this node is; StartError when the machine is not a node or its file is damaged."""
    try:
        node = NodeFile.load(settings.node_dir)
    except (OSError, NodeFileError) as error:
        raise StartError(f"node.json cannot be read ({error}): restore it, or leave and join again") from error
    if node is None:
        raise StartError(
            f"{settings.node_dir} has no node.json: this machine is not a node yet; run 'swarm-cli init' or "
            "'swarm-cli join' on it"
        )
    return node


def metrics_endpoint(settings: Settings) -> Endpoint | None:
    """Where to serve metrics; None: nowhere. StartError when the settings would not keep them from strangers."""
    try:
        return endpoint_at(settings.metrics_address, settings.metrics_token_file) if settings.metrics_address else None
    except EndpointError as error:
        raise StartError(str(error)) from error


def check_listen_address(address: str, what: str = "--listen-address") -> None:
    """Raise StartError, which names the flag or field `what`, unless this is HOST:PORT with room for Raft's port."""
    try:
        raft_address(address)
    except AddressError as error:
        raise StartError(f"{what} {error}") from error


def check_advertised_address(address: str) -> None:
    """Raise StartError unless other machines can connect to this address."""
    check_listen_address(address, "--advertise-address")
    host = split_address(address)[0]
    if not is_ip(host):
        raise StartError(f"--advertise-address needs an IP address, not the name {host!r}")
    if ipaddress.ip_address(host).is_unspecified:
        raise StartError(f"--advertise-address must be an address that other machines can reach, not {host}")
