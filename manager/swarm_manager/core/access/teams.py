"""Teams: callers whose rights to deploy end at their namespaces, and the policy that judges them.

Under `baseline`, a container may mount the folder with all volumes of its node. So a team is judged by `restricted`
until an admin has chosen a policy. Unlike a chosen `restricted`, that default allows builds, and it is about the
caller: an admin deploys into the same namespace under `baseline`.
"""

from collections.abc import Sequence

from swarm_api.kinds import SERVICE, TASK
from swarm_api.namespaces import is_in
from swarm_api.releases import Release, cluster_version
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, PrivilegePolicy

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import Subject, given_by
from swarm_manager.core.state.policies import has_policy, policy_of
from swarm_manager.core.state.snapshot import View

_RUNNING_CODE = (("create", SERVICE.noun), ("update", SERVICE.noun), ("exec", TASK.noun))


def is_team(view: View, allowed: Grants) -> bool:
    """Say whether the rules for teams apply to a caller with these permissions. They begin at `finalize`."""
    return cluster_version(view.cluster) >= Release(0, 8) and _is_limited(allowed)


def has_team_default(view: View, allowed: Grants, name: str) -> bool:
    """Say whether the caller is judged by `restricted` under this name only because no admin has chosen a policy."""
    return is_team(view, allowed) and not has_policy(view.cluster, name)


def policy_for(view: View, allowed: Grants, name: str) -> tuple[PrivilegePolicy.ValueType, Sequence[str]]:
    """Return the policy that judges the caller under this name, and its bind roots."""
    if has_team_default(view, allowed, name):
        return PRIVILEGE_POLICY_RESTRICTED, ()
    return policy_of(view.cluster, name)


def strictest_policy(view: View, name: str) -> tuple[PrivilegePolicy.ValueType, Sequence[str]]:
    """Return the strictest policy that judges anyone who may change the service of this name, and its bind roots."""
    is_open = cluster_version(view.cluster) < Release(0, 8) or has_policy(view.cluster, name)
    if not is_open and any(is_in(namespace, name) for namespace in team_namespaces(view)):
        return PRIVILEGE_POLICY_RESTRICTED, ()
    return policy_of(view.cluster, name)


def has_teams(view: View) -> bool:
    """Say whether the rules for teams apply to anyone."""
    return cluster_version(view.cluster) >= Release(0, 8) and bool(team_namespaces(view))


def team_namespaces(view: View) -> set[str]:
    """Return the namespaces in which teams may run code."""
    namespaces: set[str] = set()
    subjects: list[Subject] = [*view.users.values(), *view.groups.values()]
    for allowed in filter(_is_limited, (given_by(view, subject) for subject in subjects)):
        namespaces.update(names.namespace for verb, kind in _RUNNING_CODE for names in allowed.names_for(verb, kind))
    return namespaces - {""}


def _is_limited(allowed: Grants) -> bool:
    deploys_anywhere = allowed.may_all("create", SERVICE.noun) or allowed.may_all("update", SERVICE.noun)
    return bool(allowed.namespaces) and not deploys_anywhere and not allowed.may("update", "policy", "")
