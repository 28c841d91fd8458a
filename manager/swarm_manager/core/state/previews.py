"""Which stacks are previews of branches (`core/follows/previews.py`)."""

from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.kinds import STACK, STACK_FOLLOW, name_of
from swarm_api.namespaces import namespaces_of

from swarm_manager.core.state.snapshot import View


def preview_around(view: View, name: str) -> StackFollow | None:
    """Return the follow of the preview in whose namespace this name is, unless a narrower one is another stack's."""
    if not view.stack_follows:
        return None
    for namespace in namespaces_of(name):
        follow = view.named(STACK_FOLLOW, namespace)
        if follow is not None and follow.HasField("preview"):
            return follow
        if view.named(STACK, namespace) is not None:
            break
    return None


def previews_of(view: View, follow: StackFollow) -> list[StackFollow]:
    """Return the previews that this follow has made, by name. Those that are ending count."""
    return sorted((other for other in view.stack_follows.values() if other.preview.of == name_of(follow)), key=name_of)


def live_previews_of(view: View, follow: StackFollow) -> list[StackFollow]:
    """Return those of them whose branches were there at the last listing."""
    return [preview for preview in previews_of(view, follow) if not preview.preview.is_ending]


def name_of_settings(follow: StackFollow) -> str:
    """Return the name under which a person changes this follow's settings."""
    return follow.preview.of or name_of(follow)
