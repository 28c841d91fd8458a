"""The variables that go into a project's specs.

A stack keeps them, so that its file can be edited away from the shell and the `.env` that it was deployed with.  The
values of secrets, of builds and of services that are not deployed are left out.
"""

import re
from collections.abc import Iterable, Iterator

from swarm_api.compose import ComposeError
from swarm_api.compose.interpolate import VariableUse
from swarm_api.compose.load import Project
from swarm_api.compose.section import pairs
from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.objects_pb2 import StackVariables

_MAX_CHARACTERS = 32 * 1024  # of all names and values: they share a Raft entry with the specs
_NAME = re.compile(r"[\w.-]+")
_SURROGATE = re.compile("[\ud800-\udfff]")  # a byte of the environment that is not UTF-8


def used_variables(project: Project) -> StackVariables:
    """Return what the stack keeps.  An edit has to give the variables that are missing from it."""
    uses = list(_deployed_uses(project))
    of_included_projects = {use.name for use in uses if use.value != project.lookup(use.name)}
    known = {use.name: use.value for use in uses if use.is_inserted or not use.value}
    kept, room = StackVariables(), _MAX_CHARACTERS
    for name in sorted(known.keys() - of_included_projects):
        value = known[name]
        size = len(name) + len(value or "")
        if size > room or _SURROGATE.search(value or ""):
            continue
        room -= size
        if value is None:
            kept.unset.append(name)
        else:
            kept.values[name] = value
    return kept


def require_variables(project: Project, deployed: DeployStackRequest) -> None:
    """Raise ComposeError for the variables that are unset, and may have had a value when the stack was deployed."""
    if not deployed.source:
        return
    recorded = deployed.used_variables
    new_words = set(re.findall(r"\w+", project.source)) - set(re.findall(r"\w+", deployed.source))
    may_be_unset = new_words.difference(recorded.values).union(recorded.unset)
    problems: dict[str, str] = {}
    for use in _deployed_uses(project):
        if use.value is None and use.name not in may_be_unset:
            had = "had" if use.name in recorded.values else "may have had"
            problems.setdefault(
                use.name,
                f"{use.document.where(use.position)}: The variable {use.name} is not set, but {had} a value when the "
                f"stack was deployed; set it, or write '{use.name}=' for none.",
            )
    if problems:
        raise ComposeError(*problems.values())


def unset_near(project: Project, problems: Iterable[str]) -> Iterator[str]:
    """Name the unset variables on the lines of these problems, which they have probably caused."""
    places = {problem.partition(": ")[0] for problem in problems}
    for use in project.uses:
        is_empty = use.value is None and use.name in project.unset
        if is_empty and (place := use.document.where(use.position)) in places:
            yield f"{place}: The variable {use.name} is not set; set it in .env."


def _deployed_uses(project: Project) -> Iterator[VariableUse]:
    yield from (use for use in project.uses if use.name != "COMPOSE_PROJECT_NAME" and _is_deployed(project, use))
    for short, service in project.services.items():
        position = ("services", short, "environment")
        for name, value in pairs(service.get("environment")).items():
            if value is None and _NAME.fullmatch(name):
                yield VariableUse(name, project.lookup_at(position)(name), True, project.document, position)


def _is_deployed(project: Project, use: VariableUse) -> bool:
    section, short, key = (*use.position, "", "", "")[:3]
    if section == "services":
        return key != "build" and (short in project.services or short in project.bases)
    if section == "secrets":
        return key not in ("content", "environment")
    return section in ("networks", "volumes", "configs", "include")
