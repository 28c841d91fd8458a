"""Which machines a cluster has, by the names that ssh knows them by: machines.json in the folder of its context.

It is kept here, not in the cluster, so that no one but the user decides where the user's ssh logs in.
"""

import json
from collections.abc import Collection, Sequence
from dataclasses import asdict, dataclass, field
from pathlib import Path

from swarm_api.client.access import Context, context, contexts_folder
from swarm_api.client.client import Client
from swarm_api.client.errors import AccessError, ClientError
from swarm_api.files.atomic_file import write_private
from swarm_api.ids import new_id
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import REACHABILITY_REACHABLE, Node
from swarm_api.security.identity import identify
from swarm_api.security.join_token import IdentityError

from swarm_cli.errors import CliError, MachineError, MachinesError
from swarm_cli.remote.machine import Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.ssh import parse_destination

_FILE = "machines.json"
_CONTEXT_BUDGET_S = 2.0


def _cluster_of(made_by_hand: Context) -> str:
    """The cluster that the context's certificate names; empty when it has none."""
    try:
        found = made_by_hand.credentials()
        return identify(found.certificate_pem, found.ca_pem).cluster_id
    except (AccessError, IdentityError):
        return ""


@dataclass(slots=True)
class Inventory:
    """The machines of the cluster of one context."""

    name: str
    cluster_id: str = ""  #: empty until the first machine is known to have created it
    machines: dict[str, str] = field(default_factory=dict)  #: destination: node id, empty until it is known
    package_folders: list[str] = field(default_factory=list)
    id: str = field(default_factory=new_id)  #: tells its own cluster from one that others made on the same machine

    @property
    def context(self) -> Context:
        """The context, which need not exist yet."""
        return context(self.name)

    @property
    def _path(self) -> Path:
        return self.context.folder / _FILE

    @staticmethod
    def load(name: str) -> "Inventory":
        """The inventory of a context, empty when it has none; CliError when it is damaged."""
        path = Inventory(name)._path
        try:
            data = json.loads(path.read_text())
            machines = {parse_destination(one): str(node_id) for one, node_id in data["machines"].items()}
            folders = [str(one) for one in data["package_folders"]]
            return Inventory(name, str(data["cluster_id"]), machines, folders, str(data["id"]))
        except FileNotFoundError:
            return Inventory(name, _cluster_of(context(name)))
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            raise CliError(
                f"{path} cannot be read ({error}); run 'swarm-cli context rm {name}', then 'swarm-cli cluster up' with "
                "the cluster's machines."
            ) from error

    @staticmethod
    def name_for(destinations: Sequence[str]) -> str | None:
        """The context that has any of these machines."""
        names = sorted(path.parent.name for path in contexts_folder().glob(f"*/{_FILE}"))
        return next((name for name in names if Inventory.load(name).machines.keys() & destinations), None)

    def save(self) -> None:
        """Write it; CliError when that fails."""
        try:
            self.context.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            write_private(self._path, json.dumps(asdict(self), indent=1).encode() + b"\n")
        except OSError as error:
            raise CliError(f"{self._path} cannot be written: {error.strerror}.") from error

    def recognize(self, machines: Sequence[Machine]) -> None:
        """Learn the cluster's id, if the command that created the cluster ended before it did."""
        for machine in machines:
            if not self.cluster_id and machine.facts.creator == self.id:
                self.cluster_id = machine.facts.cluster_id

    def has(self, machine: Machine) -> bool:
        """Whether the machine is a node of this cluster."""
        return bool(self.cluster_id) and machine.facts.cluster_id == self.cluster_id

    def node_ids(self, machines: Sequence[Machine]) -> dict[Machine, str]:
        """The node that each machine is or was, empty if it never joined; MachinesError for unknown machines."""
        claimed = {one.name: one.facts.node_id for one in machines if self.has(one)}
        unknown = MachineError(f"It is not a machine of {self.name!r}, which has {', '.join(self.machines)}.")
        MachinesError.check({one.name: unknown for one in machines if one.name not in claimed | self.machines})
        # What was recorded goes first: a machine could claim to be another node, to have that one removed.
        taken = self.machines.values()
        believed = {name: node for name, node in claimed.items() if name not in self.machines or node not in taken}
        return {one: self.machines.get(one.name) or believed.get(one.name, "") for one in machines}

    def machines_of(
        self, connections: Machines, due: Sequence[Node], names: Sequence[str], verb: str
    ) -> dict[Machine, Node]:
        """Reach the machines of the nodes that are due, or only the named ones. `verb` is what the user asked for."""
        if names:
            named = self.node_ids(connections.reach_all(names))
            no_node = MachineError("It is not a node; 'swarm-cli cluster add' installs Raftswarm and joins it.")
            MachinesError.check({one.name: no_node for one, node_id in named.items() if not node_id})
            return {machine: node for node in due for machine, node_id in named.items() if node_id == node.id}
        known = {node_id: name for name, node_id in self.machines.items()}
        if unknown := [node_name(node) for node in due if node.id not in known]:
            raise CliError(
                f"It is not known how ssh reaches {', '.join(unknown)}; say that with 'swarm-cli cluster add "
                f"USER@HOST', or name the machines to {verb}."
            )
        return dict(zip(connections.reach_all([known[node.id] for node in due]), due, strict=True))

    def record(self, machines: Sequence[Machine]) -> None:
        """Add the machines, and save.

        A node that was known by another name keeps only the new one. A machine that is known already, or named along
        with that node's, cannot take its place.
        """
        claims = {machine.name: machine.facts.node_id for machine in machines}
        for name, node_id in claims.items():
            holders = (one for one, held in self.machines.items() if held == claims.get(one, held) == node_id)
            holder = next(holders, name) if node_id else name
            if holder == name:
                self.machines[name] = node_id
            elif name in self.machines or holder in claims:
                self.machines.setdefault(name, "")
            else:
                self.machines = {name if one == holder else one: held for one, held in self.machines.items()}
        self.recognize(machines)
        self.save()

    def forget(self, names: Collection[str], node_ids: Collection[str]) -> None:
        """Remove these machines, and these nodes by whichever name, and save."""
        gone = set(node_ids) - {""}
        self.machines = {name: node for name, node in self.machines.items() if name not in names and node not in gone}
        self.save()

    def put_first(self, manager_ids: Collection[str]) -> None:
        """Have `find_manager` try these nodes before any worker, which could pretend to be a manager; and save."""
        self.machines = dict(sorted(self.machines.items(), key=lambda entry: entry[1] not in manager_ids))
        self.save()

    def find_manager(
        self, connections: Machines, others: Sequence[Machine] = (), *, but: Collection[str] = ()
    ) -> RemoteManager:
        """The first manager that has a quorum, of these machines or `others`, that is not one of the nodes `but`.

        A machine's word is not enough: if the context answers, which checks certificates, it says who the managers
        are. Raises MachinesError when there is none.
        """
        errors: dict[str, MachineError] = {}
        managers = self._managers_by_context()
        names = list(dict.fromkeys((*self.machines, *(one.name for one in others))))
        if managers:  # ssh waits long for a machine that is down
            names.sort(key=lambda name: not managers.get(self.machines.get(name, "")))
        for name in names:
            reached, failed = connections.reach([name])
            errors |= failed
            self.recognize(reached)
            for machine, node_id in self.node_ids([one for one in reached if self.has(one)]).items():
                is_named = node_id in managers if managers else True
                if machine.facts.manager_runs and is_named and machine.facts.node_id not in but:
                    manager = RemoteManager(machine, connections.cleanup)
                    try:
                        manager.ask(lambda client: client.info())
                    except MachineError as error:  # it is cut off, or was removed while it was away
                        errors[name] = error
                    else:
                        return manager
        advice = "promote another node first, or use 'swarm-cli cluster down'" if but else "start, unlock or name one"
        raise MachinesError(errors, f"No {'other ' if but else ''}manager of {self.name!r} can be reached; {advice}.")

    def _managers_by_context(self) -> dict[str, bool]:
        """Whether each manager is reachable, by its node's id; empty when the context gets no answer."""
        try:
            with Client.connect(context=self.name, budget_s=_CONTEXT_BUDGET_S) as client:
                info = client.info()
        except ClientError:
            return {}
        managers = info.managers if info.cluster_id == self.cluster_id else ()
        return {one.node_id: one.reachability == REACHABILITY_REACHABLE for one in managers}
