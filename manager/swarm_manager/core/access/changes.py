"""Which permissions a change set needs: one for each name that it changes, and for what it refers to."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Any, cast

from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.kinds import (
    CLUSTER,
    CONFIG,
    GROUP,
    KINDS,
    NETWORK,
    ROLE,
    SECRET,
    SERVICE,
    USER,
    VOLUME,
    Kind,
    Stored,
    is_removed,
    kind_of,
    permission_noun,
    unwrap,
)
from swarm_api.naming import STACK_LABEL, VERSION_SEPARATOR, node_name
from swarm_api.objects_pb2 import Cluster, Node, RootCa, RoutePause, Secret, Service, Stack, Task, User, Volume
from swarm_api.releases import Release, cluster_version
from swarm_api.spec.docker_view import has_docker_view
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.networks import shared_service
from swarm_api.spec.project_folders import volume_pattern
from swarm_api.spec.templates import as_pattern
from swarm_api.specs_pb2 import ServiceSpec, TaskSpec
from swarm_api.store_pb2 import ChangeSet
from swarm_api.types_pb2 import Mount, NodeRole

from swarm_manager.core.access.docker_view import VIEWED_KINDS
from swarm_manager.core.access.subjects import Subject
from swarm_manager.core.routes.declared import secret_names
from swarm_manager.core.state.objects import copy_of
from swarm_manager.core.state.snapshot import View
from swarm_manager.core.state.transaction import Transaction

#: Settings of the cluster that decide whether a container can take over its node, and so a manager's keys.
POLICY_SETTINGS = frozenset({"policy", "policy_is_chosen", "bind_roots", "namespace_policies"})
_QUOTA_SETTINGS = frozenset({"namespace_quotas", "max_state_bytes"})
_SUBJECTS = frozenset(kind.number for kind in (USER, GROUP, ROLE))


@dataclass(frozen=True, slots=True)
class Need:
    """A permission that a change needs."""

    verb: str
    kind: str
    name: str = ""


def permission_name(obj: Any) -> str:
    """The name by which permissions know an object: a task's is its service's, and all versions have one."""
    if isinstance(obj, Task):
        return obj.service_annotations.name
    if isinstance(obj, Volume) and obj.HasField("anonymous"):
        return obj.anonymous.service
    if isinstance(obj, BackupSeries) and obj.spec.owner:
        return obj.spec.owner
    if isinstance(obj, Node):
        return node_name(obj)
    name: str = obj.annotations.name if isinstance(obj, Stack) else obj.spec.annotations.name
    return name if isinstance(obj, User) else name.partition(VERSION_SEPARATOR)[0]


def needs(view: View, change_set: ChangeSet, followers: Collection[str] = ()) -> Iterator[Need]:
    """What the change set needs, in this state; `followers` are ids of objects that need no permission."""
    there: dict[tuple[str, str], list[bool]] = {}  # by kind and name: whether it exists before, and after
    for kind, old, new in _changes(view, change_set):
        if kind is CLUSTER:
            if new is None or new.id not in followers:
                yield from _of_cluster(old, new)  # type: ignore[arg-type]  # both are clusters
            continue
        obj = new or old
        if obj is None or obj.id in followers:
            continue
        if isinstance(obj, BackupSeries | RoutePause):
            yield Need("update", permission_noun(kind), permission_name(obj))
            continue
        exists = there.setdefault((permission_noun(kind), permission_name(obj)), [False, False])
        exists[0] |= old is not None
        exists[1] |= new is not None and not is_removed(new)
        yield from _beyond_its_own(view, change_set, old, new)
    for (noun, name), (before, after) in there.items():
        yield Need("create" if not before else "update" if after else "remove", noun, name)
    yield from _joined_stacks(view, change_set)


def changes_access(change_set: ChangeSet) -> bool:
    """Whether a user, group or role changes, and so perhaps what someone may do."""
    return any(change.kind in _SUBJECTS for change in change_set.changes)


def changed_subjects(view: View, change_set: ChangeSet) -> Iterator[tuple[Subject | None, Subject | None]]:
    """The users, groups and roles that change, before and after."""
    for kind, old, new in _changes(view, change_set):
        if kind.number in _SUBJECTS:
            yield cast("Subject | None", old), cast("Subject | None", new)


def state_after(view: View, change_set: ChangeSet) -> View:
    """The state with these changes."""
    txn = Transaction(view)
    for kind, old, new in _changes(view, change_set):
        if new is not None:
            txn.put(kind.number, new)
        elif old is not None:
            txn.delete(kind.number, old.id)
    return txn


def _changes(view: View, change_set: ChangeSet) -> Iterator[tuple[Kind[Any], Stored | None, Stored | None]]:
    for change in change_set.changes:
        found = None if change.delete else unwrap(change.object)
        yield KINDS[change.kind], view.get(change.kind, change.id), None if found is None else found[1]


def _joined_stacks(view: View, change_set: ChangeSet) -> Iterator[Need]:
    """One for each stack that gets other members: who changes or removes the stack has to deal with them."""
    before: set[tuple[str, str, str]] = set()
    after: set[tuple[str, str, str]] = set()
    for _, old, new in _changes(view, change_set):
        before.update(_membership(old))
        after.update(_membership(new))
        before.update(_membership_by_mounts(view, old))
        after.update(_membership_by_mounts(view, new))
    yield from (Need("update", "stack", stack) for stack in sorted({stack for *_, stack in after - before}))


def _membership(obj: Stored | None) -> Iterator[tuple[str, str, str]]:
    """The object's kind and name, and the stack to which its label says that it belongs."""
    # Tasks and backups only repeat the labels of their service or volume, and a stack is no member.
    if obj is None or isinstance(obj, Task | BackupSeries | Stack):
        return
    if STACK_LABEL in obj.spec.annotations.labels:
        yield kind_of(obj).noun, permission_name(obj), obj.spec.annotations.labels[STACK_LABEL]


