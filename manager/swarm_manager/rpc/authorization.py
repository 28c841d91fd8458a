"""What the caller of an RPC may do, by the state that answers it.

Theory of operation
    A node may call the RPCs of its role, and root on a manager's socket may do everything.  A person has roles in the
    state, and what they allow is compiled once for as long as they do not change.

    Two questions are asked.  Before an RPC runs (`guarded`): may the caller do such a thing to any object at all?
    Then, by the code that knows the objects (`control/permitted.py`): to these?  A follower that forwards asks neither.

    A refusal needs the latest state, or it would deny what was just granted.  So it is repeated after this manager has
    caught up with the leader, which fails with UNAVAILABLE when there is no quorum.

    The first question is asked of an open stream again when roles change (`still_permitted`).
"""

import inspect
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import aclosing
from typing import Any

from google.protobuf.message import Message
from immutables import Map
from swarm_api.images_pb2 import InspectImageRequest
from swarm_api.kinds import KIND_OF_NOUN, USER, VOLUME
from swarm_api.objects_pb2 import Group, Role, User
from swarm_api.security.identity import GUEST

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.docker_view import VIEW_GRANTS, clear_for_socket
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.log_lines import without_closed_logs
from swarm_manager.core.access.other_namespaces import is_limited, without_others
from swarm_manager.core.access.refusals import refusal, refusal_but_to_admins
from swarm_manager.core.access.subjects import EVERYTHING, grants_of
from swarm_manager.core.access.values import as_permitted
from swarm_manager.core.data.shown_names import MaySee, has_shown_names, in_words, may_name_volumes, spell_out
from swarm_manager.core.follows.attempts import may_call
from swarm_manager.core.follows.rights import rights_of
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, ManagerError
from swarm_manager.rpc.auth import Authenticator, Caller, Recheck, caller
from swarm_manager.rpc.permissions import Rule
from swarm_manager.rpc.servicers import Handlers
from swarm_manager.store.interface import Store

_CACHE_LIMIT = 4096
_NOTHING = Grants((), {})
_Sources = tuple[User, Map[str, Group], Map[str, Role]]
#: By user id: what the grants were compiled from, the grants, and the fingerprints of revoked certificates.
_compiled: dict[str, tuple[_Sources, Grants, frozenset[str]]] = {}


def grants(view: View, who: Caller | None = None) -> Grants:
    """What a caller may do; by default that of the RPC that runs in this task."""
    who = who or caller()
    if who.role == GUEST:
        return _NOTHING
    if who.is_docker_view:
        return VIEW_GRANTS
    if who.attempt is not None:
        follow = view.stack_follows.get(who.attempt[0])
        return rights_of(view, follow) if follow is not None and may_call(follow, who.attempt[1]) else _NOTHING
    if not who.is_person:
        return EVERYTHING
    user = view.named(USER, who.id)
    if user is None:
        return _NOTHING
    allowed, revoked = _compile(view, user)
    return _NOTHING if who.fingerprint in revoked else allowed  # it may be revoked since the door admitted the call


def _compile(view: View, user: User) -> tuple[Grants, frozenset[str]]:
    sources = (user, view.groups, view.roles)
    known = _compiled.get(user.id)
    if known is not None and all(old is new for old, new in zip(known[0], sources, strict=True)):
        return known[1], known[2]
    if len(_compiled) > _CACHE_LIMIT:
        _compiled.clear()
    revoked = frozenset(one.fingerprint for one in user.certificates if one.HasField("revoked_at"))
    allowed = grants_of(view, user)
    _compiled[user.id] = (sources, allowed, revoked)
    return allowed, revoked


def guarded(handlers: Handlers, rules: Mapping[str, Rule], store: Store) -> Handlers:
    """The handlers, each of which first refuses callers without its RPC's permission."""
    return {path: _guard(handler, rules[path], store) for path, handler in handlers.items()}


