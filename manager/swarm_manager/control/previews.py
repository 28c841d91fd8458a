"""Makes and removes previews (`core/follows/previews.py`). The leader's steps pass the guards of a person's write."""

import asyncio
from collections.abc import Callable

from google.protobuf.empty_pb2 import Empty
from swarm_api.control_pb2 import RemoveStackRequest
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.ids import new_id
from swarm_api.images.notes import NOTE_LABEL
from swarm_api.kinds import CONFIG, STACK, name_of

from swarm_manager.control.deployment import written_services
from swarm_manager.control.references import users_of
from swarm_manager.control.removal import remove_stack
from swarm_manager.control.volume_deletions import delete_volume
from swarm_manager.control.writes import write
from swarm_manager.core.follows import previews
from swarm_manager.core.follows.attempts import is_active
from swarm_manager.core.follows.reach import own_names
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.previews import name_of_settings
from swarm_manager.core.state.snapshot import View
from swarm_manager.errors import RefusedError
from swarm_manager.rpc.auth import LOCAL_ADMIN, Caller, set_caller
from swarm_manager.store.change_sets import ChangeSetBuilder
from swarm_manager.store.interface import Store

_Step = Callable[[View, ChangeSetBuilder, StackFollow], None]


async def start_preview(store: Store, follow: StackFollow, branch: str) -> None:
    """Give a branch its preview. Raises ManagerError with the reason why it gets none."""

    def step(view: View, changes: ChangeSetBuilder, present: StackFollow) -> None:
        if (reason := previews.why_no_preview(view, present, branch)) is not None:
            raise RefusedError(reason)
        changes.create(previews.new_preview(present, branch, new_id()))
        changes.update(present)  # so that it conflicts with a person's change of the settings

    await _write(store, follow, "StartPreview", step)


async def remove_preview(store: Store, follow: StackFollow, preview_id: str) -> None:
    """Remove the stack of a preview whose branch is gone. Raises ManagerError."""

    def step(view: View, changes: ChangeSetBuilder, present: StackFollow) -> None:
        if (preview := view.stack_follows.get(preview_id)) is None:
            return
        changes.update(present)
        if view.named(STACK, name_of(preview)) is not None and not preview.HasField("deployed"):  # it is a person's
            changes.delete(preview)
            return
        remove_stack(view, changes, RemoveStackRequest(id=name_of(preview)))
        for service in written_services(changes):
            service.deletes_volumes = True  # anonymous ones may become known only when their tasks end
        changes.create(previews.ending(preview, new_id()))

    await _write(store, follow, "RemovePreview", step)


async def clear_preview(store: Store, preview: StackFollow) -> None:
    """Take the next step with a preview that is ending: delete its volumes, or the rest. Raises ManagerError."""

    def step(view: View, changes: ChangeSetBuilder, present: StackFollow) -> None:
        stack = name_of(present)
        if previews.has_tasks_to_stop(view, stack):
            return
        if volumes := previews.volumes_to_delete(view, present):
            for volume in volumes:
                if not volume.HasField("removal"):
                    delete_volume(
                        view, changes, volume, defer=True, only_with_labels=previews.proof_of_own(view, volume)
                    )
            return
        is_own, members = own_names(view, stack), {config.id for config in members_of(view, CONFIG, stack)}
        for config in view.configs.values():
            is_left = config.id in members or is_own(config.spec.annotations.labels.get(NOTE_LABEL, ""))
            if is_left and not users_of(view, config.id):
                changes.delete(config)
        changes.delete(present)

    await _write(store, preview, "RemovePreview", step)


async def _write(store: Store, follow: StackFollow, method: str, step: _Step) -> None:
    """Commit a step, unless a person has removed, changed or suspended the follow since the work began."""

    def decide(view: View, changes: ChangeSetBuilder) -> Empty:
        present = view.stack_follows.get(follow.id)
        if present is not None and present.generation == follow.generation and is_active(view, present):
            step(view, changes, present)
        return Empty()

    async def as_follow() -> Empty:
        # The rights of its user were checked before the listing (`rights.why_not_allowed`).
        name, place = f"{follow.set_up_by} (follow)", f"previews of {name_of_settings(follow)}"
        set_caller(Caller(LOCAL_ADMIN.role, name, address=place, proof=LOCAL_ADMIN.proof), method)
        return await write(store, Empty(), Empty, decide)

    await asyncio.create_task(as_follow())  # the caller lasts as long as its task
