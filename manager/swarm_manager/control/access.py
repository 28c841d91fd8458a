"""What a person may do, for that person and for those who may see it."""

from swarm_api.control_pb2 import GetAccessRequest, GetAccessResponse
from swarm_api.kinds import USER
from swarm_api.objects_pb2 import User
from swarm_api.releases import cluster_version
from swarm_api.spec.permissions import ALL, KINDS, VERBS, permission_problems
from swarm_api.specs_pb2 import Permission

from swarm_manager.control.permitted import find, require
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.refusals import refusal
from swarm_manager.core.access.subjects import bindings_of, grants_of, permissions_by_role
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import BadRequestError, DeniedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.rpc.servicers import ServicerBase


class AccessRpcs(ServicerBase):
    """GetAccess."""

    async def GetAccess(self, request: GetAccessRequest) -> GetAccessResponse:
        """What the caller may do, or another user; and whether that includes what the request asks."""
        view = await self._view()
        if request.user:
            require(view, ["get"], USER.noun, request.user)
            user = find(view, USER, request.user)
            answer, allowed = _access(view, user), grants_of(view, user)
        else:
            known = view.named(USER, caller().id) if caller().is_person else None
            answer, allowed = GetAccessResponse() if known is None else _access(view, known), grants(view)
        if request.verb:
            answer.refusal = _refusal(allowed, request, answer.user)
            answer.allowed = not answer.refusal
        answer.cluster_version = str(cluster_version(view.cluster))
        return answer


def _access(view: View, user: User) -> GetAccessResponse:
    answer = GetAccessResponse(user=user.spec.annotations.name, groups=user.spec.groups, roles=bindings_of(view, user))
    permissions = permissions_by_role(view)
    for binding in answer.roles:
        for permission in permissions.get(binding.role, ()):
            answer.permissions.add(namespace=binding.namespace, permission=permission)
    return answer


def _refusal(allowed: Grants, request: GetAccessRequest, user: str) -> str:
    """Why the answer to the request's question is no; empty: it is yes.  `*` asks for all verbs or kinds."""
    wrong = list(permission_problems(Permission(verbs=[request.verb], kinds=[request.kind])))
    if wrong:
        raise BadRequestError(" ".join(wrong))
    verbs = VERBS if request.verb == ALL else (request.verb,)
    kinds = KINDS if request.kind == ALL else (request.kind,)
    refusals = (_refusal_of(allowed, verb, kind, request.name, user) for verb in verbs for kind in kinds)
    return next(filter(None, refusals), "")


def _refusal_of(allowed: Grants, verb: str, kind: str, name: str, user: str) -> str:
    if allowed.may(verb, kind, name) if name else allowed.may_all(verb, kind):
        return ""
    if not name and allowed.may_some(verb, kind):
        return f"user {user} may {verb} some {kind}s, but not all; name one, or see 'swarm-cli auth can-i --list'"
    return str(DeniedError(*refusal(user, allowed, verb, kind, name)))
