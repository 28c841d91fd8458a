"""The warnings of `GetInfo` as problems, each with a title and a remedy."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace

from swarm_api.kinds import SERVICE, name_of
from swarm_api.objects_pb2 import Service
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.cluster import warnings
from swarm_manager.core.cluster.hidden_clients import about_hidden_clients
from swarm_manager.core.cluster.image_copies import Shortage, shortage_warning
from swarm_manager.core.overview.managers import Managers, missing_names
from swarm_manager.core.overview.problems import Finding, Scope, found, sentence
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_COPY_NS = 60 * SECOND_NS  # every deploy of a new local image lacks a spare copy at first

#: The title and the remedy of each kind of warning.
WORDING = {
    "ca_rotation": ("The CA is still being replaced", "Bring back the nodes that are down, or remove them."),
    "certificate": (
        "The certificate of {name} was not renewed",
        "Read the node's log. Once its certificate has ended, it must rejoin.",
    ),
    "machine_copied": (
        "A copy of {name} has booted",
        "Switch the copy off, or have it leave the cluster. Have it rejoin only if the original is gone for good.",
    ),
    "clock": ("The clock of {name} is off", "Check the time synchronization (chrony, systemd-timesyncd)."),
    "encryption": ("Node {name} cannot encrypt traffic", "Run the doctor on the node; drain it until it is repaired."),
    "hidden_clients": (
        "{name} does not see the addresses of its clients",
        "Until it does, let it trust no client for having a private address.",
    ),
    "image_spare": (
        "The image of {name} has no spare copy",
        "Check the free space on the other nodes, and the leading manager's log.",
    ),
    "log_drain": (
        "Logs of {name} do not all reach the drain",
        "Check the receiver, its limits and the drain's settings.",
    ),
    "machine_changed": (
        "Node {name} differs from its record",
        "Accept the change if you made it, or give the node a host name of its own.",
    ),
    "manager_behind": (
        "Manager {name} does not follow the leader",
        "Check its disk, and its network to the leader. If they work, demote it and promote it again.",
    ),
    "manager_port": (
        "Calls between manager {name} and others fail",
        "Open the managers' API port in the firewalls, and check that the network carries full packets.",
    ),
    "manager_dead": ("A dead manager cannot be removed", "Bring it back, or promote another node."),
    "manager_demoted": ("Node {name} is demoted, but still a manager", "Open the port, or promote another node."),
    "manager_stopped": ("The manager of {name} does not run", "Remove the cause; the node keeps trying to start it."),
    "manager_unreachable": (
        "Manager {name} is unreachable",
        "Bring it back, or replace it: promote another node, then demote this one.",
    ),
    "mass_silence": ("Many nodes fell silent at once", "Check the network. Drain a node to replace its tasks now."),
    "network": ("Node {name} has a network problem", "Run the doctor on the node; drain it until it is repaired."),
    "port": ("{name} publishes a port that is in use", "Publish another port."),
    "quorum": ("The quorum is at risk", "Promote a third manager, or demote one."),
    "rehearsal": ("This cluster is a rehearsal", "Discard it when you are done, or let it go live."),
    "return_path": ("Tasks on {name} do not see all clients' addresses", "Give the node another kernel, or drain it."),
    "state_size": ("The state is running out of room", "Remove what is not needed, or have an admin raise the limit."),
    "upgrade": ("The upgrade is not finalized", "Finalize it once you are sure that you will not go back."),
    "web_certificate": ("The web page needs a new certificate", "Put a renewed certificate into its secret."),
    "web_port": ("Manager {name} does not serve the web page", "Run the doctor on the node, and free the port."),
}
#: The other warnings end with a colon and advice for the command line.
_WITHOUT_ADVICE = frozenset({"encryption", "manager_dead", "manager_stopped", "network", "return_path"})
_EXPLAINED_BY_LOST_QUORUM = frozenset({"quorum", "manager_unreachable", "manager_behind", "manager_dead"})


def cluster_problems(view: View, managers: Managers, wall_ns: int) -> Iterator[Finding]:
    """Yield the warnings about the cluster and its nodes, except those that another problem explains."""
    for warning in warnings.problems(view, managers.lasting_health, wall_ns, managers.clocks):
        if managers.stale_since_ns and warning.kind in _EXPLAINED_BY_LOST_QUORUM:
            continue
        if warning.kind == "manager_unreachable" and view.node_is_gone(warning.node_id):
            continue
        problem = _problem(warning.kind, warning.text, view.name_of_node(warning.node_id) or "the leading manager")
        problem.node_id = warning.node_id
        if warning.kind == "quorum" and (missing := missing_names(view, managers)):
            problem.reason = warning.text
            problem.remedy.action = f"Bring {missing} back, or promote other nodes and demote the lost managers."
        yield found(problem, cause=_cause(warning))


def _cause(warning: warnings.Problem) -> str:
    """Return what tells the warning from others of its kind on the same node."""
    if warning.kind == "log_drain":  # its first sentence has the state: drops after an outage get their own alert
        return f"{warning.node_id}/{warning.text.partition('.')[0]}"
    return f"{warning.node_id}/{warning.text}" if warning.kind in ("network", "manager_dead") else ""


def port_warnings(view: View, services: Collection[Service]) -> Iterator[Finding]:
    """Yield the warnings about the ports of these services."""
    for service, text in warnings.port_conflicts(view, services):
        yield _of_service(service, "port", text, service.id)
    for service in services:
        if text := about_hidden_clients(view, service):
            yield _of_service(service, "hidden_clients", text, service.id)


def image_warnings(view: View, shortages: Iterable[Shortage], now_ns: int) -> Iterator[Finding]:
    """Yield the warnings about those of these shortages that last."""
    for shortage in shortages:
        for service in (view.services[service_id] for service_id in shortage.service_ids):
            if now_ns - ns(service.meta.updated_at) > _COPY_NS:
                text = shortage_warning(view, replace(shortage, service_ids=[service.id]))
                yield _of_service(service, "image_spare", text, shortage.name)


def _of_service(service: Service, kind: str, text: str, cause: str) -> Finding:
    problem = _problem(kind, text, name_of(service))
    problem.service_id = service.id
    return found(problem, Scope(SERVICE.noun, name_of(service)), cause)


def _problem(kind: str, text: str, name: str) -> Problem:
    title, action = WORDING[kind]
    reason, _, advice = (text, "", "") if kind in _WITHOUT_ADVICE else text.partition(": ")
    return Problem(
        kind=kind,
        severity=SEVERITY_WARNING,
        title=title.format(name=name),
        reason=sentence(reason),
        remedy=Remedy(action=action, cli=advice.removesuffix(".") if "swarm-cli" in advice else ""),
    )
