"""What `cluster up` and `cluster add` make of doctor's probes between the machines.

The command fails only if traffic of a machine that it names is lost. All other doubts are warnings.
"""

import json
import shlex
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from swarm_api.client.client import Client
from swarm_api.doctor_pb2 import Check
from swarm_api.naming import node_name
from swarm_api.text.enums import from_label, label
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_cli.errors import MachineError
from swarm_cli.remote.machine import Machine
from swarm_cli.remote.manager import RemoteManager
from swarm_cli.remote.ssh import host_of
from swarm_cli.render.output import one_line

#: The checks of the paths between nodes.
PROBES = (Check.SUBJECT_REACHABLE, Check.SUBJECT_MTU)


@dataclass(slots=True)
class Verdict:
    """What the checks found. The cluster is ready if there is nothing."""

    errors: dict[str, MachineError] = field(default_factory=dict)  #: by the name of the machine
    warnings: list[str] = field(default_factory=list)


def measure(manager: RemoteManager, machines: Sequence[Machine], ignored: Collection[str]) -> Verdict:
    """Have all nodes that are up probe each other. `ignored` has the values of `--ignore-check`."""

    def probe(client: Client) -> Verdict:
        named = {machine.facts.node_id: machine.name for machine in machines}
        nodes = [node for node in client.nodes.list() if node.id in named or node.status.state == NODE_STATE_READY]
        checks = [check for answer in client.check_nodes(node.id for node in nodes) for check in answer.checks]
        machine_names = {node_name(node): named[node.id] for node in nodes if node.id in named}
        verdict = judge(checks, machine_names, ignored, is_encrypted=client.cluster().spec.encrypted_overlays)
        closed = {node.id: node for node in nodes if node_name(node) in _closed_nodes(checks)}
        for machine in machines:
            node = closed.get(machine.facts.node_id)
            if node and machine.name in verdict.errors and _may_be_hidden(machine, node.status.address):
                verdict.errors[machine.name] = MachineError(
                    f"{verdict.errors[machine.name]} If NAT hides that address from the other nodes, give "
                    f"--advertise-address {machine.name}=PUBLIC_IP."
                )
        return verdict

    try:
        verdict = manager.ask(probe)
        return manager.ask(probe) if verdict.errors else verdict  # a sound path also loses a datagram now and then
    except MachineError as error:
        return Verdict(warnings=[f"The network between the machines was not checked. {error}"])


def _closed_nodes(checks: Iterable[Check]) -> set[str]:
    failed = (check for check in checks if check.result == Check.RESULT_FAILURE)
    return {check.node for check in failed if check.subject == Check.SUBJECT_REACHABLE}


def _may_be_hidden(machine: Machine, advertised: str) -> bool:
    """Return whether the machine advertises an address of its own, while ssh reaches it by something else."""
    own = machine.facts.interface_addresses
    return advertised in own and host_of(machine.name) not in own


def judge(
    checks: Sequence[Check], machine_names: dict[str, str], ignored: Collection[str], *, is_encrypted: bool
) -> Verdict:
    """Sort the checks into errors and warnings. `machine_names` has the command's machines, by their nodes' names."""
    decisive = {subject for subject in PROBES if label(Check.Subject, subject) not in ignored}
    failed = [check for check in checks if check.result == Check.RESULT_FAILURE]
    closed_nodes = _closed_nodes(checks)
    opens_own_tunnels = is_encrypted and len(closed_nodes) == 1  # as a worker behind NAT does
    if opens_own_tunnels or "firewall" in ignored:
        decisive.discard(Check.SUBJECT_REACHABLE)

    fatal = [check for check in failed if check.subject in decisive and check.node in machine_names]
    other_nodes = {check.node for check in checks} - machine_names.keys()
    # Only the receiver reports a lost probe. With encryption, the other nodes can open the tunnels.
    is_shut_out = bool(machine_names) and other_nodes <= closed_nodes and not is_encrypted
    if is_shut_out and not fatal and Check.SUBJECT_REACHABLE in decisive:
        fatal = [check for check in failed if check.subject == Check.SUBJECT_REACHABLE]
    unsure = [check for check in checks if check.result == Check.RESULT_WARNING and check.subject in PROBES]
    verdict = Verdict()
    for node in (*machine_names, *sorted(other_nodes)):
        if own := [check for check in fatal if check.node == node]:
            verdict.errors[machine_names.get(node, one_line(node))] = MachineError(described(own))
    for check in sorted([*failed, *unsure], key=lambda check: check.node):
        if check not in fatal:
            name = machine_names.get(check.node, check.node)
            verdict.warnings.append(f"{one_line(name)}: {described([check])}")
    return verdict


def failures_before_join(machine: Machine, manager_address: str) -> list[Check]:
    """Return the failures of `doctor --before-join` on the machine; none if it gives no report."""
    command = shlex.join(["swarm-cli", "doctor", f"--before-join={manager_address}", "--format=json"])
    try:
        return [
            Check(subject=from_label(Check.Subject, check["subject"]), finding=check["finding"], remedy=check["remedy"])
            for check in json.loads(machine.connection.run(command).out)["checks"]
            if check["result"] == "failure"
        ]
    except (MachineError, ValueError, LookupError, TypeError, AttributeError):  # its output is not trusted
        return []


def described(checks: Iterable[Check]) -> str:
    """Return the findings with their remedies, in one line."""
    parts = (f"{check.finding} Try `{check.remedy}`." if check.remedy else check.finding for check in checks)
    return one_line(" ".join(parts))
