"""`cluster reboot`: which machines are due, in which order, and where a run that fails has stopped.

The managers keep the progress with the nodes, so any computer can continue a run. The latest run owns it: an earlier
one is refused at its next step.
"""

import contextlib
from collections.abc import Sequence
from pathlib import Path

from swarm_api.naming import node_name
from swarm_api.objects_pb2 import Node, NodeReboot
from swarm_api.states import has_left
from swarm_api.text.enums import label
from swarm_api.types_pb2 import NODE_STATE_READY, NodeAvailability

from swarm_cli.errors import CliError, MachineError, MachinesError
from swarm_cli.remote.inventory import Inventory
from swarm_cli.remote.machine import Machine, Machines
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.plan import Plan
from swarm_cli.remote.reboot_turn import BOOT_ID_FILE, RebootSettings, Turn, requires_reboot, until_it_works
from swarm_cli.render.output import echo, one_line, warn

_CANCEL = "'swarm-cli cluster reboot --cancel'"


class RollingReboot:
    """One run of the command."""

    def __init__(self, connections: Machines, inventory: Inventory, settings: RebootSettings) -> None:
        self.manager = inventory.find_manager(connections)
        self.turns: list[Turn] = []
        self._connections = connections
        self._inventory = inventory
        self._settings = settings

    def plan(self, names: Sequence[str]) -> Plan:
        """Return a stage for each of these machines (none: all) that is due. Raises CliError if one cannot reboot."""
        nodes = self._nodes()
        due = choose_due(nodes)
        self._await_booting(due)
        machines = self._inventory.machines_of(self._connections, due, names, "reboot")
        if left := [node for node in due if node.HasField("reboot")]:
            if len(machines) < len(left):
                raise CliError(
                    f"An earlier reboot has not finished with {_names(left)}; continue it without naming machines, or "
                    f"end it with {_CANCEL}."
                )
            echo(f"An earlier reboot continues with {_names(left)}; {_CANCEL} ends it instead.", err=True)
        for node in nodes:
            if node.status.state != NODE_STATE_READY and node not in due:
                warn(f"Node {_names([node])} is down, and is left out.")
        machines = {machine: node for machine, node in machines.items() if self._has_work(machine, node)}
        refusals = {machine.name: refusal(machine, node) for machine, node in machines.items()}
        MachinesError.check({name: MachineError(reason) for name, reason in refusals.items() if reason})
        self.turns = [self._turn(machine, node) for machine, node in machines.items()]
        return Plan([{turn.machine: turn.steps(is_last=turn is self.turns[-1])} for turn in self.turns])

    def downtime(self) -> list[str]:
        """Return a sentence for each thing that the planned turns take down."""
        return self._start(dry_run=True)

    def run(self, plan: Plan) -> None:
        """Run the plan. It stops at the first failure, and says what state that node is in."""
        if self.manager.ask(lambda client: client.cluster().spec.autolock):
            self._settings.unlock_key = self.manager.ask(lambda client: client.unlock_key())
        self._start()  # also without turns: it releases the nodes that an earlier run has left
        if not self.turns:
            return
        try:
            plan.run()
        except (MachinesError, KeyboardInterrupt):
            self._settings.stopped.set()
            self._report_stop()
            raise
        self._spread_tasks()

    def cancel(self) -> list[Node]:
        """End an unfinished run, and give its node the earlier availability. Return the nodes that were left."""
        left = [node for node in self._nodes() if node.HasField("reboot")]
        self.manager.ask(lambda client: client.reboots.start((), self._settings.run_id))
        return left

    def _nodes(self) -> list[Node]:
        return [node for node in self.manager.ask(lambda client: client.nodes.list()) if not has_left(node)]

    def _start(self, *, dry_run: bool = False) -> list[str]:
        node_ids = [turn.node.id for turn in self.turns]
        return self.manager.ask(lambda client: client.reboots.start(node_ids, self._settings.run_id, dry_run=dry_run))

    def _await_booting(self, due: Sequence[Node]) -> None:
        """Wait for the machine that an earlier run has just rebooted."""
        booting = {node.id for node in due if node.reboot.stage == NodeReboot.STAGE_BOOTING}
        name = next((name for name, node_id in self._inventory.machines.items() if node_id in booting), None)
        if name is None:
            return
        echo(f"{name}: waiting for ssh after its reboot", err=True)
        try:
            until_it_works(lambda: self._connections.reach_again(name), self._settings)
        except MachineError as error:
            raise MachinesError({name: error}, f"Bring it back, or end the reboot with {_CANCEL}.") from error

    def _has_work(self, machine: Machine, node: Node) -> bool:
        """A command may be what makes a reboot required, so with one, each machine has its turn."""
        if self._settings.command or not self._settings.if_required:
            return True
        return _has_begun(node) or requires_reboot(machine)

    def _turn(self, machine: Machine, node: Node) -> Turn:
        judge = self.manager
        if judge.machine.facts.node_id == node.id:
            with contextlib.suppress(MachinesError):  # it is the only manager
                judge = self._inventory.find_manager(self._connections, but=[node.id])
        own = RemoteManager(machine, self._connections.cleanup) if node.HasField("manager_status") else None
        return Turn(machine, node, judge, own, self._settings)

    def _report_stop(self) -> None:
        turn = next((turn for turn in self.turns if not turn.is_done), None)
        if turn is None:
            return
        try:
            warn(describe_state(turn.judge.ask(lambda client: client.nodes.get(turn.node.id))))
        except MachineError:
            warn(f"No manager answers, and node {_names([turn.node])} may be in maintenance.")

    def _spread_tasks(self) -> None:
        """The last node has given its tasks away, and no later turn brings it others."""
        judge = self.turns[-1].judge
        moved = {service_id for turn in self.turns for service_id in turn.moved_service_ids}
        moved &= {service.id for service in judge.ask(lambda client: client.services.list())}
        if moved and judge.ask(lambda client: client.rebalancing.start(sorted(moved))).moves:
            echo("The tasks that moved are being spread over the nodes again.", err=True)


