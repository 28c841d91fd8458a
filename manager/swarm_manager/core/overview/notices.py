"""Warnings about a cluster that works: slow disks of managers, election timeouts that differ, and missing copies."""

import math
from collections.abc import Iterator, Sequence

from swarm_api.defaults import CONFIG_FILE
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.raft_pb2 import ManagerReport
from swarm_api.text._simulation import SIMULATED_NOTICE
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.cluster.image_copies import all_needs, uncopied
from swarm_manager.core.cluster.quorum import Health
from swarm_manager.core.overview.problems import found
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.times import SECOND_NS, ns

_SYNCS_OF_AN_ELECTION = 6  # in a row, for the terms and votes of a candidate and of a voter
_LONGEST_ADVISED_S = 10  # a disk that needs more is broken, not slow
_COPY_NS = 300 * SECOND_NS  # a copy that takes longer is hardly under way
_WHERE = f"in the section [manager] of {CONFIG_FILE} on every manager, and restart their daemons one by one"


def notices(view: View, members: Sequence[Health]) -> Iterator[Problem]:
    """Yield the notices that follow from the managers' reports."""
    reports = {member.node_id: member.report for member in members if member.report is not None}
    has_elections = sum(member.voter for member in members) > 1
    for node_id, report in sorted(reports.items()):
        if report.slow_sync_s:
            yield found(_slow_disk(view, node_id, report, has_elections=has_elections)).problem
    timeouts_s = {key: report.election_timeout_s for key, report in reports.items() if report.election_timeout_s}
    if len(set(timeouts_s.values())) > 1:
        yield found(_different_timeouts(view, timeouts_s)).problem


def simulation_notices(view: View, own_id: str) -> Iterator[Problem]:
    """Yield a notice if the node of the manager that answers is simulated."""
    if view.is_simulated(own_id):
        problem = Problem(kind="simulated", severity=SEVERITY_WARNING, title="Simulation", reason=SIMULATED_NOTICE)
        yield found(problem).problem


def copy_notices(view: View, now_ns: int) -> list[Problem]:
    """Return a notice if images stay without a manager's copy. Every user sees it, so it names none of them."""

    def is_settled(service_id: str) -> bool:
        return now_ns - ns(view.services[service_id].meta.updated_at) > _COPY_NS

    count = len({short.name for short in uncopied(view, all_needs(view)) if any(map(is_settled, short.service_ids))})
    if not count:
        return []
    problem = Problem(
        kind="registry_copy",
        severity=SEVERITY_WARNING,
        title=f"No manager has a copy of {count} {'image' if count == 1 else 'images'} from a registry",
        reason="Until one has, a task that moves to another node needs the registry, and a login that still works.",
        remedy=Remedy(
            action="Log in again if the login has expired. The leading manager's log says why a copy failed.",
            cli="run 'swarm-cli registry login REGISTRY -u USER'",
        ),
    )
    return [found(problem).problem]


def _slow_disk(view: View, node_id: str, report: ManagerReport, *, has_elections: bool) -> Problem:
    name = view.name_of_node(node_id)
    remedy = Remedy(action=f"Take other work off that disk of {name}, or move the folder to a faster one.")
    election_s = _SYNCS_OF_AN_ELECTION * report.slow_sync_s
    is_unstable = has_elections and election_s > report.election_timeout_s
    if is_unstable and election_s <= _LONGEST_ADVISED_S:
        remedy.action += f' If it stays this slow, set election_timeout = "{math.ceil(election_s)}s" {_WHERE}.'
    reason = f"A recent sync in {report.data_folder} has taken {report.slow_sync_s:.1f} s, and changes wait for syncs."
    if is_unstable:
        reason += f" With an election timeout of {report.election_timeout_s:g} s, the managers may lose their leader."
    return Problem(
        kind="slow_disk",
        severity=SEVERITY_WARNING,
        title=f"The disk of manager {name} is slow",
        reason=reason,
        remedy=remedy,
        node_id=node_id,
    )


def _different_timeouts(view: View, timeouts_s: dict[str, float]) -> Problem:
    timeouts = sorted(f"{view.name_of_node(node_id)} has {time_s:g} s" for node_id, time_s in timeouts_s.items())
    return Problem(
        kind="election_timeout",
        severity=SEVERITY_WARNING,
        title="The managers have different election timeouts",
        reason=f"Manager {', '.join(timeouts)}. Those with the shorter ones give up on a slow leader first.",
        remedy=Remedy(action=f"Set the same election_timeout {_WHERE}."),
    )
