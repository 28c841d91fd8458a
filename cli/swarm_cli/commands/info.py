"""`swarm-cli info`: the cluster at a glance, also when it has no quorum; on a worker, the worker itself."""

import time
from collections.abc import Callable, Iterable

import click
from swarm_api.client.errors import AccessError
from swarm_api.control_pb2 import GetInfoResponse, ManagerInfo, QuotaUsage
from swarm_api.epochs import election_of, epoch_of
from swarm_api.ids import short_id
from swarm_api.node_pb2 import StatusResponse
from swarm_api.objects_pb2 import Reachability
from swarm_api.spec.quorum_warning import count_voters
from swarm_api.states import quorum_of
from swarm_api.text.durations import duration
from swarm_api.text.enums import label
from swarm_api.text.sizes import size
from swarm_api.types_pb2 import NodeRole

from swarm_cli.flags.common import format_option
from swarm_cli.local.daemon import Daemon, local_node_id, node_paths
from swarm_cli.render.document import print_document
from swarm_cli.render.output import echo
from swarm_cli.render.text import Cell, Column, Table, print_table
from swarm_cli.render.units import minute
from swarm_cli.session import current


@click.command()
@format_option
def info() -> None:
    """Show information about the cluster: managers, quorum, nodes and tasks.

    The answer comes from one manager's local state, so it works without a quorum. On a worker it shows the node's own
    status.
    """
    session = current()
    try:
        client = session.client
    except AccessError:
        if not _show_own_node():
            raise
        return
    answer = client.info(stale=True)
    if session.format != "table":
        print_document(answer, session.format)
        return
    _print_facts(_facts(answer))
    if answer.managers:
        table = Table([Column(title) for title in ("MANAGER", "ADDRESS", "STATUS", "VOTES", "HOSTNAME")])
        for one in answer.managers:
            mark = " *" if one.node_id == answer.node_id else ""
            votes = "yes" if one.voter else "no"
            table.add(f"{short_id(one.node_id)}{mark}", one.address, _status(one), votes, one.hostname)
        echo()
        print_table(table)
    if answer.quotas:
        echo()
        print_table(_quota_table(answer.quotas))
    for warning in (*answer.warnings, *_own_trouble(answer)):
        echo(f"\n{warning}", color="yellow")


def _own_trouble(answer: GetInfoResponse) -> tuple[str, ...]:
    """Why the node that this command runs on has no session with a leader, when it is the one that answered."""
    session = current()
    daemon = Daemon(node_paths(session))
    if local_node_id(session) != answer.node_id or not daemon.answers():
        return ()
    status = daemon.status()
    return () if status.connected or not status.last_error else (f"This node: {status.last_error}",)


def _show_own_node() -> bool:
    """Show what the node's daemon says of itself; False when none runs, or this machine is not a node."""
    session = current()
    daemon = Daemon(node_paths(session))
    if not daemon.answers():
        return False
    status = daemon.status()
    if not status.node_id:
        return False
    if session.format != "table":
        print_document(status, session.format)
        return True
    _print_facts(_own_facts(status))
    return True


def _print_facts(facts: Iterable[tuple[str, str | Cell]]) -> None:
    table = Table([Column(""), Column("", may_wrap=True)], has_header=False)
    for name, value in facts:
        table.add(Cell(name, "bold"), value)
    print_table(table)


def _own_facts(status: StatusResponse) -> list[tuple[str, str | Cell]]:
    connected = Cell(f"yes, to {status.leader_address}", "green")
    facts: list[tuple[str, str | Cell]] = [
        ("Node", f"{status.node_id} ({label(NodeRole, status.role)})"),
        ("Cluster", status.cluster_id),
        ("Connected", connected if status.connected else Cell(f"no: {status.last_error or 'not yet'}", "red")),
        ("Managers", ", ".join(status.managers)),
        ("Tasks", str(status.tasks)),
        ("Certificate", f"valid until {minute(status.certificate_ends)}"),
    ]
    if status.manager_problem:
        facts.append(("Manager", Cell(f"does not run. {status.manager_problem}", "red")))
    elif status.manager_state:
        facts.append(("Manager", status.manager_state))
    if status.engine_error:
        facts.append(("Engine", Cell(status.engine_error, "red")))
    return facts


def _facts(answer: GetInfoResponse) -> list[tuple[str, str | Cell]]:
    epoch = f" of epoch {epoch_of(answer.term)}" if epoch_of(answer.term) else ""
    term = f"term {election_of(answer.term)}{epoch}"
    facts: list[tuple[str, str | Cell]] = [
        ("Cluster", f"{answer.cluster_name or 'default'} ({answer.cluster_id})"),
        ("Answered by", answer.node_id),
        ("Leader", answer.leader_id or Cell("none known: no quorum, or an election", "red")),
        ("Quorum", _quorum(answer)),
        ("Nodes", f"{answer.nodes_ready} ready of {answer.nodes}"),
        ("Services", str(answer.services)),
        ("Tasks", f"{answer.tasks_running} running of {answer.tasks}"),
        ("Raft", f"{term}, committed {answer.commit_index}, applied {answer.applied_index}"),
        ("Version", answer.version),
    ]
    if answer.max_state_bytes:
        facts.append(("State", _used(answer.state_bytes, answer.max_state_bytes, size)))
    if answer.HasField("encrypted_overlays"):
        state = "encrypted by WireGuard" if answer.encrypted_overlays else "not encrypted, except with --opt encrypted"
        facts.append(("Overlays", state))
    if answer.journal_error:
        facts.append(("Journal", Cell(answer.journal_error, "red")))
    if answer.snapshot_error:
        facts.append(("Snapshot", Cell(answer.snapshot_error, "red")))
    return facts


def _quota_table(usages: Iterable[QuotaUsage]) -> Table:
    titles = ("NAMESPACE", "SERVICES", "REPLICAS", "MEMORY", "DEFAULT LIMIT", "STATE")
    table = Table([Column(title) for title in titles])
    for usage in usages:
        quota = usage.quota
        unlimited = f", {usage.unlimited_replicas} without a limit" if usage.unlimited_replicas else ""
        table.add(
            quota.namespace,
            _used(usage.services, quota.max_services),
            _used(usage.replicas, quota.max_replicas),
            _used(usage.memory_bytes, quota.max_memory_bytes, size) + unlimited,
            size(quota.default_memory_bytes) if quota.default_memory_bytes else "-",
            _used(usage.state_bytes, quota.max_state_bytes, size),
        )
    return table


def _used(amount: int, limit: int, shown: Callable[[int], str] = str) -> str:
    return f"{shown(amount)} of {shown(limit)}" if limit else shown(amount)


def _quorum(answer: GetInfoResponse) -> Cell:
    voters, reachable = count_voters(answer)
    spare = reachable - quorum_of(voters)
    text = f"{reachable} of {voters} managers reachable"
    if not voters:
        return Cell("unknown")
    if spare < 0:
        return Cell(f"{text}: lost, nothing can be changed", "red")
    if not answer.leader_id:
        return Cell("enough managers are connected, but nothing can be changed until they have elected a leader", "red")
    return Cell(f"{text}, {spare} more may fail", "green" if spare else "yellow")


def _status(one: ManagerInfo) -> Cell:
    if one.leader:
        return Cell("Leader", "green")
    text = label(Reachability, one.reachability).capitalize()
    if one.HasField("unreachable_since"):
        text += f" for {duration(time.time() - one.unreachable_since.seconds)}"
    return Cell(text, "red" if one.reachability == Reachability.REACHABILITY_UNREACHABLE else "")
