"""Who may enter a container: run commands in it, write to it, connect to its ports.

Theory of operation
    A policy says what containers may do to their nodes, but it stops none that has more already: a service may be older
    than the policy.  In such a container a user would have the power over the node that the policy denies to the user's
    own services.  So only those may enter it who may change policies.  The same holds for a privileged command.

    A command that outlives its caller has no stream that could be ended.  So its node keeps who started it, and asks
    a manager whether that user may still enter.
"""

import contextvars

from swarm_api.containers_pb2 import CommandOwner
from swarm_api.objects_pb2 import Task
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.privileges import privileges
from swarm_api.specs_pb2 import PrivilegePolicy, TaskSpec
from swarm_api.text.enums import label
from swarm_api.types_pb2 import Remedy

from swarm_manager.control.permitted import namespace_to_allow, require
from swarm_manager.control.references import macvlans_of
from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.teams import policy_for
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError
from swarm_manager.rpc.auth import USER, Caller, caller, set_caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.store.lookup import name_in


def require_entry(view: View, task: Task, *, privileged: bool = False) -> None:
    """Raise DeniedError unless the caller may enter the task's container; `privileged`: with power over its node."""
    service = permission_name(task)
    require(view, ["exec"], "task", service)
    if grants(view).may("update", "policy", ""):
        return
    policy, bind_roots = policy_for(view, grants(view), service)
    networks = view.tasks.get(task.shares_network_of, task).spec.networks  # a sidecar is in those of its partner
    spec = TaskSpec(container=task.spec.container, networks=networks)
    if beyond := privileges(spec, policy, bind_roots, macvlans_of(view, spec)):
        power = f"the container of {name_in(view, task)} has {', '.join(beyond)}"
    elif privileged and policy != PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED:
        power = "a privileged command has power over its node"
    else:
        return
    namespace = namespace_to_allow(view, service)
    is_beyond_baseline = privileges(spec, PrivilegePolicy.PRIVILEGE_POLICY_BASELINE, (), macvlans_of(view, spec))
    enough = "privileged" if privileged or is_beyond_baseline else "baseline"
    raise DeniedError(
        f"{power}, which the policy {label(PrivilegePolicy, policy)} does not allow",
        Remedy(
            action="Have an admin do this, or allow it in the namespace's policy.",
            cli=f"an admin can do this, or allow it with 'swarm-cli cluster update --policy {enough} --namespace "
            f"{namespace}'",
            rpc="UpdateCluster",
        ),
    )


def command_owner(view: View, task_id: str, *, privileged: bool = False) -> CommandOwner | None:
    """Return the caller as the owner of a command that outlives it; None while a leader may be unable to judge one."""
    if cluster_version(view.cluster) < Release(0, 8):
        return None
    who = caller()
    user = who.id if who.is_person else ""
    return CommandOwner(task_id=task_id, user=user, fingerprint=who.fingerprint, privileged=privileged)


def is_revoked(view: View, task: Task, owner: CommandOwner) -> bool:
    """Say whether the owner of a command in this task has lost the right to run it."""
    if not owner.user:
        return False
    as_owner = contextvars.copy_context()
    as_owner.run(set_caller, Caller(USER, owner.user, fingerprint=owner.fingerprint))
    try:
        as_owner.run(require_entry, view, task, privileged=owner.privileged)
    except DeniedError:
        return True
    return False
