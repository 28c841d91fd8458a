"""The fields of a container's `Config` and `HostConfig` that translate in both directions."""

from google.protobuf.duration_pb2 import Duration
from swarm_api.specs_pb2 import DeviceRequest, TaskSpec
from swarm_api.types_pb2 import ResourceRequirements, RestartPolicy

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.fields import INT64_MAX, Fields, Json
from swarm_manager.http.docker.translate.service_container import HEALTH_CHECK, MOUNT, ULIMIT
from swarm_manager.http.docker.translate.tables import Child, Children, Custom, Table, Value, harmless

_LONGEST_GRACE_S = 24 * 3600
_DEFAULT_CPU_PERIOD_US = 100_000
_RESTARTS = {
    "no": RestartPolicy.CONDITION_NONE,
    "always": RestartPolicy.CONDITION_ANY,
    "on-failure": RestartPolicy.CONDITION_ON_FAILURE,
    "unless-stopped": RestartPolicy.CONDITION_ANY,
}


def _values(**fields: str) -> Table:
    return {name: Value(field, always=True) for name, field in fields.items()}


def _read_capabilities(fields: Fields, name: str, request: DeviceRequest) -> None:
    choices = fields.raw(name) or [[]]
    if not isinstance(choices, list) or len(choices) > 1:
        raise BadRequestError(f"{fields.path(name)} must be a list with one list of capabilities")
    request.capabilities[:] = Fields({name: choices[0]}).texts(name)


#: Of a ContainerSpec.
CONFIG: Table = {
    **_values(Image="image", Hostname="hostname", Domainname="domainname", User="user", WorkingDir="dir"),
    **_values(Tty="tty", OpenStdin="open_stdin", Env="env", Labels="labels"),
    "Cmd": Value("args"),
    "Entrypoint": Value("command"),
    "StopSignal": Value("stop_signal"),
    "Healthcheck": Child("healthcheck", HEALTH_CHECK),
}
_DEVICE = _values(PathOnHost="host_path", PathInContainer="container_path", CgroupPermissions="permissions")
_DEVICE_REQUEST: Table = {
    **_values(Driver="driver", Count="count", DeviceIDs="device_ids", Options="options"),
    "Capabilities": Custom(lambda request: [list(request.capabilities)], _read_capabilities),
}
#: Of a ContainerSpec.
HOST_CONFIG: Table = {
    **_values(CapAdd="cap_add", CapDrop="cap_drop", Privileged="privileged", SecurityOpt="security_opt"),
    **_values(PidMode="pid_mode", IpcMode="ipc_mode", UsernsMode="userns_mode", UTSMode="uts_mode"),
    **_values(CgroupnsMode="cgroupns_mode", CgroupParent="cgroup_parent", DeviceCgroupRules="device_cgroup_rules"),
    **_values(CpuShares="cpu_shares", CpusetCpus="cpuset_cpus", MemorySwap="memory_swap_bytes"),
    **_values(OomScoreAdj="oom_score_adj", OomKillDisable="oom_kill_disable", ShmSize="shm_size_bytes"),
    **_values(ReadonlyRootfs="read_only", GroupAdd="groups", ExtraHosts="hosts", Runtime="runtime"),
    "Sysctls": Value("sysctls"),
    "StorageOpt": Value("storage_opt"),
    "Annotations": Value("annotations"),
    "Init": Value("init"),
    "MemorySwappiness": Value("memory_swappiness"),
    "Devices": Children("devices", _DEVICE),
    "DeviceRequests": Children("device_requests", _DEVICE_REQUEST),
    "Ulimits": Children("ulimits", ULIMIT),
    "Mounts": Children("mounts", MOUNT),
    "Isolation": harmless("default"),
}
DNS = _values(Dns="nameservers", DnsSearch="search", DnsOptions="options")
LOG_CONFIG: Table = {"LogConfig": Child("log_driver", _values(Type="name", Config="options"), always=True)}


def read_resources(fields: Fields, resources: ResourceRequirements) -> None:
    """Set the limits and the reservation that the fields name. As in an engine, zero changes nothing."""
    if memory := fields.integer("Memory"):
        resources.limits.memory_bytes = memory
    if reserved := fields.integer("MemoryReservation"):
        resources.reservations.memory_bytes = reserved
    if pids := fields.integer("PidsLimit", -1):
        resources.limits.pids = max(pids, 0)
    if quota_us := fields.integer("CpuQuota", -1, INT64_MAX // 10**9):
        resources.limits.nano_cpus = max(quota_us, 0) * 10**9 // (fields.integer("CpuPeriod") or _DEFAULT_CPU_PERIOD_US)
    if nano_cpus := fields.integer("NanoCpus"):
        resources.limits.nano_cpus = nano_cpus


def read_restart(fields: Fields) -> RestartPolicy:
    """Return the policy of a `RestartPolicy`."""
    name = fields.text("Name") or "no"
    if name not in _RESTARTS:
        raise BadRequestError(f"invalid restart policy {name[:40]!r}; use one of {', '.join(_RESTARTS)}")
    return RestartPolicy(condition=_RESTARTS[name], max_attempts=fields.integer("MaximumRetryCount"))


def show_limits(task: TaskSpec) -> Json:
    """Return the fields of `read_resources` and `read_restart`."""
    limits = task.resources.limits
    restart = next(name for name, condition in _RESTARTS.items() if condition == task.restart.condition)
    return {
        "Memory": limits.memory_bytes,
        "MemoryReservation": task.resources.reservations.memory_bytes,
        "NanoCpus": limits.nano_cpus,
        "PidsLimit": limits.pids or None,
        "RestartPolicy": {"Name": restart, "MaximumRetryCount": task.restart.max_attempts},
    }


def grace_period(seconds: int) -> Duration:
    """Return how long a container has to stop. For Docker, a negative number means no limit."""
    return Duration(seconds=seconds if 0 <= seconds < _LONGEST_GRACE_S else _LONGEST_GRACE_S)