def choose_due(nodes: Sequence[Node]) -> list[Node]:
    """Return the nodes that an earlier run has left, or all: an unfinished turn, workers, followers, the leader."""
    able = [node for node in nodes if node.status.state == NODE_STATE_READY or _has_begun(node)]
    is_continued = any(node.HasField("reboot") for node in nodes)
    due = [node for node in able if node.HasField("reboot") or not is_continued]

    def place(node: Node) -> tuple[bool, bool, bool, str]:
        return not _has_begun(node), node.HasField("manager_status"), node.manager_status.leader, node_name(node)

    return sorted(due, key=place)


def refusal(machine: Machine, node: Node) -> str:
    """Return why this command cannot take the machine through a reboot, or an empty text."""
    if machine.facts.node_id != node.id:
        return f"It is not node {node_name(node)} any more; use 'swarm-cli cluster remove' first."
    if not machine.facts.starts_at_boot:
        return "systemd does not start Raftswarm when it boots; enable the unit, or name only the other machines."
    if Path(BOOT_ID_FILE).exists() and Path(BOOT_ID_FILE).read_text().strip() == machine.facts.boot_id:
        return "This command runs on it, and would end with it; use another computer, or name only the other machines."
    if machine.connection.has_asked:
        return (
            "ssh needed an answer to log in, so it could not log in again after the reboot; use 'ssh-copy-id "
            f"{machine.name}', or 'ssh-add' for a key with a passphrase."
        )
    return ""


def describe_state(node: Node) -> str:
    """Say what state a run that has stopped leaves a node in."""
    reboot = node.reboot
    state = "up" if node.status.state == NODE_STATE_READY else "down"
    text = (
        f"Node {_names([node])} is {state}, and its availability is {label(NodeAvailability, node.spec.availability)}."
    )
    if not node.HasField("reboot"):
        return text
    if not reboot.boot_id:
        text += " It was not rebooted."
    elif reboot.boot_id == node.description.boot_id:
        text += " It has not returned from a reboot."
    else:
        text += " It was rebooted."
    return f"{text} To give up and restore its availability, run {_CANCEL}."


def _has_begun(node: Node) -> bool:
    return node.reboot.stage > NodeReboot.STAGE_DUE


def _names(nodes: Sequence[Node]) -> str:
    return ", ".join(one_line(node_name(node)) for node in nodes)
