"""What a followed stack uses besides its own objects. A commit that no person has approved may use no more."""

from collections.abc import Callable, Iterator

from swarm_api.follow_state_pb2 import FollowReach, FollowSpec, StackFollow
from swarm_api.images.image_names import listed_name
from swarm_api.kinds import CONFIG, NETWORK, SECRET, SERVICE, VOLUME, name_of
from swarm_api.namespaces import is_in
from swarm_api.naming import STACK_LABEL
from swarm_api.objects_pb2 import Service
from swarm_api.spec.host_paths import as_bind, canonical, folder_of
from swarm_api.spec.networks import is_macvlan
from swarm_api.spec.permissions import ALL
from swarm_api.spec.privileges import DEFAULT_CAPABILITIES, privileges
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.specs_pb2 import PRIVILEGE_POLICY_RESTRICTED, Permission, ServiceSpec
from swarm_api.types_pb2 import Mount

from swarm_manager.core.access.changes import Need, permission_name, uses_of
from swarm_manager.core.follows.settings import FOLDER, given_by
from swarm_manager.core.routes.wide_guards import wide_guards_of
from swarm_manager.core.state.members import members_of
from swarm_manager.core.state.objects import copy_of, stack_of
from swarm_manager.core.state.snapshot import View


def own_names(view: View, stack: str) -> Callable[[str], bool]:
    """Return a test for the names of a stack's objects. Those of `shop_eu` are in the namespace of `shop`, too."""
    inner = [other for other in map(permission_name, view.stacks.values()) if other != stack and is_in(stack, other)]
    return lambda name: is_in(stack, name) and not any(is_in(other, name) for other in inner)


def reach_of(view: View, stack: str, earlier: FollowReach | None = None) -> FollowReach:
    """Return what the stack uses at present. What its builds use is not in the state, and stays as in `earlier`."""
    earlier = earlier or FollowReach()
    is_own = own_names(view, stack)
    needs = sorted({(need.verb, need.kind, need.name) for need in _needs(view, stack) if not is_own(need.name)})
    return FollowReach(
        permissions=[Permission(verbs=[verb], kinds=[kind], names=[name]) for verb, kind, name in needs],
        privileges=sorted({text for one in members_of(view, SERVICE, stack) for text in _privileges(view, one)}),
        base_images=earlier.base_images,
        image_names=earlier.image_names,
    )


def reach_of_previews(view: View, spec: FollowSpec) -> FollowReach:
    """Return what the settings allow previews: the reach of a service that has all of it."""
    reach, model = FollowReach(), Service()
    model.spec.annotations.name, model.spec.annotations.labels[STACK_LABEL] = "*_model", "*"  # no volume is its own
    mounts = model.spec.task.container.mounts
    for gift in given_by(spec):
        if gift.kind == FOLDER:
            mounts.add(type=Mount.TYPE_BIND, source=canonical(gift.name), read_only=not gift.is_writable)
            continue
        reach.permissions.add(verbs=["use"], kinds=[gift.kind], names=[gift.name])
        if gift.kind == VOLUME.noun:
            mounts.add(type=Mount.TYPE_VOLUME, source=gift.name, read_only=not gift.is_writable)
    reach.privileges.extend(sorted(set(_privileges(view, model))))
    return reach


def with_first_reaches(view: View) -> Iterator[StackFollow]:
    """Yield the follows that an earlier release has set up, each limited to what its stack uses at present."""
    for follow in view.stack_follows.values():
        limited = copy_of(follow)
        limited.reach.CopyFrom(reach_of(view, name_of(follow)))
        built = (one for one in members_of(view, SERVICE, name_of(follow)) if one.seen_images.is_built)
        limited.reach.image_names.extend(sorted({listed_name(one.spec.task.container.image) for one in built}))
        yield limited


def gained_privileges(before: View, after: View, follow: StackFollow) -> list[str]:
    """Return the privileges beyond the follow's reach that the services of a commit have."""
    asked: set[str] = set()
    for service in members_of(after, SERVICE, name_of(follow)):
        old = before.services.get(service.id)
        if old is None or _asking_parts(old.spec) != _asking_parts(service.spec):
            asked.update(_privileges(after, service))
    for service in services_to_judge_again(after, follow):
        asked.update(_privileges(after, service))
    return sorted(asked.difference(follow.reach.privileges))


def services_to_judge_again(view: View, follow: StackFollow) -> list[Service]:
    """Return the services of a preview. They keep nothing because they had it: a person can narrow their reach."""
    members = members_of(view, SERVICE, name_of(follow)) if follow.HasField("preview") else []
    return [service for service in members if not service.spec.task.one_off]


def loses_wide_guards(before: View, after: View, stack: str) -> bool:
    """Say whether a service of the stack stops guarding the hosts of other stacks, because its labels change."""
    guarding = (service for service in members_of(before, SERVICE, stack) if service.labels_reach_all_stacks)
    ended = (service for service in guarding if not after.services.get(service.id, service).labels_reach_all_stacks)
    return any(wide_guards_of(before, service) for service in ended)


def _needs(view: View, stack: str) -> Iterator[Need]:
    for kind in (SERVICE, NETWORK, SECRET, CONFIG, VOLUME):  # the file may give them any name
        yield from (Need(ALL, kind.noun, permission_name(member)) for member in members_of(view, kind, stack))
    for service in members_of(view, SERVICE, stack):
        yield from uses_of(view, service)
        for mount in service.spec.task.container.mounts:
            if mount.source and mount.volume_labels.get(STACK_LABEL) == stack:  # a member, once a task has made it
                yield Need(ALL, VOLUME.noun, volume_pattern(mount))


def _asking_parts(spec: ServiceSpec) -> tuple[object, ...]:
    """Return the parts of a spec from which its privileges follow."""
    return spec.task, list(spec.backups), list(spec.recreations)


def _privileges(view: View, service: Service) -> Iterator[str]:
    task = copy_of(service.spec.task)
    added = task.container.cap_add  # a commit has the default ones anyway, if it drops none
    added[:] = [name for name in added if name.upper().removeprefix("CAP_") not in DEFAULT_CAPABILITIES]
    joined = filter(None, (view.networks.get(attachment.target) for attachment in task.networks))
    macvlans = {network.id: name_of(network) for network in joined if is_macvlan(network.spec)}
    yield from privileges(task, PRIVILEGE_POLICY_RESTRICTED, macvlans=macvlans)
    is_own = own_names(view, stack_of(service))
    for mount in task.container.mounts:
        if folder_of(mount):
            yield from _powers_over_folder(service.spec, mount)
        elif mount.type == Mount.TYPE_VOLUME and mount.source and not (mount.read_only or is_own(mount.source)):
            yield f"the right to write to the volume {mount.source}"


def _powers_over_folder(spec: ServiceSpec, mount: Mount) -> Iterator[str]:
    """Yield what a service may do to a folder of the nodes besides reading it. Other stacks may use that folder too."""
    folder, target = folder_of(mount), canonical(mount.target)
    if not as_bind(mount).read_only:
        yield f"the right to write to {folder}"
    for key, settings in (("x-backup", spec.backups), ("x-recreate-after", spec.recreations)):
        if any(canonical(setting.path) == target for setting in settings):
            yield f"{key} for {folder}"
