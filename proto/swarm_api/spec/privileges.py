"""What a container may do to its node, by policy.

`baseline` is for services that are not hostile: it refuses what makes a container root on the node or an admin of the
cluster, as Kubernetes' Pod Security Standard of that name does, but allows folders of the node.  `restricted` is for
people who are not to have power over nodes at all.  `privileged` refuses nothing.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping

from swarm_api.naming import LOCAL_VOLUME_DRIVERS
from swarm_api.spec.docker_view import SOCKET_LABEL, has_docker_view
from swarm_api.spec.host_paths import forbidden_source
from swarm_api.specs_pb2 import ContainerSpec, PrivilegePolicy, TaskSpec

#: What Docker gives a container that drops none.
DEFAULT_CAPABILITIES = frozenset(
    {
        *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW"),
        *("SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
    }
)
#: The others have power over nothing but the container's own memory and scheduling.
_BASELINE_CAPABILITIES = DEFAULT_CAPABILITIES | {"IPC_LOCK", "LEASE", "SYS_NICE"}
_RESTRICTED_CAPABILITIES = frozenset({"NET_BIND_SERVICE"})
_RESTRICTED_RUNTIMES = frozenset({"", "runc", "runsc"})  # others may give devices
_RESTRICTED_LOG_DRIVERS = frozenset({"", "none", "local", "json-file", "journald"})  # others connect to any socket
_RESTRICTED_LOG_OPTIONS = frozenset(
    {"max-size", "max-file", "compress", "tag", "labels", "labels-regex", "env", "env-regex", "mode", "max-buffer-size"}
)
#: The engine's own profiles, by the names that Docker, its AppArmor profile and Kubernetes have for them.
ENGINE_PROFILES = frozenset({"runtime/default", "builtin", "docker-default"})
_SELINUX_TYPES = frozenset({"container_t", "container_init_t", "container_kvm_t"})
_NAMESPACES = {
    "pid": "pid_mode",
    "ipc": "ipc_mode",
    "uts": "uts_mode",
    "userns_mode": "userns_mode",
    "cgroup": "cgroupns_mode",
}


def privileges(
    task: TaskSpec,
    policy: "PrivilegePolicy.ValueType",
    bind_roots: Iterable[str] = (),
    macvlans: Mapping[str, str] | None = None,
) -> list[str]:
    """What the container asks for and the policy does not allow, each as `KEY VALUE` with the key of compose files.

    `bind_roots` are the only folders of nodes that `restricted` allows.  `macvlans` has the names of macvlan networks
    by their ids: there a container can pose as any machine of the nodes' network.
    """
    if policy == PrivilegePolicy.PRIVILEGE_POLICY_PRIVILEGED:
        return []
    is_restricted = policy == PrivilegePolicy.PRIVILEGE_POLICY_RESTRICTED
    exposed = {"host": "network_mode host"} | {
        key: f"networks {name} (macvlan)" for key, name in (macvlans or {}).items()
    }
    networks = [exposed[attachment.target] for attachment in task.networks if attachment.target in exposed]
    asked = networks + list(_privileges(task.container, list(bind_roots) if is_restricted else None))
    return [*asked, *_settings_of_node(task)] if is_restricted else asked


def _settings_of_node(task: TaskSpec) -> Iterator[str]:
    """What the engine and its runtime carry out as root on the node, outside the container."""
    spec = task.container
    if any(request.driver != "cdi" for request in spec.device_requests):
        yield "gpus"
    for request in spec.device_requests:
        if request.driver == "cdi":
            yield f"devices {','.join(request.device_ids)}"
    if spec.runtime not in _RESTRICTED_RUNTIMES:
        yield f"runtime {spec.runtime}"
    for mount in spec.mounts:
        # A plugin's options may name a folder of the node.
        if mount.volume_driver not in LOCAL_VOLUME_DRIVERS and mount.volume_driver_opts:
            yield f"volumes {mount.source} with options for the driver {mount.volume_driver}"
    if has_docker_view(spec):
        yield f"labels {SOCKET_LABEL}"
    if spec.cgroup_parent:
        yield f"cgroup_parent {spec.cgroup_parent}"
    yield from (f"annotations {name}" for name in sorted(spec.annotations))
    if spec.oom_score_adj < 0:
        yield f"oom_score_adj {spec.oom_score_adj}"
    yield from (f"ulimits {limit.name}" for limit in spec.ulimits if limit.name.lower() in ("rtprio", "nice"))
    if spec.oom_kill_disable:
        yield "oom_kill_disable"
    if task.log_driver.name not in _RESTRICTED_LOG_DRIVERS:
        yield f"logging {task.log_driver.name}"
    elif not task.log_driver.name:  # the engine's own may be any
        yield from (
            f"logging {name}" for name in sorted(task.log_driver.options) if name not in _RESTRICTED_LOG_OPTIONS
        )


def _privileges(spec: ContainerSpec, roots: list[str] | None) -> Iterator[str]:
    capabilities = _BASELINE_CAPABILITIES if roots is None else _RESTRICTED_CAPABILITIES
    if spec.privileged:
        yield "privileged"
    for key in ("post_start", "pre_stop"):
        if any(hook.privileged for hook in getattr(spec, key)):
            yield f"{key} privileged"
    for capability in spec.cap_add:
        if capability.upper().removeprefix("CAP_") not in capabilities:
            yield f"cap_add {capability}"
    yield from (f"devices {device.host_path}" for device in spec.devices)
    yield from (f"device_cgroup_rules {rule}" for rule in spec.device_cgroup_rules)
    for key, field in _NAMESPACES.items():
        if getattr(spec, field) == "host":
            yield f"{key} host"
    yield from (f"security_opt {option}" for option in spec.security_opt if not _is_harmless(option))
    for mount in spec.mounts:
        if text := forbidden_source(mount, roots):
            yield f"volumes {text}"
        elif mount.bind_propagation in ("shared", "rshared"):
            yield f"volumes {mount.source} with propagation {mount.bind_propagation}"


def _is_harmless(option: str) -> bool:
    """Whether the option strengthens the container's isolation, or leaves the engine's own."""
    name, value = split_option(option)
    checks: dict[str, Callable[[str], bool]] = {
        "no-new-privileges": lambda _: True,
        "seccomp": ENGINE_PROFILES.__contains__,
        "apparmor": ENGINE_PROFILES.__contains__,
        "label": lambda label: label.startswith("level:") or label.removeprefix("type:") in _SELINUX_TYPES,
    }
    return name in checks and checks[name](value)


def split_option(option: str) -> tuple[str, str]:
    """The name and the value of a security option, which Docker takes as `NAME=VALUE` and as `NAME:VALUE`."""
    name, _, value = option.partition("=") if "=" in option else option.partition(":")
    return name.strip().lower(), value.strip()
