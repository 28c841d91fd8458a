"""Parts of a project, and settings that the command line gives its services."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from swarm_api.compose import ComposeError
from swarm_api.compose.load import Project
from swarm_api.compose.pre_start import STEP_OF
from swarm_api.compose.validate import dependencies
from swarm_api.text.similar_names import did_you_mean


def selected(project: Project, names: Sequence[str], *, with_dependencies: bool) -> Project:
    """The project with these services alone, and with those that they depend on."""
    wanted: dict[str, None] = {}
    left = [_known(project, name) for name in names]
    while left:
        name = left.pop()
        if name in wanted:
            continue
        wanted[name] = None
        others = (other for other in dependencies(project.services[name]) if other in project.services)
        left += [other for other in others if with_dependencies or project.services[other].get(STEP_OF) == name]
    services = {name: service for name, service in project.services.items() if name in wanted}
    problems = [one for one in project.problems if not one.service or one.service in wanted]
    return replace(project, data={**project.data, "services": services}, problems=problems)


def pulled(project: Project) -> list[str]:
    """The services that name their image: that of the others is built, and in no registry."""
    return [name for name, service in project.services.items() if service.get("image")]


def with_settings(project: Project, scales: Mapping[str, int], pull_policy: str | None) -> Project:
    """The project with other numbers of replicas, and another pull policy for the images that are pulled."""
    services = dict(project.services)
    if pull_policy is not None:
        services |= {name: {**services[name], "pull_policy": pull_policy} for name in pulled(project)}
    for name, replicas in scales.items():
        service = services[_known(project, name)]
        deploy: dict[str, Any] = {
            key: value for key, value in (service.get("deploy") or {}).items() if key != "replicas"
        }
        services[name] = {**service, "deploy": deploy, "scale": replicas}
    return replace(project, data={**project.data, "services": services})


def _known(project: Project, name: str) -> str:
    if name not in project.services:
        hint = did_you_mean(name, project.services) or f"; it has {', '.join(project.services)}."
        raise ComposeError(f"{project.document.path} has no service {name!r}{hint}")
    return name
