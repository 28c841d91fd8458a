"""What a follow may do: never more than the user who set it up may do now.

Anyone who can push decides what a commit asks for. So only the commit that a person approves with `stack follow` has
all of that user's rights. Later ones have their stack, and what it used then (`reach.py`). No commit of a
preview is approved.
"""

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import SECRET, STACK, VOLUME, name_of
from swarm_api.specs_pb2 import RoleBinding

from swarm_manager.core.access.changes import Need, needs_to_use
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import BUILT_IN, DEPLOYER, EVERYTHING, VIEWER, grants_of
from swarm_manager.core.follows.reach import own_names
from swarm_manager.core.state.snapshot import View

_REACH = "reach"
_SET_UP_AGAIN = "A user who may has to follow the repository again."


class _CommitGrants(Grants):
    """What both the follow's user and its reach allow. Looking is not limited, as no answer goes to those who push."""

    def __init__(self, view: View, follow: StackFollow) -> None:
        stack = name_of(follow)
        bindings = RoleBinding(role=VIEWER), RoleBinding(role=DEPLOYER, namespace=stack), RoleBinding(role=_REACH)
        self._user = rights_of_user(view, follow)
        self._reach = Grants([RoleBinding(role=_REACH)], {_REACH: follow.reach.permissions})
        self._is_own = own_names(view, stack)
        super().__init__(bindings, {**BUILT_IN, _REACH: follow.reach.permissions})

    @property
    def for_privileges(self) -> Grants:
        """The user's permissions: the reach limits privileges by itself."""
        return self._user

    def may(self, verb: str, kind: str, name: str) -> bool:
        """Whether the commit may do this to the object of this name."""
        is_within = verb == "get" or self._is_own(name) or self._reach.may(verb, kind, name)
        return is_within and super().may(verb, kind, name) and self._user.may(verb, kind, name)

    def may_some(self, verb: str, kind: str) -> bool:
        """Whether there are names for which the commit may do this."""
        return super().may_some(verb, kind) and self._user.may_some(verb, kind)

    def may_all(self, verb: str, kind: str) -> bool:
        """Whether the commit may do this whatever the name."""
        return super().may_all(verb, kind) and self._user.may_all(verb, kind)


def is_limited_to_reach(follow: StackFollow) -> bool:
    """Say whether the follow's last attempt is of a commit that no person has approved."""
    return follow.HasField("preview") or (follow.HasField("reach") and not follow.attempt.is_approved)


def rights_of(view: View, follow: StackFollow) -> Grants:
    """Return the present rights of the follow's last attempt."""
    return _CommitGrants(view, follow) if is_limited_to_reach(follow) else rights_of_user(view, follow)


def rights_of_user(view: View, follow: StackFollow) -> Grants:
    """Return the present rights of the follow's user. A later user of the same name is another one."""
    if not follow.user_id:
        return EVERYTHING
    user = view.users.get(follow.user_id)
    return Grants((), {}) if user is None else grants_of(view, user)


def needs_of_previews(name: str) -> list[Need]:
    """Return what it takes to make and remove the previews of this name. Only a pattern's `*` matches these names."""
    stacks = f"{name}-*"
    return [
        Need("create", STACK.noun, stacks),
        Need("remove", STACK.noun, stacks),
        Need("remove", VOLUME.noun, f"{stacks}_*"),
    ]


def why_not_allowed(view: View, follow: StackFollow) -> str | None:
    """Return why the repository may not be asked any more. Its server would get the secret with each question."""
    allowed, stack, secret = rights_of_user(view, follow), name_of(follow), follow.spec.secret
    who = f"The user {follow.set_up_by}, who set it up,"
    if not allowed.may("update", STACK.noun, stack):
        return f"{who} was removed or may not update the stack {stack} any more. {_SET_UP_AGAIN}"
    needs = needs_of_previews(stack) if follow.spec.HasField("previews") else []
    if not all(allowed.may(need.verb, need.kind, need.name) for need in needs):
        return f"{who} may not create and remove the stacks {stack}-* any more. {_SET_UP_AGAIN}"
    if not secret:
        return None
    if not all(allowed.may(need.verb, need.kind, need.name) for need in needs_to_use(view, secret)):
        return f"{who} may not use the secret {secret} any more. {_SET_UP_AGAIN}"
    if view.named(SECRET, secret) is None:
        return f"The secret {secret} does not exist any more."
    return None


def login_of(view: View, follow: StackFollow) -> bytes:
    """Return the key or token for the repository; empty if it needs none."""
    secret = view.named(SECRET, follow.spec.secret)
    return b"" if secret is None else secret.spec.data
