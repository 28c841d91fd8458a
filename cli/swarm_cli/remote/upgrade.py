"""`cluster upgrade`: the plan that installs another version, node by node.

Which versions the cluster admits, and whose turn it is, is decided in swarm_api.client.upgrade.
"""

import contextlib
from collections.abc import Sequence

from swarm_api.client.client import Client
from swarm_api.client.errors import PreconditionError
from swarm_api.client.readiness import what_is_missing
from swarm_api.defaults import SYSTEMD_UNIT
from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node
from swarm_api.releases import node_version
from swarm_api.states import has_left
from swarm_api.types_pb2 import NodeRole

from swarm_cli.errors import MachineError, MachinesError, NotReadyError
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.packages import Package, install, package_for, version_order
from swarm_cli.remote.plan import Plan, Say, Step, script_step
from swarm_cli.render.output import one_line, warn


class RollingUpgrade:
    """The way of a cluster to the version of the first of `packages`."""

    def __init__(
        self, connections: Machines, inventory: Inventory, packages: Sequence[Package], timeout_s: float
    ) -> None:
        self.version = packages[0].version
        self.manager = inventory.find_manager(connections)
        self._connections, self._inventory, self._timeout_s = connections, inventory, timeout_s
        self._packages = [one for one in packages if one.version == self.version]
        self._unlock_key = ""
        self._awaits_upgraded = False

    def plan(self, names: Sequence[str], *, may_downgrade: bool) -> Plan:
        """A stage for each of these machines (none: all) that runs another version; CliError if one cannot change."""
        due = self.manager.ask(lambda client: client.upgrade.plan(self.version))
        plan, errors = Plan(), {}
        for machine, node in self._inventory.machines_of(self._connections, due, names, "upgrade").items():
            try:
                self._check(machine, node, may_downgrade=may_downgrade)
                plan.stages.append({machine: [*self._install(machine), self._wait(machine, node)]})
            except MachineError as error:
                errors[machine.name] = error
        MachinesError.check(errors)
        # Going back is the remedy for a release that fails, so nothing holds it up.
        goes_forward = any(version_order(node_version(node)) < version_order(self.version) for node in due)
        self._awaits_upgraded = goes_forward and not names
        return plan

    def run(self, plan: Plan) -> None:
        """Run the plan; it stops at the first node that does not come back."""
        self._check_upgraded()
        if not plan.stages:
            return
        self._inventory.save()
        if self.manager.ask(lambda client: client.cluster().spec.autolock):
            self._unlock_key = self.manager.ask(lambda client: client.unlock_key())
        plan.run()

    def _check_upgraded(self) -> None:
        """A node at which an earlier run stopped may have the version, and so be in no plan, and still not work."""
        problems = self.manager.ask(self._problems_of_upgraded)
        if not problems:
            return
        warn(one_line(" ".join(problems.values())))
        if self._awaits_upgraded:
            # A machine that is switched off says nothing about the release.
            names = [name for name, node_id in self._inventory.machines.items() if node_id in problems]
            reached, _ = self._connections.reach(names)
            awaited = {machine.facts.node_id for machine in reached}

            def missing(client: Client) -> str:
                left = self._problems_of_upgraded(client)
                return one_line(" ".join(problem for node_id, problem in left.items() if node_id in awaited))

            try:
                self.manager.wait(missing, self._timeout_s, lambda _: None)
            except NotReadyError as error:
                raise NotReadyError(
                    f"{error} No further machine was upgraded; repair that, go back with --package, or name the "
                    "machines to upgrade anyway."
                ) from error

    def _problems_of_upgraded(self, client: Client) -> dict[str, str]:
        upgraded = (node for node in client.nodes.list() if node_version(node) == self.version and not has_left(node))
        problems = {node.id: what_is_missing(client.connection, node.id) for node in upgraded}
        return {node_id: problem for node_id, problem in problems.items() if problem}

    def _check(self, machine: Machine, node: Node, *, may_downgrade: bool) -> None:
        if machine.facts.node_id != node.id:
            raise MachineError(f"It is not node {node_name(node)} any more; use 'swarm-cli cluster remove' first.")
        if not (machine.facts.version and machine.facts.has_systemd):
            raise MachineError("It does not run the Debian package under systemd; upgrade it by hand.")
        if not may_downgrade and version_order(node_version(node)) > version_order(self.version):
            raise MachineError(
                f"It runs {node_version(node)}, and the newest package here is {self.version}; to go back to that one, "
                "name it with --package."
            )

    def _install(self, machine: Machine) -> list[Step]:
        if machine.facts.has_raftswarm and machine.facts.version == self.version:
            return [script_step(machine, "restart the daemon", f"systemctl restart {SYSTEMD_UNIT}")]
        return install(machine, package_for(machine, self._packages))  # which restarts the daemon

    def _wait(self, machine: Machine, node: Node) -> Step:
        # By the cluster's word, not the machine's: a manager is given the unlock key.
        node_id, is_manager = node.id, node.spec.role == NodeRole.NODE_ROLE_MANAGER
        # A manager is asked itself: only its own answer proves that it is back.
        is_other = is_manager and machine is not self.manager.machine
        manager = RemoteManager(machine, self._connections.cleanup) if is_other else self.manager

        def missing(client: Client) -> str:
            if is_manager and self._unlock_key:
                with contextlib.suppress(PreconditionError):  # it is not locked
                    client.unlock(self._unlock_key)
            try:
                return what_is_missing(client.connection, node_id, self.version)
            except PreconditionError:  # for a moment after it took the key
                return "Its manager is locked."

        def run(say: Say) -> None:
            manager.wait(missing, self._timeout_s, say)

        ask = manager.shown("node", "ls", f"--filter=id={node_id}")
        command = f"until {ask} | grep Ready | grep -v Unreachable | grep -Fw {self.version}; do sleep 1; done"
        return Step("become ready", run, is_change=False, command=command)
