"""What one manager knows of the managers, and the problems that follow: a lost quorum, a disk that refuses writes."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from swarm_api.overview_pb2 import SEVERITY_ERROR, SEVERITY_WARNING, ClusterRow, Problem
from swarm_api.releases import VERSION
from swarm_api.spec._disconnect import stops_on_disconnect
from swarm_api.states import quorum_of
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.cluster.api_ports import failed_calls
from swarm_manager.core.cluster.lost_quorum import locked_out, names_of, quorum_remedy
from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.cluster.warnings import MIN_SILENCE_S, Clocks, is_linked
from swarm_manager.core.overview.notices import notices, simulation_notices
from swarm_manager.core.overview.problems import QUORUM_LOST, Finding, found, sentence
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import timestamp


@dataclass(frozen=True, slots=True)
class Managers:
    """What the manager that answers knows apart from the replicated state."""

    own_id: str = ""
    leader_id: str = ""
    members: tuple[Health, ...] = ()
    stale_since_ns: int = 0  # when it last had a leader, once that is longer ago than an election takes
    journal_error: str = ""
    snapshot_error: str = ""
    clocks: Clocks = Clocks()  # noqa: RUF009 - it is frozen
    stalled_s: float = 0.0  # for how long its Raft thread has been stuck

    @property
    def missing(self) -> frozenset[str]:
        """The ids of the unreachable managers. While there is a quorum, each has a moment in which to restart."""
        patience_s = 0.0 if self.stale_since_ns else MIN_SILENCE_S
        return frozenset(member.node_id for member in self.members if member.unreachable_s > patience_s)

    @property
    def behind(self) -> frozenset[str]:
        """The ids of the missing managers that have a link, but do not follow the leader."""
        return self.missing & {member.node_id for member in self.members if is_linked(member)}

    @property
    def is_stuck(self) -> bool:
        """Whether the manager that answers has been stalled for longer than a slow sync takes."""
        return self.stalled_s > MIN_SILENCE_S

    @property
    def lasting_health(self) -> list[Health]:
        """The members, of which only the missing ones count as unreachable."""
        excused = {member.node_id for member in self.members if not member.is_reachable} - self.missing
        return [Health(one.node_id, one.voter, 0.0) if one.node_id in excused else one for one in self.members]

    @property
    def outline(self) -> tuple[object, ...]:
        """All of this but the durations, which change all the time."""
        voters = {member.node_id: member.voter for member in self.members}
        reports = [member.report for member in self.members if member.report is not None]
        disks = [(report.slow_sync_s, report.election_timeout_s) for report in reports]
        failed_parts = {one.node_id: dict(one.report.failed_parts) for one in self.members if one.report is not None}
        of_others = voters, self.missing, self.behind, failed_calls(self.members), disks, failed_parts
        return self.leader_id, self.stale_since_ns, self.journal_error, self.snapshot_error, self.is_stuck, *of_others


def cluster_row(view: View, managers: Managers, other_notices: Sequence[Problem] = ()) -> ClusterRow:
    """Describe the cluster and the manager that answers."""
    return ClusterRow(
        name="" if view.cluster is None else view.cluster.spec.annotations.name,
        manager_id=managers.own_id,
        version=VERSION,
        stale_since=timestamp(managers.stale_since_ns) if managers.stale_since_ns else None,
        notices=[*simulation_notices(view, managers.own_id), *notices(view, managers.members), *other_notices],
    )


def missing_names(view: View, managers: Managers) -> str:
    """Name the missing managers for a sentence: `n1, n2 and n3`."""
    return names_of(view, managers.missing)


def manager_problems(view: View, managers: Managers, wall_ns: int) -> Iterator[Finding]:
    """Yield what keeps the manager that answers from working."""
    if managers.stale_since_ns:
        yield found(_lost_quorum(view, managers, wall_ns))
    name = view.name_of_node(managers.own_id)
    stall = "its disk does not answer" if managers.is_stuck else ""
    for kind, severity, failure, error in (
        ("journal", SEVERITY_ERROR, "cannot store changes", managers.journal_error or stall),
        ("snapshot", SEVERITY_WARNING, "cannot compact its log", managers.snapshot_error),
    ):
        if error:
            remedy = Remedy(action=f"Free some space on the disk of {name}, or repair it.")
            problem = Problem(kind=kind, severity=severity, reason=sentence(error), remedy=remedy)
            problem.title, problem.node_id = f"Manager {name} {failure}", managers.own_id
            yield found(problem)


def _lost_quorum(view: View, managers: Managers, wall_ns: int) -> Problem:
    voters = [member for member in managers.members if member.voter]
    own, missing, quorum = view.name_of_node(managers.own_id), missing_names(view, managers), quorum_of(len(voters))
    if sum(member.is_reachable for member in voters) < quorum:
        title = "The managers have no quorum"
        cause = f"Manager {own} cannot reach {missing}, and {quorum} of the {len(voters)} managers are needed."
        ended = locked_out(view, (member.node_id for member in voters), wall_ns)
        remedy = quorum_remedy(view, managers.own_id, managers.missing, ended)
    else:
        title, cause = "No manager leads", f"Manager {own} reaches enough managers, but hears from no leader."
        remedy = Remedy(
            action="Check the managers' disks and load, and the network between them.",
            cli="run 'swarm-cli doctor' on each manager",
        )
    effect = "Containers keep running, but nothing can be changed and no task is replaced."
    if any(stops_on_disconnect(service.spec.task) for service in view.services.values()):
        effect += " Services that stop on a disconnect are the exception: they run again when a manager leads."
    return Problem(
        kind=QUORUM_LOST,
        severity=SEVERITY_ERROR,
        title=title,
        reason=f"{cause} {effect}",
        remedy=remedy,
        since=timestamp(managers.stale_since_ns),
    )
