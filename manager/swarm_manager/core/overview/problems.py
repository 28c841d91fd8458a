"""Problems: how one is made, who may see it, and their order."""

from collections.abc import Iterable
from typing import NamedTuple

from swarm_api.overview_pb2 import Problem, Problems

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.objects import copy_of

MAX_PROBLEMS = 100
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


def worst_first(findings: Iterable[Finding]) -> list[Finding]:
    """Sort by severity, and put causes before their effects: the cluster, then nodes, then services."""

    def rank(finding: Finding) -> tuple[bool, int, bool, bool, str, str]:
        problem = finding.problem
        about = bool(problem.service_id), bool(problem.node_id)
        return problem.kind != QUORUM_LOST, -problem.severity, *about, problem.title, problem.id

    return sorted(findings, key=rank)


def shown_problems(findings: Iterable[Finding], allowed: Grants) -> Problems:
    """Return the first problems that a user may see, one for each id."""
    visible: dict[str, Finding] = {}
    for finding in findings:
        if finding.scope.admits(allowed):
            visible.setdefault(finding.problem.id, finding)
    first = [_with_permitted_log(finding, allowed) for finding in list(visible.values())[:MAX_PROBLEMS]]
    return Problems(problems=first, left_out=len(visible) - len(first))


def _with_permitted_log(finding: Finding, allowed: Grants) -> Problem:
    if all(allowed.may("get", kind, finding.scope.name) for kind in ("task", "log")):
        return finding.problem
    problem = copy_of(finding.problem)
    problem.log_task_id = ""
    return problem


def sentence(clause: str) -> str:
    """Make a sentence on one line of a clause, which may be empty."""
    text = " ".join(clause.split())
    stop = "" if text.endswith((".", "?", "!", "…")) else "."
    return text and f"{text[0].upper()}{text[1:]}{stop}"
