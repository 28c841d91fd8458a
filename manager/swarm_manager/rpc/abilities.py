"""Which RPCs a user's roles allow, and for which names."""

from collections.abc import Iterable

from swarm_api.namespaces import is_in
from swarm_api.overview_pb2 import Abilities
from swarm_api.spec.permissions import ALL

from swarm_manager.core.access.grants import Grants, Names
from swarm_manager.rpc.auth import USER
from swarm_manager.rpc.authorization import admits
from swarm_manager.rpc.permissions import Rule

_DEPLOY = "create,update service"
#: What servicers require beyond the permission that admits a call. One of the verbs of each is enough.
ALSO_NEEDED = {
    "BuildImage": (_DEPLOY,),
    "CallBuildKit": (_DEPLOY, "update node"),
    "DeployStack": (_DEPLOY,),
    "ListServicePorts": ("get service",),
    "LocateBuild": (_DEPLOY,),
    "NoteImage": (_DEPLOY, "create,update config"),
    "PublishImage": (_DEPLOY,),
    "RemoveStack": ("remove service",),
    "ResolveImage": (_DEPLOY,),
    "RollbackStack": (_DEPLOY,),
    "Run": ("exec task",),
}


def abilities(user: str, allowed: Grants, rules: Iterable[Rule]) -> Abilities:
    """List the RPCs that these permissions allow."""
    found = Abilities(user=user)
    for rule in rules:
        if USER not in rule.roles or rule.is_standard or not admits(rule, allowed):
            continue
        rpc = rule.path.rpartition("/")[2]
        for names in sorted(_where(allowed, rule, rpc), key=lambda names: (names.namespace, names.pattern)):
            if names.pattern == ALL:
                found.rpcs[rpc].names.append(names.namespace)
            else:
                found.rpcs[rpc].patterns.append("_".join(filter(None, (names.namespace, names.pattern))))
    return found


def _where(allowed: Grants, rule: Rule, rpc: str) -> set[Names]:
    if rule.permission in ("", "none"):
        return {Names()}
    where = _names(allowed, rule.permission)
    for permission in ALSO_NEEDED.get(rpc, ()):
        pairs = ((first, further) for first in where for further in _names(allowed, permission))
        where = {names for pair in pairs if (names := _narrower(*pair)) is not None}
    return where


def _names(allowed: Grants, permission: str) -> set[Names]:
    verbs, kind = permission.split()
    return {names for verb in verbs.split(",") for names in allowed.names_for(verb, kind)}


def _narrower(first: Names, further: Names) -> Names | None:
    """Return where both permissions apply. Patterns for different kinds cannot be compared, so the first one counts."""
    if first.cover(further):
        return further
    return first if is_in(further.namespace, first.namespace) else None
