"""Which branches get a preview, under which name, and what is deleted with one.

Theory of operation
    A follow with `spec.previews` deploys nothing. It lists the branches, and makes an ordinary follow for each that
    matches. No commit of those is ever approved, and their reach is what a person has allowed (`reach.py`).

    A preview begins only in an empty namespace, so all that it later has there is its own. When its branch is gone, one
    commit removes its stack, and replaces its follow with one that `is_ending`. That one keeps the name until the
    volumes are deleted, so a branch that is made again never meets the old data.

    An engine may have a volume that the cluster does not know. But it gives a volume the labels of a mount only when
    it makes it, so a node deletes only a volume with the label of previews.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Sequence
from hashlib import sha256

from swarm_api.defaults import BRANCH_VARIABLE, PREVIEWS
from swarm_api.follow_state_pb2 import Preview, SkippedBranch, StackFollow
from swarm_api.images.notes import NOTE_LABEL
from swarm_api.kinds import CONFIG, NETWORK, SECRET, SERVICE, STACK, STACK_FOLLOW, VOLUME, is_leaving, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import PREVIEW_LABEL
from swarm_api.objects_pb2 import Cluster, Config, Volume
from swarm_api.spec._mount_kinds import MountKind, of_kind
from swarm_api.spec.project_folders import folder_of_volume
from swarm_api.spec.validation_container import VOLUME_NAME
from swarm_api.specs_pb2 import ServiceSpec
from swarm_api.states import is_folder, is_wanted

from swarm_manager.core.access.changes import permission_name
from swarm_manager.core.access.teams import team_namespaces
from swarm_manager.core.follows.checks import MAX_PREVIEW_NAME_LENGTH, is_branch
from swarm_manager.core.follows.reach import own_names
from swarm_manager.core.follows.settings import given_by
from swarm_manager.core.orchestrate.volumes.volume_removal import is_made_again
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, is_live, stack_of
from swarm_manager.core.state.previews import live_previews_of
from swarm_manager.core.state.snapshot import View

_DIGEST_LENGTH = 4
_MAX_SKIPPED, _MAX_BRANCH_LENGTH = 100, 200


def branches_without_preview(view: View, follow: StackFollow, branches: Collection[str]) -> list[str]:
    """Return the matching branches that have no preview, in the order in which they get one."""
    served = {preview.spec.branch for preview in live_previews_of(view, follow)}
    return sorted(branch for branch in branches if _matched_part(follow, branch) and branch not in served)


def _matched_part(follow: StackFollow, branch: str) -> str:
    before, _, after = follow.spec.previews.branches.partition("*")
    found = re.fullmatch(f"{re.escape(before)}(.+){re.escape(after)}", branch)
    return "" if found is None else found[1]


def label_of(follow: StackFollow, branch: str) -> str:
    """Return what the pattern's `*` matches, as a DNS label. One that is too long or empty ends in a digest."""
    label = re.sub("[^a-z0-9]+", "-", _matched_part(follow, branch).lower()).strip("-")
    room = MAX_PREVIEW_NAME_LENGTH - len(f"{name_of(follow)}-")
    if 0 < len(label) <= room:
        return label
    start = label[: room - _DIGEST_LENGTH - 1].rstrip("-")
    return f"{start}-{sha256(branch.encode()).hexdigest()[:_DIGEST_LENGTH]}".lstrip("-")


def why_no_preview(view: View, follow: StackFollow, branch: str) -> str | None:
    """Return why a matching branch cannot get a preview now."""
    name = f"{name_of(follow)}-{label_of(follow, branch)}"
    if len(branch) > _MAX_BRANCH_LENGTH or not branch.isprintable() or "\ufffd" in branch or not is_branch(branch):
        return "Its name is too long, or has characters that cannot be shown; rename the branch."
    if (holder := view.named(STACK_FOLLOW, name)) is not None and holder.preview.of == name_of(follow):
        if holder.preview.is_ending:
            return f"The volumes of the earlier {name} are being deleted; it gets a preview after that."
        return f"The branch {holder.spec.branch} has the name {name}; rename one of them."
    limit = follow.spec.previews.limit or PREVIEWS
    if len(live_previews_of(view, follow)) >= limit:
        return f"The limit of {limit} previews is reached; delete a branch, or raise the limit."
    if (noun := next(_occupants(view, name), None)) is not None:
        return f"A {noun} has the name {name}, or one that begins with {name}_; remove it, or rename the branch."
    return None


def _occupants(view: View, stack: str) -> Iterator[str]:
    """Yield the kinds of what a new stack of this name would get or could use."""
    for kind in (STACK, STACK_FOLLOW, SERVICE, VOLUME, NETWORK, SECRET, CONFIG):
        present = (obj for obj in view.all_of(kind.number) if not (is_leaving(obj) or _is_harmless(obj)))
        if any(is_in(stack, permission_name(obj)) for obj in present):
            yield STACK.noun if kind is STACK_FOLLOW else kind.noun
    yield from (kind.noun for kind in (SERVICE, NETWORK, SECRET, CONFIG) if members_of(view, kind, stack))
    if any(is_in(stack, namespace) for namespace in team_namespaces(view)):
        yield "team's namespace"


