"""`cluster up` and `cluster add`: the plan that makes machines nodes."""

import re
import shlex
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property

from swarm_api.addresses import split_address
from swarm_api.client.access import parse_addresses
from swarm_api.client.client import Client
from swarm_api.client.readiness import what_is_missing
from swarm_api.defaults import SYSTEMD_UNIT
from swarm_api.doctor_pb2 import Check
from swarm_api.node_file import NODE_FILE_NAME
from swarm_api.releases import Release
from swarm_api.text.enums import from_label
from swarm_api.types_pb2 import NodeRole

from swarm_cli.errors import CliError, InputError, MachineError, MachinesError
from swarm_cli.remote._ipv4 import first_address
from swarm_cli.remote.addresses import address_flags, is_foreign
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import CREATOR_FILE, Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.packages import Package, provision
from swarm_cli.remote.plan import Plan, Say, Step
from swarm_cli.remote.probes import PROBES, described, failures_before_join
from swarm_cli.remote.ssh import host_of
from swarm_cli.remote.wireguard import wireguard_steps
from swarm_cli.render.output import one_line

_USUAL_MANAGERS = 3
_TOKEN_VALID_S = 600
_NAT_ADVICE = (
    "If NAT hides the manager's address from this machine, the cluster must be created with "
    "--advertise-address HOST=PUBLIC_IP for each machine."
)
_IS_NODE = f"[ -e {CREATOR_FILE.with_name(NODE_FILE_NAME)} ]"


@dataclass(frozen=True, slots=True)
class Settings:
    """How machines become nodes."""

    packages: Sequence[Package]
    may_install_engine: bool
    timeout_s: float  #: for a node to become ready; 0: no limit
    ignored_checks: Sequence[str] = ()
    advertise_address: str | None = None  #: of the machine that creates the cluster
    address_pools: Sequence[str] = ()  #: of a new cluster
    overlay_encryption: str | None = None  #: on or off; None: a new cluster encrypts, and another stays as it is
    addresses: Mapping[str, str] = field(default_factory=dict)  #: to advertise, by machine; they may be forwarded


def choose_cluster(inventory: Inventory, machines: Sequence[Machine]) -> None:
    """Decide which cluster `up` is about, and set the inventory's id to it; empty for a new one.

    Machines join only a cluster that is known here.  Another one becomes known when all machines are its nodes.
    """
    inventory.recognize(machines)
    clusters = {machine.facts.cluster_id for machine in machines}
    if inventory.cluster_id and inventory.cluster_id in clusters:
        return
    if inventory.cluster_id or inventory.context.exists():
        raise CliError(
            f"The context {inventory.name!r} exists, and is not known to have any of these machines; choose another "
            f"--name, use 'swarm-cli cluster add', or forget it with 'swarm-cli context rm {inventory.name}'."
        )
    inventory.machines.clear()
    if len(clusters) == 1:
        inventory.cluster_id = clusters.pop()


def choose_managers(machines: Sequence[Machine], existing: Collection[str], wanted: int | None) -> list[Machine]:
    """The machines to become managers, next to the nodes `existing`; InputError when `wanted` cannot be reached.

    Without `wanted`, no node changes its role: there are three managers if new machines suffice for that.
    """
    candidates = [one for one in machines if not one.facts.node_id]
    if wanted is None:
        wanted = _USUAL_MANAGERS if len(existing) + len(candidates) >= _USUAL_MANAGERS else 1
        return candidates[: max(wanted - len(existing), 0)]
    candidates = [one for one in machines if one.facts.node_id not in existing]
    if wanted < len(existing):
        raise InputError(f"The cluster has {len(existing)} managers already; 'swarm-cli node demote' makes them fewer.")
    if wanted > len(existing) + len(candidates):
        raise InputError(f"There are too few machines for {wanted} managers; name more, or lower --managers.")
    return candidates[: wanted - len(existing)]


