"""Puts the containers of a compose project into the project's namespace.

Theory of operation
    Permissions, policies, logins and routes go by the name of a container's service.  Compose chooses names outside the
    namespace: `shop-web-1`, and `0123456789ab_shop-web-1` during a recreate.  For a user who may not create those, the
    service is named `shop_web-1` or `shop_web-1.0123456789ab`, and only Docker's clients see the name that they chose.

    The user needs the permission for the service's name as for any other, so a label opens nothing.  Who may use the
    name as it is gets it as it is: an admin's containers stay out of the reach of the namespace's users.
"""

import re

from swarm_api.kinds import SERVICE
from swarm_api.namespaces import is_in
from swarm_api.objects_pb2 import Cluster, Service, Task
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.states import is_at_rest

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.policies import policy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction

PROJECT_LABEL = "com.docker.compose.project"
_TEMPORARY = re.compile("(?P<old_id>[0-9a-f]{12})_(?P<name>.+)")
_TEMPORARY_IN_NAMESPACE = re.compile(".+[._][0-9a-f]{12}")


def project_of(spec: TaskSpec) -> str:
    """Return the compose project of a standalone container; empty for anything else."""
    return spec.container.labels.get(PROJECT_LABEL, "") if spec.HasField("standalone") else ""


def docker_name(container: Service | Task) -> str:
    """Return the name by which Docker's clients know a standalone container."""
    if isinstance(container, Task):
        return container.spec.standalone.shown_name or container.service_annotations.name
    return container.spec.task.standalone.shown_name or container.spec.annotations.name


def set_name(spec: ServiceSpec, asked: str, cluster: Cluster | None, allowed: Grants) -> None:
    """Name the service of a container for which a user with these permissions asks for this name."""
    name = _service_name(asked, project_of(spec.task), cluster, allowed)
    spec.annotations.name = name
    spec.task.standalone.shown_name = "" if name == asked else asked


def is_name_taken(view: View, spec: ServiceSpec) -> bool:
    """Say whether a service has the container's name, or a container of its project shows the same one.

    Other projects do not count: `shop` must not keep `shop-eu` from using the name `shop-eu-web-1`.
    """
    if view.id_of_name(SERVICE.number, spec.annotations.name) is not None:
        return True
    project = project_of(spec.task)
    shown = spec.task.standalone.shown_name or spec.annotations.name
    others = (view.named(SERVICE, name) for name in (shown, _in_namespace(shown, project, view.cluster)))
    return any(other and docker_name(other) == shown and project_of(other.spec.task) == project for other in others)


def is_temporary(service: str) -> bool:
    """Say whether a container's service has this name only while compose recreates it."""
    return bool(_TEMPORARY.fullmatch(service) or _TEMPORARY_IN_NAMESPACE.fullmatch(service))


def are_old_and_new(first: Service, second: Service) -> bool:
    """Say whether compose is replacing one of these containers with the other."""
    final, other = sorted(map(docker_name, (first, second)), key=len)
    temporary = _TEMPORARY.fullmatch(other)
    is_of_project = "" != project_of(first.spec.task) == project_of(second.spec.task)
    return is_of_project and temporary is not None and temporary["name"] == final


def final_name(spec: ServiceSpec) -> str:
    """Return the name that the service has once compose has finished a recreate; for any other, its own."""
    name, shown = spec.annotations.name, spec.task.standalone.shown_name
    temporary = _TEMPORARY.fullmatch(shown or name)
    if temporary is None or not project_of(spec.task):
        return name
    return re.sub(f"[._]{temporary['old_id']}$", "", name) if shown else temporary["name"]


def end_of_recreate(view: View, new: Service) -> tuple[View, Service] | None:
    """Return the state once compose has removed the running container that a new one replaces, and what it starts.

    None if the service is not new, or replaces no running container.
    """
    name = final_name(new.spec)
    old = None if new.id in view.services else view.named(SERVICE, name)
    if old is None or not are_old_and_new(old, new) or is_at_rest(old):
        return None
    without_old = Transaction(view)
    without_old.delete(SERVICE.number, old.id)
    started = copy_of(new)
    started.spec.annotations.name = name
    started.run.number = 1
    return without_old, started


def _service_name(asked: str, project: str, cluster: Cluster | None, allowed: Grants) -> str:
    inside = _in_namespace(asked, project, cluster)
    if not allowed.may("create", SERVICE.noun, inside):
        return asked
    if not allowed.may("create", SERVICE.noun, asked):
        return inside
    # A rename cannot change the policy, so a temporary name needs that of the final one.
    temporary = _TEMPORARY.fullmatch(asked)
    if temporary and policy_of(cluster, temporary["name"]) != policy_of(cluster, asked):
        return _while_recreated(temporary["name"], temporary["old_id"], cluster)
    return asked


def _in_namespace(asked: str, project: str, cluster: Cluster | None) -> str:
    """Return the form that one of compose's names has in the project's namespace, and any other name as it is."""
    if not project:
        return asked
    temporary = _TEMPORARY.fullmatch(asked)
    name = temporary["name"] if temporary else asked
    if name.startswith(f"{project}-"):
        name = f"{project}_{name.removeprefix(f'{project}-')}"
    if not is_in(project, name):
        return asked
    return _while_recreated(name, temporary["old_id"], cluster) if temporary else name


def _while_recreated(name: str, old_id: str, cluster: Cluster | None) -> str:
    """Return a name next to the final one, which may share its host names; below it, if that is a namespace itself."""
    sibling = f"{name}.{old_id}"
    is_namespace = "_" not in name or policy_of(cluster, sibling) != policy_of(cluster, name)
    return f"{name}_{old_id}" if is_namespace else sibling