def _is_harmless(obj: object) -> bool:
    """Say whether no new stack can get at it: a note of an image, or deleted data under a name that nothing mounts."""
    if isinstance(obj, Volume):
        return bool(obj.removal.former_name) or (obj.HasField("anonymous") and obj.HasField("removal"))
    return isinstance(obj, Config) and NOTE_LABEL in obj.spec.annotations.labels


def volumes_to_begin(view: View, stack: str, specs: Iterable[ServiceSpec]) -> set[str]:
    """Return the names of the volumes that a deploy of a preview mounts first; none for another stack."""
    if not view.stack_follows or not (view.named(STACK_FOLLOW, stack) or StackFollow()).HasField("preview"):
        return set()
    known = {volume.removal.former_name or name_of(volume) for volume in view.volumes.values()}
    known |= _local_volumes(service.spec for service in members_of(view, SERVICE, stack))
    return set(filter(VOLUME_NAME.fullmatch, _local_volumes(specs) - known))


def _local_volumes(specs: Iterable[ServiceSpec]) -> set[str]:
    return {mount.source for spec in specs for mount in of_kind(spec.task.container.mounts, MountKind.VOLUME)}


def new_preview(follow: StackFollow, branch: str, new_id: str) -> StackFollow:
    """Return the follow of a branch's preview."""
    label = label_of(follow, branch)
    preview = StackFollow(id=new_id, preview=Preview(of=name_of(follow), label=label), is_requested=True)
    preview.spec.annotations.name, preview.spec.branch = f"{name_of(follow)}-{label}", branch
    return with_settings(preview, follow)


def with_settings(preview: StackFollow, follow: StackFollow) -> StackFollow:
    """Return the preview with the repository, the user and the reach of the follow that made it."""
    changed = copy_of(preview)
    for setting in ("url", "path", "secret", "host_keys"):
        setattr(changed.spec, setting, getattr(follow.spec, setting))
    changed.user_id, changed.set_up_by = follow.user_id, follow.set_up_by
    changed.reach.CopyFrom(follow.reach)
    return changed


def variables_of(view: View, follow: StackFollow) -> dict[str, str]:
    """Return the variables with which a follow deploys."""
    if not follow.HasField("preview"):
        return dict(follow.spec.variables)
    settings = view.named(STACK_FOLLOW, follow.preview.of) or StackFollow()
    return {**settings.spec.variables, BRANCH_VARIABLE: follow.preview.label}


def with_listing(follow: StackFollow, skipped: Sequence[SkippedBranch], *, is_answer: bool) -> StackFollow:
    """Return the follow after a listing. `is_answer`: a person had asked before it was made."""
    changed = copy_of(follow)
    changed.ClearField("fault")
    changed.is_requested &= not is_answer
    changed.skipped_count = len(skipped)
    del changed.skipped[:]
    for entry in skipped[:_MAX_SKIPPED]:
        shown = "".join(letter if letter.isprintable() else "?" for letter in entry.branch[:_MAX_BRANCH_LENGTH])
        changed.skipped.add(branch=shown, reason=entry.reason)
    return changed


def ending(preview: StackFollow, new_id: str) -> StackFollow:
    """Return the follow that takes the place of a preview whose branch is gone."""
    ended = StackFollow(id=new_id, spec=preview.spec, preview=preview.preview, reach=preview.reach)
    ended.user_id, ended.set_up_by = preview.user_id, preview.set_up_by
    ended.preview.is_ending = True
    return ended


def has_tasks_to_stop(view: View, stack: str) -> bool:
    """Say whether tasks of a removed stack may still make or write a volume on a node that is up."""
    services = (service for service in view.services.values() if service.pending_delete and stack_of(service) == stack)
    tasks = (task for service in services for task in view.tasks_of_service(service.id).values())
    return any(is_wanted(task) or (is_live(task) and not view.node_is_gone(task.node_id)) for task in tasks)


def volume_labels(view: View) -> dict[str, str]:
    """Return the labels with which engines make the named volumes of previews."""
    return {PREVIEW_LABEL: (view.cluster or Cluster()).id}


def proof_of_own(view: View, volume: Volume) -> dict[str, str]:
    """Return the labels that show a copy to be the preview's. A generated name is proof enough."""
    is_generated = volume.HasField("anonymous") or folder_of_volume(name_of(volume))
    return {} if is_generated else volume_labels(view)


def volumes_to_delete(view: View, preview: StackFollow) -> list[Volume]:
    """Return the volumes that a removed preview has made under its own names, and that no one else has."""
    is_own = own_names(view, name_of(preview))
    settings = view.named(STACK_FOLLOW, preview.preview.of) or StackFollow()
    given = {gift.name for gift in given_by(settings.spec) if gift.kind == VOLUME.noun}
    own = (volume for volume in members_of(view, VOLUME, name_of(preview)) if is_own(permission_name(volume)))
    local = (volume for volume in own if not is_folder(volume) and name_of(volume) not in given)
    return [volume for volume in local if not (volume.removal_error or is_made_again(view, volume))]