def _network_cause(machine: Machine, manager_address: str) -> str:
    """Say how the network may have made a join fail: `join` itself only sees that no answer comes."""
    failures = failures_before_join(machine, manager_address)
    if narrow := [check for check in failures if check.subject == Check.SUBJECT_MTU]:
        return described(narrow)
    return _NAT_ADVICE if any(check.subject == Check.SUBJECT_MANAGERS for check in failures) else ""


class Growth:
    """Machines on their way into the inventory's cluster, which the first one creates if there is none."""

    def __init__(
        self, connections: Machines, inventory: Inventory, machines: Sequence[Machine], settings: Settings
    ) -> None:
        self._inventory, self._machines, self._settings = inventory, machines, settings
        self._connections = connections
        self.warnings: list[str] = []  #: those that `init` and `join` have printed
        self._is_new = not inventory.cluster_id
        if self._is_new:
            self.manager, nodes = RemoteManager(machines[0], connections.cleanup), []
        else:
            self.manager = inventory.find_manager(connections, machines)
            nodes = list(self.manager.ask(lambda client: client.nodes.list()))
            if settings.advertise_address not in (None, *(node.manager_address for node in nodes)):
                raise InputError(
                    "The cluster exists already with other addresses; leave out --advertise-address. To give a new "
                    "machine an address or a port, write HOST=IP[:PORT], or use 'swarm-cli join --advertise-address'."
                )
            self._check_pools()
        self._encrypts = self._decide_encryption()
        self._nodes = {node.id: node for node in nodes}
        self.manager_ids = {node.id for node in nodes if node.spec.role == NodeRole.NODE_ROLE_MANAGER}

    def plan(self, managers: Collection[Machine]) -> Plan:
        """What is missing, with these machines as further managers; MachinesError when a machine cannot take part."""
        version = self.manager.machine.facts.version
        packages = sorted(self._settings.packages, key=lambda one: one.version != version)  # the cluster's first
        release, may_install = self._release(packages), self._settings.may_install_engine
        prepare, errors = {}, {}
        installs_wireguard = False
        for machine in self._machines:
            try:
                self._check(machine)
                self._check_copy(machine)
                self._check_address(machine)
                prepare[machine] = provision(machine, packages, release, may_install_engine=may_install)
                wireguard = self._wireguard(machine)
                prepare[machine] += wireguard
                installs_wireguard |= bool(wireguard)
            except MachineError as error:
                errors[machine.name] = error
        MachinesError.check(errors)
        stages = [prepare]
        if self._is_new and installs_wireguard:  # if that fails anywhere, the admin can still do without encryption
            stages.append({self.manager.machine: [self._init()]})
        elif self._is_new:
            prepare[self.manager.machine].append(self._init())
        enter = {one: [*self._enter(one, as_manager=one in managers), self._wait(one)] for one in self._machines}
        return Plan([*stages, enter])

    def _release(self, packages: Sequence[Package]) -> Release | None:
        """The cluster's version. A new cluster gets that of its first machine, which only a package tells."""
        if not self._is_new:
            return self.manager.ask(lambda client: client.connection.cluster_version())
        first = self.manager.machine.facts
        offered = (one.version for one in packages if one.architecture == first.architecture)
        version = first.version if first.has_raftswarm else next(offered, "")
        return Release.of(version) if version else None

    def _check_pools(self) -> None:
        if not self._settings.address_pools:
            return
        pools = self.manager.ask(lambda client: client.cluster().spec.address_pools)
        if set(pools) != set(self._settings.address_pools):
            raise InputError(f"The cluster exists already with the pool {', '.join(pools)}; leave out --address-pool.")

    def _decide_encryption(self) -> bool:
        """Return whether the cluster encrypts. Raises InputError if it exists with the other setting."""
        wanted = self._settings.overlay_encryption
        if self._is_new:
            return wanted != "off"
        encrypts: bool = self.manager.ask(lambda client: client.cluster().spec.encrypted_overlays)
        actual = "on" if encrypts else "off"
        if wanted not in (None, actual):
            raise InputError(
                f"The cluster exists already with encryption {actual}; leave out --overlay-encryption, or first run "
                f"'swarm-cli cluster update --overlay-encryption {wanted}' on {self.manager.machine.name}."
            )
        return encrypts

    def _wireguard(self, machine: Machine) -> list[Step]:
        if machine.facts.node_id or not self._encrypts:
            return []
        if self._is_new:
            return wireguard_steps(machine, "add --overlay-encryption off")
        return wireguard_steps(machine, "run 'swarm-cli cluster update --overlay-encryption off' on a manager")

    def _check(self, machine: Machine) -> None:
        facts = machine.facts
        same = next(one for one in self._machines if one.facts.identity == facts.identity)
        if same is not machine:
            raise MachineError(f"It is the same machine as {same.name}; name it once.")
        if facts.node_id and not self._inventory.has(machine):
            raise MachineError(
                f"It is a node of another cluster ({facts.cluster_id}); leave it out, or run 'swarm-cli leave' on it."
            )
        if facts.node_id and facts.node_id not in self._nodes:
            raise MachineError("Its node was removed from the cluster; run 'swarm-cli leave --force' on it first.")
        if not facts.node_id and self._inventory.machines.get(machine.name) in self._nodes:
            raise MachineError(
                f"The cluster still has the node that it once was; run 'swarm-cli cluster remove {machine.name}' first."
            )

    def _check_copy(self, machine: Machine) -> None:
        """Tell a machine that was made from a node's disk from that node under another name."""
        node_id = machine.facts.node_id
        if not node_id:
            return
        recorded, _ = self._connections.reach(
            [name for name, one in self._inventory.machines.items() if one == node_id]
        )
        first = next(one for one in (*recorded, *self._machines) if one.facts.node_id == node_id)
        if first.facts.identity != machine.facts.identity:
            # Not `leave`: the copy would leave in the name of the original.
            raise MachineError(
                f"It is the same node as {first.name}, so one has a copy of the other's disk; shut the copy down, run "
                f"'systemctl restart {SYSTEMD_UNIT}' on the original, and add a machine with a fresh system."
            )

    def _check_address(self, machine: Machine) -> None:
        address, node = self._given_address(machine), self._nodes.get(machine.facts.node_id)
        if not address:
            return
        if node:
            current = node.manager_address or node.status.address
            if current not in (address, split_address(address)[0]):
                raise MachineError(
                    f"It is a node already, at {current}; leave out its --advertise-address, or run 'swarm-cli rejoin "
                    f"{' '.join(self._address_flags(machine))}' on it."
                )
        elif is_foreign(machine, address) and not self._is_forwarded(machine, address):
            raise MachineError(
                f"None of its interfaces has {split_address(address)[0]}; correct the address or, if NAT forwards it "
                f"to this machine, write --advertise-address {machine.name}={address}."
            )

    def _given_address(self, machine: Machine) -> str:
        creates_cluster = self._is_new and machine is self.manager.machine
        default = self._settings.advertise_address if creates_cluster else None
        return self._settings.addresses.get(machine.name, default or "")

    def _is_forwarded(self, machine: Machine, address: str) -> bool:
        """A typing error looks like NAT, so the user must have named the machine, or ssh must reach it there."""
        host = split_address(address)[0]
        if machine.name in self._settings.addresses:
            return host not in machine.facts.interface_addresses
        return is_foreign(machine, address) and host == host_of(machine.name)

    def _address_flags(self, machine: Machine, default: str = "") -> list[str]:
        if address := self._given_address(machine):
            return address_flags(address, is_forwarded=self._is_forwarded(machine, address))
        return address_flags(default, is_forwarded=False) if default else []

    def _become_node(self, machine: Machine, script: str, token: str = "") -> None:
        output = machine.change(script, token)
        for warning in re.findall("^Warning: (.*)", output, re.MULTILINE):
            self.warnings.append(f"{machine.name}: {one_line(warning)}")
        machine.survey()

    def _command(self, *arguments: str) -> str:
        own_checks = (name for name in self._settings.ignored_checks if from_label(Check.Subject, name) not in PROBES)
        ignored = (f"--ignore-check={name}" for name in own_checks)
        return shlex.join(["swarm-cli", *arguments, *ignored])

    def _first_address(self) -> str:
        return self._given_address(self.manager.machine) or self._found_address

    @cached_property
    def _found_address(self) -> str:
        """The address of the first machine. It must fit those that the user has given to others."""
        is_given = self._settings.advertise_address or self._settings.addresses
        return self.manager.machine.facts.address if is_given else first_address(self._machines)

    def _init(self) -> Step:
        machine = self.manager.machine
        advertise = self._address_flags(machine, self._found_address)
        pools = [f"--address-pool={pool}" for pool in self._settings.address_pools]
        encryption = f"--overlay-encryption={'on' if self._encrypts else 'off'}"
        init = self._command("init", f"--name={self._inventory.name}", *advertise, *pools, encryption)
        script = f"{init} >/dev/null"  # it prints a token

        def run(_: Say) -> None:
            # Also after a failure: `init` may give up waiting for a cluster that it has created.
            sign = f"! {_IS_NODE} || echo {shlex.quote(self._inventory.id)} >{CREATOR_FILE}"
            self._become_node(machine, f"{_IS_NODE} || trap {shlex.quote(sign)} EXIT\n{script}")

        return Step("create the cluster", run, machine.connection.shown(script))

    def _enter(self, machine: Machine, *, as_manager: bool) -> list[Step]:
        if machine is self.manager.machine:
            return []
        if not machine.facts.node_id:
            return [self._join(machine, "manager" if as_manager else "worker")]
        return [self._promote(machine.facts.node_id)] if as_manager else []

    def _join(self, machine: Machine, role: str) -> Step:
        def script(addresses: Sequence[str]) -> str:
            return (
                f"{self._command('join', '--token-file=-', *self._address_flags(machine))} -- {shlex.join(addresses)}"
            )

        def run(_: Say) -> None:
            token = self.manager.ask(
                lambda client: client.create_join_token(from_label(NodeRole, role), valid_for_s=_TOKEN_VALID_S, uses=1)
            )
            managers = addresses or token.manager_addresses
            try:
                self._become_node(machine, script(managers), token.text)
            except MachineError as error:
                cause = _network_cause(machine, managers[0]) if managers else ""
                raise MachineError(f"{error} {cause}".strip()) from error

        addresses = self._manager_addresses()
        create = self.manager.shown(
            "join-token", "create", "-q", f"--role={role}", f"--for={_TOKEN_VALID_S}s", "--uses=1"
        )
        join = machine.connection.shown(script(addresses or ["ADDRESS_OF_THE_FIRST_MACHINE"]), has_input=True)
        return Step(f"join as a {role}", run, f"{create} | {join}")

    def _manager_addresses(self) -> tuple[str, ...]:
        """Where the manager that makes the tokens is; empty when its machine has yet to choose that."""
        if self._is_new:
            return parse_addresses([self._first_address()])
        node = self._nodes.get(self.manager.machine.facts.node_id)
        return parse_addresses([node.manager_address] if node else [])

    def _promote(self, node_id: str) -> Step:
        def promote(client: Client) -> None:
            client.nodes.edit(node_id, lambda spec: setattr(spec, "role", NodeRole.NODE_ROLE_MANAGER))

        command = self.manager.shown("node", "promote", node_id)
        return Step("become a manager", lambda _: self.manager.ask(promote), command)

    def _wait(self, machine: Machine) -> Step:
        def missing(client: Client) -> str:
            return what_is_missing(client.connection, machine.facts.node_id)

        return Step(
            "become ready", lambda say: self.manager.wait(missing, self._settings.timeout_s, say), is_change=False
        )
