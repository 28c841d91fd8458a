"""Refusals that say which permission is missing, and how to go on.

Admins paste what a refusal advises. So a user who has a namespace is never advised a role that reaches beyond it.
"""

import re

from swarm_api.namespaces import namespace_of
from swarm_api.spec.permissions import ALL, NAMESPACED, RESERVED, SHARED
from swarm_api.specs_pb2 import RoleBinding
from swarm_api.text.enums import in_words
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import ADMIN, BUILT_IN, OPERATOR

_NAMESPACE = re.compile(r"[A-Za-z0-9][A-Za-z0-9.-]*")  # paths, patterns and images are in none
_LOGIN_OF_THE_CLUSTER = "registry."


def refusal(user: str, allowed: Grants, verb: str, kind: str, name: str) -> tuple[str, Remedy]:
    """Why the user may not do this to the object of this name; without a name, to any object of the kind."""
    permission = f"{verb} {kind}"
    if kind == "secret" and name.startswith(_LOGIN_OF_THE_CLUSTER) and allowed.namespaces:
        cli = f"use a login of your own, with --namespace {_own_namespace(allowed)}"
        remedy = Remedy(action="Use a login of your own namespace.", cli=cli)
        return f"user {user} may not {permission} {name}, a login for the whole cluster", remedy
    namespace = _namespace_of(allowed, name) if kind in NAMESPACED else ""
    target = f"{kind} {name}" if name else kind
    place = f" in namespace {namespace}" if namespace else ""
    cause = f"user {user} may not {verb} {target}: it needs the permission '{permission}'{place}"
    if allowed.namespaces:
        return cause, _within_namespaces(user, allowed, verb, kind, name)
    if kind in RESERVED:  # it is granted by itself, not by making another admin
        return cause, _ask_admin(user, f"in a new role: swarm-cli role create NAME --allow '{permission}'")
    if kind in NAMESPACED and name != ALL:
        namespace = namespace or "NAMESPACE"
    return cause, _add_role(user, _smallest_role(verb, kind), namespace)


def refusal_but_to_admins(user: str, allowed: Grants, rpc: str) -> tuple[str, Remedy]:
    """Why the user may not call an RPC that is for those who may do everything."""
    remedy = _leave_it_to_an_admin() if allowed.namespaces else _add_role(user, ADMIN, "")
    return f"user {user} may not {in_words(rpc)}: that is for users with the role {ADMIN}", remedy


def _within_namespaces(user: str, allowed: Grants, verb: str, kind: str, name: str) -> Remedy:
    """Return the way on for a user who has namespaces."""
    role = _smallest_role(verb, kind)
    if kind in SHARED and verb == "get":
        return _add_role(user, role, _own_namespace(allowed))
    if kind not in NAMESPACED or name == ALL:
        return _leave_it_to_an_admin()
    if namespace := allowed.namespace_for(name):
        return _add_role(user, role, namespace)
    if not allowed.may_some(verb, kind) and not _namespace_of(allowed, name):
        return _add_role(user, role, _own_namespace(allowed))
    prefixes = " or ".join(f"{namespace}_" for namespace in sorted(allowed.namespaces))
    way = f"a name that begins with {prefixes}, or ask an admin to do it"
    return Remedy(action=f"Use {way}.", cli=f"use {way}")


def _namespace_of(allowed: Grants, name: str) -> str:
    outermost = namespace_of(name)
    return allowed.namespace_for(name) or (outermost if _NAMESPACE.fullmatch(outermost) else "")


def _own_namespace(allowed: Grants) -> str:
    """Return the user's namespace, or a placeholder if there are several."""
    return min(allowed.namespaces) if len(allowed.namespaces) == 1 else "NAMESPACE"


def _leave_it_to_an_admin() -> Remedy:
    return Remedy(action="Ask an admin to do it.", cli="that concerns the whole cluster, so ask an admin to do it")


def _add_role(user: str, role: str, namespace: str) -> Remedy:
    option = f" --namespace {namespace}" if namespace else ""
    return _ask_admin(user, f"with 'swarm-cli user update {user} --role-add {role}{option}'")


def _ask_admin(user: str, how: str) -> Remedy:
    return Remedy(action="Ask an admin to grant it.", cli=f"an admin can grant it {how}", rpc="UpdateUser", target=user)


def _smallest_role(verb: str, kind: str) -> str:
    """The built-in role with the fewest permissions that allows this."""
    return next((role for role in BUILT_IN if Grants([RoleBinding(role=role)], BUILT_IN).may_all(verb, kind)), OPERATOR)