def _guard(handler: Callable[[Any], Any], rule: Rule, store: Store) -> Callable[[Any], Any]:
    async def answer(request: Any) -> Message:
        await _check(rule, store, caller(), request)
        try:
            return _as_shown(await handler(request), store.snapshot, rule)
        except ManagerError as error:
            _spell_out_error(error, store.snapshot)
            raise

    async def stream(request: Any) -> AsyncIterator[Message]:
        await _check(rule, store, caller(), request)
        try:
            async with aclosing(handler(request)) as messages:
                async for message in messages:
                    yield _as_shown(message, store.snapshot, rule)
        except ManagerError as error:
            _spell_out_error(error, store.snapshot)
            raise

    return stream if inspect.isasyncgenfunction(handler) else answer


def sees_volumes(view: View) -> MaySee:
    """Return a test for whether the caller may see the volumes of a service."""
    return lambda service: grants(view).may("get", VOLUME.noun, service)


def _spell_out_error(error: ManagerError, view: View) -> None:
    if has_shown_names(view):
        error.args = (in_words(view, str(error), sees_volumes(view)),)
        if error.detail is not None:
            spell_out(view, error.detail, sees_volumes(view))


def _as_shown(answer: Message, view: View, rule: Rule) -> Message:
    is_for_people = bool(rule.permission) and isinstance(answer, Message)
    if is_for_people and may_name_volumes(answer) and has_shown_names(view):
        answer = copy_of(answer)
        spell_out(view, answer, sees_volumes(view))
    allowed = grants(view)
    if caller().is_docker_view:
        answer = copy_of(answer)
        clear_for_socket(answer)
    elif is_for_people:
        answer = as_permitted(view, allowed, answer)
        answer = without_closed_logs(allowed, answer)
    if isinstance(answer, Message) and is_limited(allowed):  # relayed answers are bytes
        return without_others(view, allowed, answer)
    return answer


def still_permitted(authenticator: Authenticator, store: Store) -> Recheck:
    """A caller as the state has it now, refused when it has lost the RPC's permission."""

    async def judge(who: Caller, rule: Rule, *, latest: bool = False) -> Caller:
        if rule.without_quorum and not store.raft.leader_id:
            latest = False
        now = await authenticator.again(who, latest=latest)
        if now is not who:  # else its permission was checked before the RPC ran, or is about to be
            await _check(rule, store, now)
        return now

    return judge


async def _check(rule: Rule, store: Store, who: Caller, request: Any = None) -> None:
    if admits(rule, grants(store.snapshot, who)) or admits(rule, grants(view := await store.catch_up(), who)):
        return
    allowed = grants(view, who)
    if not rule.permission:
        raise DeniedError(*refusal_but_to_admins(who.id, allowed, rule.path.rpartition("/")[2]))
    verb, kind = rule.permission.split()
    raise DeniedError(*refusal(who.id, allowed, verb, kind, "" if request is None else _target(request, kind, view)))


def admits(rule: Rule, allowed: Grants) -> bool:
    """Whether these permissions let a person call the RPC at all."""
    if not rule.permission:
        return allowed.is_admin or rule.is_standard
    return rule.permission == "none" or allowed.may_some(*rule.permission.split())


def _target(request: Any, noun: str, view: View) -> str:
    """The name of the object that the request is about, as the caller knows it; empty: there is none, or several."""
    if not hasattr(request, "DESCRIPTOR"):
        return ""  # a stream of requests, of which none has been read
    if isinstance(request, InspectImageRequest):
        return ""  # an image's name is not that of a service
    text = str(getattr(request, "id", "") or getattr(request, "name", "") or _named_by_noun(request, noun))
    if not text and "spec" in request.DESCRIPTOR.fields_by_name:
        return str(request.spec.annotations.name)
    kind = KIND_OF_NOUN.get(noun)
    obj = view.get(kind.number, text) if kind is not None else None
    if obj is None:
        return text
    name = permission_name(obj)
    return name if grants(view).may("get", noun, name) else text


def _named_by_noun(request: Any, noun: str) -> str:
    """Return the first name in a field such as `volume` or `volumes`."""
    for field, value in request.ListFields():
        if field.name in (noun, f"{noun}s") and field.type == field.TYPE_STRING:
            return str(value[0] if field.is_repeated else value)
    return ""
