"""What the upgrade has left open to teams."""

from collections.abc import Iterator

from swarm_api.kinds import SERVICE, name_of
from swarm_api.overview_pb2 import SEVERITY_WARNING, Problem
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.logins import logins_in_use
from swarm_manager.core.overview.problems import Finding, Scope, found
from swarm_manager.core.state.policies import unchosen_namespaces
from swarm_manager.core.state.snapshot import View


def team_problems(view: View) -> Iterator[Finding]:
    """Yield a problem for each namespace whose policy no admin has chosen, and each service that reads a login."""
    for namespace in unchosen_namespaces(view.cluster):
        yield found(_unchosen_policy(namespace), Scope(SERVICE.noun, namespace), namespace)
    for service, login in logins_in_use(view):
        problem = _mounted_login(name_of(service), login)
        problem.service_id = service.id
        yield found(problem, Scope(SERVICE.noun, name_of(service)))


def _unchosen_policy(namespace: str) -> Problem:
    return Problem(
        kind="policy_unchosen",
        severity=SEVERITY_WARNING,
        title=f"No admin has chosen a policy for {namespace}",
        reason="It needed more than restricted at the upgrade, so it kept baseline. Anyone who deploys there can "
        "mount folders of nodes, and so read and change the data of other namespaces.",
        remedy=Remedy(
            action="Choose a policy for the namespace.",
            cli=f"keep that with 'swarm-cli cluster update --policy baseline --namespace {namespace}', or end it with "
            f"'swarm-cli cluster update --policy inherit --namespace {namespace}'",
        ),
    )


def _mounted_login(service: str, login: str) -> Problem:
    return Problem(
        kind="login_mounted",
        severity=SEVERITY_WARNING,
        title=f"{service} mounts the login {login}",
        reason="Anyone who may enter or change the service can read that password for the registry.",
        remedy=Remedy(action="Give the service a secret of its own in place of the login, and change the password."),
    )
