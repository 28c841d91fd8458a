"""What a follow may do: whatever the user who set it up may do now."""

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import SECRET, STACK, name_of

from swarm_manager.core.access.changes import needs_to_use
from swarm_manager.core.access.grants import Grants
from swarm_manager.core.access.subjects import EVERYTHING, grants_of
from swarm_manager.core.state.snapshot import View

_SET_UP_AGAIN = "A user who may has to follow the repository again."


def rights_of(view: View, follow: StackFollow) -> Grants:
    """Return the present rights of the follow's user. A later user of the same name is another one."""
    if not follow.user_id:
        return EVERYTHING
    user = view.users.get(follow.user_id)
    return Grants((), {}) if user is None else grants_of(view, user)


def why_not_allowed(view: View, follow: StackFollow) -> str | None:
    """Return why the repository may not be asked any more. Its server would get the secret with each question."""
    allowed, stack, secret = rights_of(view, follow), name_of(follow), follow.spec.secret
    who = f"The user {follow.set_up_by}, who set it up,"
    if not allowed.may("update", STACK.noun, stack):
        return f"{who} was removed or may not update the stack {stack} any more. {_SET_UP_AGAIN}"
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