def _membership_by_mounts(view: View, obj: Stored | None) -> Iterator[tuple[str, str, str]]:
    """Yield the memberships that a service gives to the volumes that it makes. A template may name any stack."""
    if not isinstance(obj, Service):
        return
    for mount in obj.spec.task.container.mounts:
        if STACK_LABEL in mount.volume_labels:
            given = (VOLUME.noun, mount.source or mount.project_folder, as_pattern(mount.volume_labels[STACK_LABEL]))
            if given not in _membership(view.named(VOLUME, mount.source)):
                yield given


def _of_cluster(old: Cluster | None, new: Cluster | None) -> Iterator[Need]:
    """Settings and keys have permissions of their own; removed nodes are remembered along with their removal."""
    if old is None or new is None:
        return
    changed = {f.name for f in new.spec.DESCRIPTOR.fields if getattr(new.spec, f.name) != getattr(old.spec, f.name)}
    if new.version != old.version:
        changed.discard("namespace_policies")  # `finalize` records only what holds already
    if changed - POLICY_SETTINGS - _QUOTA_SETTINGS or new.version != old.version:
        yield Need("update", "cluster")
    if changed & (POLICY_SETTINGS | _QUOTA_SETTINGS):
        yield Need("update", "policy")
    if changed & {"web", "routing"}:  # who chooses a site's URL, nodes or key can receive others' logins
        yield Need("update", "policy")
    if changed & {"backup", "only_marked_backups"} or new.spec.HasField("backup") != old.spec.HasField("backup"):
        yield Need("update", "backup")
    if "docker_port" in changed:
        yield Need("update", "policy")
    if new.spec.web.certificate_secret not in ("", old.spec.web.certificate_secret):
        yield Need("use", SECRET.noun, new.spec.web.certificate_secret)
    if new.unlock_key != old.unlock_key:
        yield Need("update", "unlock-key")
    if new.version == old.version:  # `finalize` moves the tokens, and all of them keep working
        yield from _of_join_tokens(old.root_ca, new.root_ca)
    if _authority(new.root_ca) != _authority(old.root_ca) or new.keys_exposed != old.keys_exposed:
        yield Need("update", "ca")


def _of_join_tokens(old: RootCa, new: RootCa) -> Iterator[Need]:
    before, after = ({token.id for token in root.limited_tokens} for root in (old, new))
    if new.join_tokens != old.join_tokens:  # a rotation also drops the tokens that were printed earlier
        yield Need("update", "join-token")
    elif after - before:  # creating a token also drops the expired ones
        yield Need("create", "join-token")
    elif before - after:
        yield Need("remove", "join-token")


def _authority(root: RootCa) -> RootCa:
    """The CA without its tokens."""
    authority = copy_of(root)
    authority.ClearField("join_tokens")
    authority.ClearField("limited_tokens")
    return authority


