"""Problems: how one is made, who may see it, and their order."""

from collections.abc import Iterable
from typing import NamedTuple

from swarm_api.kinds import VOLUME
from swarm_api.overview_pb2 import Problem, Problems, Repair

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.overview.down_names import show_permitted_names
from swarm_manager.core.overview.ranking import ranked
from swarm_manager.core.state.objects import copy_of
from swarm_manager.errors import capitalized

MAX_PROBLEMS = 100
_MAX_REPAIRS = 3
QUORUM_LOST = "quorum_lost"


class Scope(NamedTuple):
    """The kind and the name for which a user needs the permission `get`. Without a kind, none is needed."""

    kind: str = ""
    name: str = ""

    def admits(self, allowed: Grants) -> bool:
        """Say whether these permissions show what is in this scope."""
        return not self.kind or allowed.may("get", self.kind, self.name)


EVERYONE = Scope()


class Finding(NamedTuple):
    """A problem, and who may see it."""

    problem: Problem
    scope: Scope = EVERYONE


def found(problem: Problem, scope: Scope = EVERYONE, cause: str = "") -> Finding:
    """Give the problem its id. The `cause` tells it from others of its kind; by default that is its object."""
    problem.id = "/".join(filter(None, (problem.kind, cause or problem.service_id or problem.node_id)))
    if not problem.since.seconds:
        problem.ClearField("since")
    return Finding(problem, scope)


def blame(cause: Problem, problem: Problem) -> None:
    """Make a problem the consequence of another, unless it has a cause already."""
    if not problem.cause_id and problem.id not in (cause.id, cause.cause_id):
        problem.cause_id = cause.id


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Rank the findings. Among equals, the cluster comes first, then nodes, then services."""

    def subject(finding: Finding) -> tuple[bool, bool, str, str]:
        problem = finding.problem
        return bool(problem.service_id), bool(problem.node_id), problem.title, problem.id

    return ranked(sorted(findings, key=subject), lambda finding: finding.problem)


def shown_problems(findings: Iterable[Finding], allowed: Grants) -> Problems:
    """Return the first problems that a user may see, one for each id."""
    visible: dict[str, Finding] = {}
    for finding in findings:
        if finding.scope.admits(allowed):
            visible.setdefault(finding.problem.id, finding)
    # The consequences of one outage must not push out another.
    causes_first = sorted(visible.values(), key=lambda finding: finding.problem.cause_id in visible)
    first = [Finding(_permitted(finding, allowed)) for finding in causes_first[:MAX_PROBLEMS]]
    for problem, _ in first:
        if problem.cause_id not in visible:
            problem.cause_id = ""
    return Problems(problems=[problem for problem, _ in worst_first(first)], left_out=len(visible) - len(first))


def _permitted(finding: Finding, allowed: Grants) -> Problem:
    problem = copy_of(finding.problem)
    show_permitted_names(problem, allowed, finding.scope.name)
    if not may_read_logs(allowed, finding.scope.name):
        problem.log_task_id = ""
    del problem.repairs[:]
    problem.repairs.extend(_offered(finding.problem.repairs, allowed))
    return problem


def _offered(repairs: Iterable[Repair], allowed: Grants) -> list[Repair]:
    """Return the first repairs, each once. A node's restore is for those who may restore some of its data."""
    offered: dict[tuple[int, str], Repair] = {}
    for repair in repairs:
        if repair.action != Repair.ACTION_RESTORE_NODE or allowed.may("update", VOLUME.noun, repair.owner):
            offered.setdefault((repair.action, repair.target), repair)
    return list(offered.values())[:_MAX_REPAIRS]


def may_read_logs(allowed: Grants, service: str) -> bool:
    """Say whether the user may follow a link to the log of one of the service's tasks."""
    return all(allowed.may("get", kind, service) for kind in ("task", "log"))


def sentence(clause: str) -> str:
    """Make a sentence on one line of a clause, which may be empty."""
    text = " ".join(clause.split())
    stop = "" if text.endswith((".", "?", "!", "…")) else "."
    return text and f"{capitalized(text)}{stop}"
