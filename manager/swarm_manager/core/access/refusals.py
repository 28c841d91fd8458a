"""Refusals that say which permission is missing, and how an admin grants it."""

from swarm_api.namespaces import namespace_of
from swarm_api.spec.permissions import NAMESPACED, RESERVED
from swarm_api.specs_pb2 import RoleBinding
from swarm_api.text.enums import in_words
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import ADMIN, BUILT_IN, OPERATOR


def refusal(user: str, verb: str, kind: str, name: str) -> tuple[str, Remedy]:
    """Why the user may not do this to the object of this name; without a name, to any object of the kind."""
    namespace = namespace_of(name) if kind in NAMESPACED else ""
    target = f"{kind} {name}" if name else kind
    place = f" in namespace {namespace}" if namespace else ""
    remedy = _ask_admin(user, _how_to_grant(user, verb, kind, namespace))
    return f"user {user} may not {verb} {target}: it needs the permission '{verb} {kind}'{place}", remedy


def refusal_but_to_admins(user: str, rpc: str) -> tuple[str, Remedy]:
    """Why the user may not call an RPC that is for those who may do everything."""
    remedy = _ask_admin(user, f"with 'swarm-cli user update {user} --role-add {ADMIN}'")
    return f"user {user} may not {in_words(rpc)}: that is for users with the role {ADMIN}", remedy


def _ask_admin(user: str, how: str) -> Remedy:
    return Remedy(action="Ask an admin to grant it.", cli=f"an admin can grant it {how}", rpc="UpdateUser", target=user)


def _how_to_grant(user: str, verb: str, kind: str, namespace: str) -> str:
    """The command; what only admins may do is granted by itself, not by making another admin."""
    if kind in RESERVED:
        return f"in a new role: swarm-cli role create NAME --allow '{verb} {kind}'"
    option = f" --namespace {namespace}" if namespace else ""
    return f"with 'swarm-cli user update {user} --role-add {_smallest_role(verb, kind)}{option}'"


def _smallest_role(verb: str, kind: str) -> str:
    """The built-in role with the fewest permissions that allows this."""
    return next((role for role in BUILT_IN if Grants([RoleBinding(role=role)], BUILT_IN).may_all(verb, kind)), OPERATOR)