def _beyond_its_own(view: View, change_set: ChangeSet, old: Stored | None, new: Stored | None) -> Iterator[Need]:
    """What a change needs beyond the permission for the object itself."""
    if _is_manager(new) and not _is_manager(old):
        yield Need("get", "join-token")  # a manager holds all keys, so this is equivalent to the managers' token
    yield from _of_web_certificate(view, new)
    if isinstance(new, Service) and not new.pending_delete:
        known = set() if not isinstance(old, Service) else set(_references(view, change_set, old.spec.task))
        yield from dict.fromkeys(need for need in _references(view, change_set, new.spec.task) if need not in known)
        had = secret_names(old.spec.routes if isinstance(old, Service) else ())
        for name in sorted(secret_names(new.spec.routes) - had):
            yield from needs_to_use(view, name)
        if cluster_version(view.cluster) >= Release(0, 8):
            settled = _volume_settings(old.spec) if isinstance(old, Service) else []
            changed = (entry for entry in _volume_settings(new.spec) if entry not in settled)
            yield from (Need("update", VOLUME.noun, pattern) for pattern, _ in changed)


def _volume_settings(spec: ServiceSpec) -> list[tuple[str, object]]:
    """Return each `x-backup` and `x-recreate-after` with the name of its volume. They hold for all who mount that."""
    named = {canonical(mount.target): volume_pattern(mount) for mount in _named_volumes(spec.task)}
    by_path: list[tuple[str, object]] = [(backup.path, backup.policy) for backup in spec.backups]
    by_path += [(recreation.path, recreation.after) for recreation in spec.recreations]
    return [(named[canonical(path)], setting) for path, setting in by_path if canonical(path) in named]


def uses_of(view: View, service: Service) -> Iterator[Need]:
    """Yield what it takes to give a new service all that this one uses."""
    return _beyond_its_own(view, ChangeSet(), None, service)


def needs_to_use(view: View, secret: str) -> Iterator[Need]:
    """Yield what it takes to use the secret of this name, whether it exists or not."""
    yield Need("use", SECRET.noun, secret.partition(VERSION_SEPARATOR)[0])
    yield from _of_web_certificate(view, view.named(SECRET, secret))


def _of_web_certificate(view: View, obj: Stored | None) -> Iterator[Need]:
    """Who can read or replace the web page's key can pass for the page, so its secret is guarded like its settings."""
    if isinstance(obj, Secret) and view.cluster and permission_name(obj) == view.cluster.spec.web.certificate_secret:
        yield Need("update", "policy")


def _is_manager(obj: Stored | None) -> bool:
    return isinstance(obj, Node) and obj.spec.role == NodeRole.NODE_ROLE_MANAGER


def _references(view: View, change_set: ChangeSet, task: TaskSpec) -> Iterator[Need]:
    """What a service uses: networks, secrets and configs, which have been resolved to ids, and volumes by name."""
    named: tuple[tuple[Kind[Any], str], ...] = (
        *((NETWORK, attachment.target) for attachment in task.networks),
        *((SECRET, secret.secret_id) for secret in task.container.secrets),
        *((CONFIG, config.config_id) for config in task.container.configs),
    )
    for kind, object_id in named:
        obj = view.get(kind.number, object_id) or _created(change_set, object_id)
        if obj is not None:
            yield Need("use", kind.noun, permission_name(obj))
            yield from _of_web_certificate(view, obj)
    if has_docker_view(task.container):
        yield from (Need("get", noun, "*") for noun in VIEWED_KINDS)
    partner = shared_service(task)
    if view.id_of_name(SERVICE.number, partner) is not None:  # else the same change creates it
        yield Need("update", SERVICE.noun, partner)  # its localhost is as open to the sidecar as to its own containers
    yield from (Need("use", "volume", pattern) for pattern in volume_patterns(task))


def volume_patterns(task: TaskSpec) -> Iterator[str]:
    """The names of the volumes that the task mounts, with `*` for each template.

    A template may become anything.  No name contains `*`, so only a pattern's `*` matches it.
    """
    return map(volume_pattern, _named_volumes(task))


def _named_volumes(task: TaskSpec) -> Iterator[Mount]:
    for mount in task.container.mounts:
        if mount.type == Mount.TYPE_VOLUME and (mount.source or mount.project_folder):
            yield mount


def _created(change_set: ChangeSet, object_id: str) -> Stored | None:
    """The object of this id in the change set."""
    change = next((change for change in change_set.changes if change.id == object_id), None)
    found = None if change is None else unwrap(change.object)
    return None if found is None else found[1]
