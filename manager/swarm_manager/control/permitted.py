"""Which objects the caller may see, and which changes it may make.

Objects that the caller may not see do not exist for it: they are not found, not listed, not counted, not in a watch,
and named in no refusal.

A write is decided and committed while no change of a user, group or role is (`writes.py`).  So once a permission has
been taken away, no write that needs it is committed.
"""

from collections.abc import Callable, Iterable, Iterator
from typing import Any, TypeVar, cast

from google.protobuf.message import Message
from swarm_api.control_pb2 import Filter
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import VOLUME, Kind, O, Stored, kind_of, name_of, permission_noun
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_PRIVILEGED
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.access.changes import changed_subjects, changes_access, needs, permission_name, state_after
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.refusals import refusal
from swarm_manager.core.access.subjects import given_by, has_admin
from swarm_manager.core.data.inherited_mounts import origin_of_unrecorded
from swarm_manager.core.follows.rights import rights_of_user
from swarm_manager.core.state.policies import deciding_namespace, policy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import DeniedError, RefusedError
from swarm_manager.rpc.auth import caller
from swarm_manager.rpc.authorization import grants
from swarm_manager.store import lookup
from swarm_manager.store.change_sets import ChangeSetBuilder

M = TypeVar("M", bound=Message)

# Reading


def sees(view: View) -> Callable[[Any], bool]:
    """Whether the caller may see an object."""
    allowed = grants(view)
    if allowed.is_admin:
        return lambda _: True
    return lambda obj: allowed.may("get", permission_noun(kind_of(obj)), permission_name(obj))


def visible(view: View, kind: Kind[O]) -> Iterator[O]:
    """The objects of a kind that the caller may see."""
    objects = cast("Iterator[O]", view.all_of(kind.number))
    return objects if grants(view).may_all("get", kind.noun) else filter(sees(view), objects)


def find(view: View, kind: Kind[O], text: str) -> O:
    """The object that `text` refers to, if the caller may see it; else NotFoundError, as if it did not exist."""
    return lookup.find(view, kind, text, sees(view))


def select(view: View, things: Iterable[M], wanted: Filter) -> list[M]:
    """Those that match and that the caller may see, sorted by name and id."""
    return lookup.select(things if grants(view).is_admin else filter(sees(view), things), wanted)


def described(view: View, obj: Stored) -> str:
    """The object for a refusal: with its name only if the caller may see it."""
    noun = kind_of(obj).noun
    return f"{noun} {lookup.name_in(view, obj)}" if sees(view)(obj) else f"a {noun} that you may not see"


# Writing


def require(view: View, verbs: Iterable[str], kind: str, name: str) -> None:
    """Raise DeniedError unless the caller may do one of these to the object of this name, whether it exists or not."""
    allowed = grants(view)
    asked = list(verbs)
    volume = view.named(VOLUME, name) if kind == VOLUME.noun else None
    known_as = volume.anonymous.service if volume is not None and volume.HasField("anonymous") else name
    if kind == VOLUME.noun and volume is None and (origin := origin_of_unrecorded(view, name)):
        known_as = origin.service
    if any(allowed.may(verb, kind, known_as) for verb in asked):
        return
    attempt = caller().attempt
    follow = None if attempt is None else view.stack_follows.get(attempt[0])
    if follow is not None and rights_of_user(view, follow).may(asked[0], kind, known_as):
        raise beyond_reach(follow, f"{asked[0]} the {kind} {name}")
    raise DeniedError(*refusal(caller().id, allowed, asked[0], kind, name))


def beyond_reach(follow: StackFollow, what: str) -> DeniedError:
    """Return the refusal of a commit that needs more than its stack had, which the follow's user could allow."""
    stack = name_of(follow)
    if follow.HasField("preview"):
        return DeniedError(
            f"The commit would {what}, and a preview gets only its own objects and what a person has allowed",
            Remedy(
                action="Change the commit, or allow the secret, config, network, volume or folder for all previews.",
                cli="change the commit, or allow a secret, config, network, volume or folder for all previews with "
                f"'swarm-cli stack follow {follow.preview.of} --allow KIND:NAME[:rw]', and repeat each earlier --allow",
            ),
        )
    return DeniedError(
        f"The commit would {what}, and a push may give the stack {stack} nothing new beyond its own objects",
        Remedy(
            action="If the commit is right, save the settings of the follow, and allow it to overwrite the stack.",
            cli=f"if the commit is right, approve it with 'swarm-cli stack follow {stack} --overwrite'",
            rpc="FollowStack",
            field="overwrite",
        ),
    )


def may_change(view: View) -> Callable[[Stored], bool]:
    """Whether the caller may update an object."""
    allowed = grants(view)
    return lambda obj: allowed.may("update", kind_of(obj).noun, permission_name(obj))


def may_be_privileged(view: View, name: str) -> bool:
    """Whether the policy refuses nothing under this name, or the caller could make it so."""
    return policy_of(view.cluster, name)[0] == PRIVILEGE_POLICY_PRIVILEGED or grants(view).may("update", "policy", "")


def namespace_to_allow(view: View, name: str) -> str:
    """Return the namespace in whose policy to allow more for this service: none wider than the caller's."""
    return max(deciding_namespace(view.cluster, name), grants(view).namespace_for(name), key=len)


def check(view: View, changes: ChangeSetBuilder) -> None:
    """Raise DeniedError unless the caller may make all these changes; RefusedError when no admin would be left."""
    allowed = grants(view)
    if not allowed.is_admin:
        for need in needs(view, changes.change_set, changes.followers):
            require(view, [need.verb], need.kind, need.name)
    if changes_access(changes.change_set) and caller().is_person:
        after = state_after(view, changes.change_set)
        _refuse_escalation(view, after, changes, allowed)
        if has_admin(view) and not has_admin(after):
            raise RefusedError(
                "This would leave no user who may do everything; give another user the role admin first, or do this as "
                "root on a manager."
            )


def _refuse_escalation(view: View, after: View, changes: ChangeSetBuilder, allowed: Grants) -> None:
    """No one gives away, takes away or takes over more than they may do themselves."""
    for old, new in changed_subjects(view, changes.change_set):
        for state, subject in ((view, old), (after, new)):
            if subject is not None and not allowed.cover(given_by(state, subject)):
                raise DeniedError(
                    f"user {caller().id} may not change the {kind_of(subject).noun} {permission_name(subject)}, which "
                    f"has permissions that {caller().id} does not have; an admin can."
                )
