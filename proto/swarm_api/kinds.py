"""The kinds of objects in a cluster's state, one descriptor each.

The state, the Control API and its clients read what they need to know of a kind here, so a new kind of object begins
with a descriptor.  The rest follows the noun: it is the object's field in `Object` and in the API's responses, and
`plural` is the map in a snapshot and the field in lists.
"""

from dataclasses import dataclass
from typing import Any, Generic, TypeVar, cast

from google.protobuf.message import Message

from swarm_api.alert_state_pb2 import Alerting
from swarm_api.backup_state_pb2 import BackupSeries
from swarm_api.backup_target_state_pb2 import BackupTarget
from swarm_api.follow_state_pb2 import StackFollow
from swarm_api.objects_pb2 import (
    Cluster,
    Config,
    Group,
    Network,
    Node,
    Object,
    ObjectKind,
    Role,
    RoutePause,
    Secret,
    Service,
    Stack,
    Task,
    User,
    Volume,
)
from swarm_api.route_certificates_pb2 import Certificate

#: Any one object that is kept in the state.
Stored = (
    Node
    | Service
    | Task
    | Network
    | Secret
    | Config
    | Stack
    | Cluster
    | User
    | Group
    | Role
    | Volume
    | Certificate
    | BackupTarget
    | BackupSeries
    | Alerting
    | StackFollow
    | RoutePause
)
O_co = TypeVar("O_co", bound=Stored, covariant=True)
O = TypeVar("O", bound=Stored)  # noqa: E741 - an object


@dataclass(frozen=True, slots=True)
class Kind(Generic[O_co]):
    """One kind of object."""

    number: "ObjectKind.ValueType"
    noun: str
    plural: str
    message: type[O_co]
    unique_names: bool = False
    confidential: tuple[str, ...] = ()  # fields that the API never returns: `spec.data`


CLUSTER = Kind(
    ObjectKind.OBJECT_KIND_CLUSTER,
    "cluster",
    "cluster",
    Cluster,
    confidential=(
        "root_ca.key_pem",
        "root_ca.join_tokens",
        "root_ca.rotation",
        "root_ca.limited_tokens",
        "unlock_key",
        "oidc",
        "route_ca",
        "acme",
        "log_drain",
    ),
)
NODE = Kind(ObjectKind.OBJECT_KIND_NODE, "node", "nodes", Node)
NETWORK = Kind(ObjectKind.OBJECT_KIND_NETWORK, "network", "networks", Network, unique_names=True)
SECRET = Kind(
    ObjectKind.OBJECT_KIND_SECRET, "secret", "secrets", Secret, unique_names=True, confidential=("spec.data",)
)
VOLUME = Kind(ObjectKind.OBJECT_KIND_VOLUME, "volume", "volumes", Volume, unique_names=True)
CONFIG = Kind(ObjectKind.OBJECT_KIND_CONFIG, "config", "configs", Config, unique_names=True)
STACK = Kind(
    ObjectKind.OBJECT_KIND_STACK,
    "stack",
    "stacks",
    Stack,
    unique_names=True,
    confidential=("history", "variables", "earlier_folders"),
)
SERVICE = Kind(ObjectKind.OBJECT_KIND_SERVICE, "service", "services", Service, unique_names=True)
USER = Kind(ObjectKind.OBJECT_KIND_USER, "user", "users", User, unique_names=True, confidential=("password_hash",))
GROUP = Kind(ObjectKind.OBJECT_KIND_GROUP, "group", "groups", Group, unique_names=True)
ROLE = Kind(ObjectKind.OBJECT_KIND_ROLE, "role", "roles", Role, unique_names=True)
TASK = Kind(ObjectKind.OBJECT_KIND_TASK, "task", "tasks", Task)
CERTIFICATE = Kind(
    ObjectKind.OBJECT_KIND_CERTIFICATE,
    "certificate",
    "certificates",
    Certificate,
    confidential=("cluster", "acme", "secret", "order"),
)
BACKUP_TARGET = Kind(
    ObjectKind.OBJECT_KIND_BACKUP_TARGET,
    "backup_target",
    "backup_targets",
    BackupTarget,
    unique_names=True,
    confidential=("credentials",),
)
ALERTING = Kind(ObjectKind.OBJECT_KIND_ALERTING, "alerting", "alertings", Alerting, confidential=("channels",))
BACKUP_SERIES = Kind(ObjectKind.OBJECT_KIND_BACKUP_SERIES, "backup_series", "backup_series", BackupSeries)
STACK_FOLLOW = Kind(
    ObjectKind.OBJECT_KIND_STACK_FOLLOW,
    "stack_follow",
    "stack_follows",
    StackFollow,
    unique_names=True,
    confidential=("spec.variables", "attempt.log"),
)
ROUTE_PAUSE = Kind(ObjectKind.OBJECT_KIND_ROUTE_PAUSE, "route_pause", "route_pauses", RoutePause, unique_names=True)

