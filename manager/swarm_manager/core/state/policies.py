"""Which policy says what a service's containers may do to their nodes."""

from collections.abc import Sequence

from swarm_api.namespaces import is_in, namespace_of
from swarm_api.objects_pb2 import Cluster
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_BASELINE, NamespacePolicy, PrivilegePolicy


def policy_of(cluster: Cluster | None, name: str) -> tuple[PrivilegePolicy.ValueType, Sequence[str]]:
    """The policy for the service of this name and the folders that it may mount if that is `restricted`.

    The policy of the narrowest namespace counts, else the cluster's.
    """
    if cluster is None:
        return PrivilegePolicy.PRIVILEGE_POLICY_BASELINE, ()
    chosen = _of_namespace(cluster, name) or cluster.spec
    return chosen.policy, chosen.bind_roots


def has_policy(cluster: Cluster | None, name: str) -> bool:
    """Say whether an admin has chosen a policy that covers this name, or `finalize` has recorded one."""
    if cluster is None:
        return False
    return _is_chosen(cluster, name) or any(is_in(own.namespace, name) for own in cluster.spec.namespace_policies)


def unchosen_namespaces(cluster: Cluster | None) -> list[str]:
    """Return the namespaces that still have the policy that `finalize` has recorded."""
    if cluster is None:
        return []
    return [own.namespace for own in cluster.spec.namespace_policies if not _is_chosen(cluster, own.namespace)]


def deciding_namespace(cluster: Cluster | None, name: str) -> str:
    """The namespace whose policy counts for the service, or could count in place of the cluster's."""
    chosen = None if cluster is None else _of_namespace(cluster, name)
    return chosen.namespace if chosen is not None else namespace_of(name) or name


def _is_chosen(cluster: Cluster, name: str) -> bool:
    is_chosen_for_all = cluster.spec.policy_is_chosen or cluster.spec.policy != PRIVILEGE_POLICY_BASELINE
    return is_chosen_for_all or _of_namespace(cluster, name) is not None


def _is_recorded(own: NamespacePolicy) -> bool:
    return own.is_recorded and own.policy == PRIVILEGE_POLICY_BASELINE


def _of_namespace(cluster: Cluster, name: str) -> NamespacePolicy | None:
    """Return the narrowest choice of an admin. A recorded policy must not override a later one for the cluster."""
    about = [one for one in cluster.spec.namespace_policies if is_in(one.namespace, name) and not _is_recorded(one)]
    return max(about, key=lambda one: len(one.namespace), default=None)
