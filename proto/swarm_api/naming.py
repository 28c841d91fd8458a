"""Names: which are allowed, how those of tasks, containers and bridges are made, and what nodes are called."""

import re
import zlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the command line imports this before it knows whether it needs protobuf
    from swarm_api.objects_pb2 import Node, Task

ROLE_MANAGER = "swarm-manager"  # what a certificate says its holder is (`security/identity.py`)
ROLE_WORKER = "swarm-worker"
ROLE_ADMIN = "swarm-admin"
ROLE_SERVER = "swarm-server"  # a manager's API port: it calls no one
ROLE_RAFT = "swarm-raft"  # a manager on the links between managers' Raft ports, and nowhere else
MANAGER_SERVER_NAME = "swarm-manager"  # in the certificate of every manager's API port: clients check this name
PAGE_SERVER_NAME = "swarm-web.invalid"  # a proxy asks the web page for this name, and checks it
NODE_SERVER_NAME = "swarm-node"  # in the certificate of every node: readers of its metrics check this name

LOCAL_VOLUME_DRIVERS = ("", "local")  # both name the engine's own driver

STACK_LABEL = "com.docker.stack.namespace"
TASK_ID_LABEL = "swarm.task.id"
BUILDER_LABEL = "swarm.builder"  # if nodes have it with the value "true", only they build images
BUILT_FOR_LABEL = "swarm.build.service"  # of an image that was built in a cluster with teams
TASK_NAME_LABEL = "swarm.task.name"
JOB_LABEL = "swarm.task.job"
STANDALONE_LABEL = "swarm.task.standalone"
BINDS_LABEL = "swarm.task.binds"  # of a restricted task: the real paths of its writable binds by their targets, in JSON
USUAL_FIRST_CHECK_LABEL = "swarm.task.usual-first-check"  # see `ContainerStatus.usual_first_check_ms`
SERVICE_ID_LABEL = "swarm.service.id"
SERVICE_NAME_LABEL = "swarm.service.name"
NODE_ID_LABEL = "swarm.node.id"
CLUSTER_ID_LABEL = "swarm.cluster.id"
VOLUME_COPY_LABEL = "swarm.volume.copy"  # the id of the move that brought a volume to its node
PREVIEW_LABEL = "swarm.volume.preview"  # of a volume that an engine has made for a preview: the id of its cluster
NETWORK_ID_LABEL = "swarm.network.id"

#: How the keys of the assignments that a worker looks up begin; an id follows (for a registry, the task's).
TASK_KEY, SECRET_KEY, CONFIG_KEY, REGISTRY_KEY = "task/", "secret/", "config/", "registry/"
KEPT_LOGS_KEY = "kept-logs"
FLOATING_KEY = "floating"
LOG_DRAIN_KEY = "log-drain"
REHEARSAL_KEY = "rehearsal"
OWN_PART = ""  # of a node's assignments; the other parts are named by the id of their network

INGRESS_NETWORK = "ingress"
BRIDGE_PREFIX = "sw-"  # no other interfaces begin with it, but for the one of WireGuard
VXLAN_PREFIX = "swx-"
WIREGUARD_DEVICE = "sw-wireguard"  # carries the encrypted overlay networks
MTU_OPTION = "com.docker.network.driver.mtu"  # of a network, as in Docker
VERSION_SEPARATOR = "@"  # old versions of secrets and configs are NAME@VERSION; not allowed in their own names
MAX_NAME_LENGTH = 63
_KEPT_LENGTH = MAX_NAME_LENGTH - 8  # of a name that is shortened

_MAX_CONTAINER_NAME_LENGTH = 200  # Compose joins the names of a project and a service, and an id
_OBJECT_NAME = re.compile(r"[a-zA-Z0-9](?:[-_.a-zA-Z0-9]*[a-zA-Z0-9])?")
_USER_NAME = re.compile(r"[a-zA-Z0-9](?:[-_.@+a-zA-Z0-9]*[a-zA-Z0-9])?")


def name_error(name: str, what: str) -> str | None:
    """Why `name` cannot name a `what` (service, network, ...), as one sentence; None when it can.

    The rule is SwarmKit's (manager/controlapi/common.go): letters, digits, and `-`, `_`, `.` between them, at most
    63 characters, because a service's name is a DNS label. A user's name may also be an e-mail address.
    """
    if not name:
        return f"A {what} needs a name."
    limit = _MAX_CONTAINER_NAME_LENGTH if what == "container" else MAX_NAME_LENGTH
    if len(name) > limit:
        return f"The {what} name {name[:20]}... is {len(name)} characters long; at most {limit} are allowed."
    pattern = _USER_NAME if what == "user" else _OBJECT_NAME
    if not pattern.fullmatch(name):
        return (
            f"{name!r} cannot name a {what}: use letters and digits, with '-', '_' or '.' between them, "
            "and begin and end with a letter or digit."
        )
    return None


def shortened(name: str) -> str:
    """The name, or one that is short enough: its beginning and a checksum."""
    return name if len(name) <= MAX_NAME_LENGTH else f"{name[:_KEPT_LENGTH]}{zlib.crc32(name.encode()):08x}"


def name_in_stack(stack: str, short: str) -> str:
    """What the cluster calls an object that a compose file names `short`.

    Where only the two together are too long, the end is a checksum; the stack's prefix always stays.
    """
    name = f"{stack}_{short}"
    return shortened(name) if len(short) <= MAX_NAME_LENGTH and len(stack) < _KEPT_LENGTH else name


def name_in_file(stack: str, name: str) -> str:
    """The reverse of `name_in_stack`; a name without the stack's prefix stays as it is."""
    return name.removeprefix(f"{stack}_")


def node_name(node: "Node") -> str:
    """What people call a node: the name it was given, else its host name, else its id."""
    from swarm_api.node_claims import hostname_of

    return node.spec.annotations.name or hostname_of(node) or node.id


def task_name(task: "Task", node: str = "") -> str:
    """What people call a task whose node has the name `node`: `web.3` if it is replicated, `web.NODE` if global."""
    return f"{task.service_annotations.name}.{task.slot or node or task.node_id}"


def stable_task_name(task: "Task") -> str:
    """What programs call a task, as in labels: a global one has its node's id, because a node can be renamed."""
    return task_name(task, task.node_id)


def container_name(task: "Task") -> str:
    """The task's container: unique, and never a service's name (Docker's resolver would answer it by itself)."""
    return f"{stable_task_name(task)}.{task.id}"


def bridge_name(network_id: str) -> str:
    """The Linux bridge of an overlay network on each node (at most 15 characters)."""
    return f"{BRIDGE_PREFIX}{network_id[:10]}"


def vxlan_name(network_id: str) -> str:
    """The VXLAN device of an overlay network on each node (at most 15 characters)."""
    return f"{VXLAN_PREFIX}{network_id[:10]}"


def bridge_of(vxlan_device: str) -> str:
    """The bridge of the same network."""
    return bridge_name(vxlan_device.removeprefix(VXLAN_PREFIX))