#: By number, in the order in which snapshots hold them.
KINDS: dict[int, Kind[Any]] = {
    kind.number: kind
    for kind in (
        CLUSTER,
        NODE,
        NETWORK,
        SECRET,
        CONFIG,
        STACK,
        USER,
        GROUP,
        ROLE,
        VOLUME,
        CERTIFICATE,
        BACKUP_TARGET,
        BACKUP_SERIES,
        ALERTING,
        STACK_FOLLOW,
        ROUTE_PAUSE,
        SERVICE,
        TASK,
    )
}

KIND_OF_NOUN: dict[str, Kind[Any]] = {kind.noun: kind for kind in KINDS.values()}

_PERMISSION_NOUNS = {
    BACKUP_SERIES.noun: VOLUME.noun,
    BACKUP_TARGET.noun: "backup",
    ALERTING.noun: "policy",
    STACK_FOLLOW.noun: STACK.noun,
    ROUTE_PAUSE.noun: STACK.noun,
}
_KIND_OF_MESSAGE: dict[type[Message], Kind[Any]] = {kind.message: kind for kind in KINDS.values()}


def kind_of(obj: O) -> Kind[O]:
    """The descriptor of an object's kind."""
    return _KIND_OF_MESSAGE[type(obj)]


def permission_noun(kind: Kind[Any]) -> str:
    """Return the kind as permissions know it. Backups go with their volumes, and follows with their stacks."""
    return _PERMISSION_NOUNS.get(kind.noun, kind.noun)


def name_of(obj: Stored) -> str:
    """The object's name; empty for what has no name of its own (tasks, unnamed nodes)."""
    if isinstance(obj, Task):
        return ""
    if isinstance(obj, Stack):
        return obj.annotations.name
    return obj.spec.annotations.name


def is_removed(obj: Stored) -> bool:
    """Whether a user removed the object. Unlike one that `is_leaving`, a volume keeps its name until it is gone."""
    return is_leaving(obj) or (isinstance(obj, Volume) and obj.HasField("removal"))


def is_leaving(obj: Stored) -> bool:
    """Whether a user removed the object, and it only waits for what depends on it to end."""
    return isinstance(obj, Service | Network) and obj.pending_delete


def redacted(obj: O) -> O:
    """The object as the API returns it: itself when its kind has nothing confidential, else a copy without that."""
    paths = kind_of(obj).confidential
    if not paths:
        return obj
    copy = cast("O", type(obj).FromString(obj.SerializeToString()))
    for path in paths:
        *parents, field = path.split(".")
        message: Any = copy
        for parent in parents:
            message = getattr(message, parent)
        message.ClearField(field)
    return copy


def wrap(kind: Kind[Any], obj: Stored) -> Object:
    """The object as an `Object` (a copy)."""
    wrapped = Object()
    getattr(wrapped, kind.noun).CopyFrom(obj)
    return wrapped


def unwrap(wrapped: Object) -> tuple[Kind[Any], Stored] | None:
    """The kind and a copy of the message in an `Object`; None when it is empty.

    A copy, because a part of a protobuf message keeps the whole of it in memory.
    """
    noun = wrapped.WhichOneof("kind")
    if noun is None:
        return None
    kind = KIND_OF_NOUN[noun]
    message: Stored = kind.message()
    message.CopyFrom(getattr(wrapped, noun))
    return kind, message
