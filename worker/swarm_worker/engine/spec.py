"""A task as the body of Docker's `POST /containers/create`. Pure: no call is made here.

Field names are the Engine API's.  Features that the engine is too old for are refused (`unsupported_feature`), because
an old engine silently ignores unknown fields.
"""

from collections.abc import Mapping
from typing import Any

from swarm_api import naming
from swarm_api.defaults import ENGINE_NETWORKS
from swarm_api.images.image_names import engine_name, local_name
from swarm_api.objects_pb2 import Task
from swarm_api.spec.docker_view import docker_view_env
from swarm_api.spec.host_paths import canonical
from swarm_api.spec.privileges import split_option
from swarm_api.specs_pb2 import ContainerSpec, Standalone, TaskSpec
from swarm_api.states import is_standalone
from swarm_api.types_pb2 import HealthConfig, Mount, PortConfig

from swarm_worker.core.borrowed_addresses import borrowing_sysctls
from swarm_worker.net.plan import PROTOCOLS
from swarm_worker.tasks.runtime import CreateOrder

ApiVersion = tuple[int, int]
Json = dict[str, Any]

#: Values of security options that ask for the engine's own profile, which older engines do not know by a name.
_ENGINES_OWN = frozenset({"runtime/default", "builtin"})

#: The option that names a container's interface. Older engines number the interfaces by the names of their networks.
INTERFACE_OPTION = "com.docker.network.endpoint.ifname"
NAMES_INTERFACES_SINCE = (1, 48)

_MOUNT_TYPES = {
    Mount.TYPE_BIND: "bind",
    Mount.TYPE_VOLUME: "volume",
    Mount.TYPE_TMPFS: "tmpfs",
    Mount.TYPE_IMAGE: "image",
}


def create_body(order: CreateOrder, networks: Mapping[str, str], version: ApiVersion, partner: str = "") -> Json:
    """The complete request. `networks` maps network ids to the engine's names of their bridge networks.

    `partner` is the container whose network this one shares.
    """
    task, spec = order.task, order.task.spec.container
    body: Json = {
        "Image": engine_name(local_name(spec)),
        "Labels": labels(order),
        "Hostname": spec.hostname,
        "Domainname": spec.domainname,
        "User": spec.user,
        "WorkingDir": spec.dir,
        "Env": [*spec.env, *docker_view_env(spec)],
        "Tty": spec.tty,
        "OpenStdin": spec.open_stdin,
        "StdinOnce": task.spec.one_off or task.spec.standalone.stdin_once,  # its input ends with its user's
        "StopSignal": spec.stop_signal,
        "ExposedPorts": {key: {} for key in _port_bindings(task)},
        "HostConfig": _host_config(order, _network_mode(task, networks, partner), version),
    }
    if task.networks:
        here = task.networks[:1] if connects_later(version) else task.networks
        settings = endpoints(order, networks, version)
        names = (networks[joined.network_id] for joined in here)
        body["NetworkingConfig"] = {"EndpointsConfig": {name: settings[name] for name in names}}
    if order.mac_addresses and order.mac_addresses[0] and version < (1, 44):
        body["MacAddress"] = order.mac_addresses[0]  # later engines take it from the network's own settings
    if spec.clear_command:
        body["Entrypoint"] = []
    body |= _without_empty(
        Cmd=list(spec.args),
        Entrypoint=list(spec.command),
        Healthcheck=_healthcheck(spec.healthcheck, version) if spec.HasField("healthcheck") else None,
        StopTimeout=(
            round(spec.stop_grace_period.ToTimedelta().total_seconds()) if spec.HasField("stop_grace_period") else None
        ),
    )
    return body


def connects_later(version: ApiVersion) -> bool:
    """Whether a container is created in its first network only, and then connected to the others.

    Newer engines accept all at once, and must get them so: they ignore a MAC address that comes with a connection.
    The default route leads through the network whose name is the first, on all engines.
    """
    return version < (1, 44)


def endpoints(order: CreateOrder, networks: Mapping[str, str], version: ApiVersion) -> dict[str, Json]:
    """The engine's settings of all attachments of the task, by the engine's names of their networks."""
    attachments = enumerate(order.task.networks)
    settings = {networks[joined.network_id]: endpoint(order, index, version) for index, joined in attachments}
    if settings and version >= (1, 48):  # the default route, as older engines choose it
        settings[min(settings)]["GwPriority"] = 1
    return settings


def endpoint(order: CreateOrder, index: int, version: ApiVersion) -> Json:
    """The engine's settings of the task's attachment to its network number `index`."""
    attachment = order.task.networks[index]
    settings = _without_empty(
        IPAMConfig=_without_empty(IPv4Address=attachment.address, IPv6Address=attachment.ipv6_address)
    )
    mac = order.mac_addresses[index] if index < len(order.mac_addresses) else ""
    if mac and version >= (1, 44):
        settings["MacAddress"] = mac
    if version >= NAMES_INTERFACES_SINCE:  # else each start would draw them anew
        settings["DriverOpts"] = {INTERFACE_OPTION: f"eth{index}"}
    # No aliases: the engine's own resolver would answer them, with a TTL of 600 s and only on this node.
    return settings


def labels(order: CreateOrder) -> dict[str, str]:
    """The container's labels: the user's, and ours, by which the worker finds it again. They name its first task."""
    task = order.task
    ours = {
        naming.TASK_ID_LABEL: task.id,
        naming.TASK_NAME_LABEL: naming.stable_task_name(task),
        naming.SERVICE_ID_LABEL: task.service_id,
        naming.SERVICE_NAME_LABEL: task.service_annotations.name,
        naming.NODE_ID_LABEL: order.node_id,
        naming.CLUSTER_ID_LABEL: order.cluster_id,
    }
    if task.of_job or task.spec.one_off:
        ours[naming.JOB_LABEL] = "true"
    if is_standalone(task):
        ours[naming.STANDALONE_LABEL] = "true"
    stack = task.service_annotations.labels.get(naming.STACK_LABEL)
    return {**task.spec.container.labels, **({naming.STACK_LABEL: stack} if stack else {}), **ours}


def _host_config(order: CreateOrder, network_mode: str, version: ApiVersion) -> Json:
    task, spec = order.task, order.task.spec.container
    inherited = {mount.target for mount in spec.mounts if mount.inherited}
    mounts = [mount for mount in spec.mounts if mount.inherited or canonical(mount.target) not in inherited]
    config: Json = {
        "RestartPolicy": {"Name": "no"},  # only the manager decides that it starts again
        "NetworkMode": network_mode,
        "PortBindings": _port_bindings(task),
        "Mounts": [
            *(_mount(mount, version) for mount in mounts if not mount.tmpfs_options),
            *(
                {"Type": "bind", "Source": str(file.source), "Target": file.target, "ReadOnly": True}
                for file in order.files
                if not any(mount.target == file.target and mount.type == Mount.TYPE_VOLUME for mount in mounts)
            ),
        ],
        "Privileged": spec.privileged,
        "ReadonlyRootfs": spec.read_only,
        "OomKillDisable": spec.oom_kill_disable,
    }
    config |= _without_empty(Tmpfs={one.target: _tmpfs_options(one) for one in spec.mounts if one.tmpfs_options})
    config |= _without_empty(Sysctls={**borrowing_sysctls(task), **spec.sysctls})
    return config | _isolation(spec) | _name_resolution(order) | _resources(task.spec) | _devices(spec)


def _network_mode(task: Task, networks: Mapping[str, str], partner: str) -> str:
    if partner:
        return f"container:{partner}"
    if task.networks:
        return networks[task.networks[0].network_id]
    return engine_network(task)


def engine_network(task: Task) -> str:
    """Return the network of the engine that a task has while it is in none of the cluster's."""
    wanted = [attachment.target for attachment in task.spec.networks if attachment.target in ENGINE_NETWORKS]
    is_cut_off = task.spec.standalone.default_network == Standalone.DEFAULT_NETWORK_NONE
    default = "none" if is_cut_off else "bridge"
    return wanted[0] if wanted else default


def _name_resolution(order: CreateOrder) -> Json:
    spec = order.task.spec.container
    # For programs that ask the engine's resolver, 127.0.0.11, whatever /etc/resolv.conf says (tasks/resolv_conf.py).
    # With an `ndots` option it does not forward single-label names, which service names are.
    options = [option for option in spec.dns_config.options if not option.startswith("ndots")]
    return _without_empty(
        Dns=[*order.dns_servers, *spec.dns_config.nameservers],
        DnsSearch=list(spec.dns_config.search),
        DnsOptions=options,
        ExtraHosts=list(spec.hosts),
    )


def _isolation(spec: ContainerSpec) -> Json:
    init = {"Init": spec.init} if spec.HasField("init") else {}
    return init | _without_empty(
        CapAdd=list(spec.cap_add),
        CapDrop=list(spec.cap_drop),
        GroupAdd=list(spec.groups),
        SecurityOpt=[option for option in spec.security_opt if split_option(option)[1] not in _ENGINES_OWN],
        StorageOpt=dict(spec.storage_opt),
        Annotations=dict(spec.annotations),
        PidMode=spec.pid_mode,
        IpcMode=spec.ipc_mode,
        UsernsMode=spec.userns_mode,
        UTSMode=spec.uts_mode,
        CgroupnsMode=spec.cgroupns_mode,
        Isolation=spec.isolation,
        Runtime=spec.runtime,
        DeviceCgroupRules=list(spec.device_cgroup_rules),
        CgroupParent=spec.cgroup_parent,
    )


def _resources(spec: TaskSpec) -> Json:
    limits, reserved, container = spec.resources.limits, spec.resources.reservations, spec.container
    swappiness = {"MemorySwappiness": container.memory_swappiness} if container.HasField("memory_swappiness") else {}
    return swappiness | _without_empty(
        NanoCpus=limits.nano_cpus,
        Memory=limits.memory_bytes,
        MemoryReservation=reserved.memory_bytes,
        PidsLimit=limits.pids,
        MemorySwap=container.memory_swap_bytes,
        ShmSize=container.shm_size_bytes,
        CpuShares=container.cpu_shares,
        CpusetCpus=container.cpuset_cpus,
        OomScoreAdj=container.oom_score_adj,
        Ulimits=[{"Name": u.name, "Soft": u.soft, "Hard": u.hard} for u in container.ulimits],
        LogConfig=(
            {"Type": spec.log_driver.name, "Config": dict(spec.log_driver.options)}
            if spec.HasField("log_driver")
            else None
        ),
    )


def _devices(spec: ContainerSpec) -> Json:
    devices = [
        {
            "PathOnHost": device.host_path,
            "PathInContainer": device.container_path or device.host_path,
            "CgroupPermissions": device.permissions or "rwm",
        }
        for device in spec.devices
    ]
    requests = [
        {
            "Driver": request.driver,
            "Count": request.count,
            "DeviceIDs": list(request.device_ids),
            "Capabilities": [list(request.capabilities)],
            "Options": dict(request.options),
        }
        for request in spec.device_requests
    ]
    return _without_empty(Devices=devices, DeviceRequests=requests)


def _port_bindings(task: Task) -> dict[str, list[Json]]:
    """Ports in host mode. Ports in ingress mode are published by net/firewall/ingress.py, not by the engine."""
    bindings: dict[str, list[Json]] = {}
    for port in task.endpoint.ports:
        if port.publish_mode == PortConfig.PUBLISH_MODE_HOST:
            key = f"{port.target_port}/{PROTOCOLS[port.protocol]}"
            bindings.setdefault(key, []).append(
                _without_empty(HostIp=port.host_ip) | {"HostPort": str(port.published_port or "")}
            )
    return bindings


def _healthcheck(check: HealthConfig, version: ApiVersion) -> Json:
    return _without_empty(
        Test=list(check.test),
        Interval=check.interval.ToNanoseconds(),
        Timeout=check.timeout.ToNanoseconds(),
        Retries=check.retries,
        StartPeriod=check.start_period.ToNanoseconds(),
        StartInterval=check.start_interval.ToNanoseconds() if version >= (1, 44) else None,
    )


def _mount(mount: Mount, version: ApiVersion) -> Json:
    body: Json = {
        "Type": _MOUNT_TYPES[mount.type],
        "Source": engine_name(mount.source) if mount.type == Mount.TYPE_IMAGE else mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
    }
    if mount.type == Mount.TYPE_BIND:
        create = mount.bind_create_source and version >= (1, 42)
        body["BindOptions"] = _without_empty(Propagation=mount.bind_propagation, CreateMountpoint=create)
    elif mount.type == Mount.TYPE_VOLUME:
        body["VolumeOptions"] = _volume_options(mount)
    elif mount.type == Mount.TYPE_TMPFS:
        body["TmpfsOptions"] = _without_empty(SizeBytes=mount.tmpfs_size_bytes, Mode=mount.tmpfs_mode)
        del body["Source"]
    return body


def _tmpfs_options(mount: Mount) -> str:
    """The options as `docker run --tmpfs` takes them; the engine's `Mounts` know only size and mode."""
    size = f"size={mount.tmpfs_size_bytes}" if mount.tmpfs_size_bytes else ""
    mode = f"mode={mount.tmpfs_mode:o}" if mount.tmpfs_mode else ""
    return ",".join(filter(None, ("ro" if mount.read_only else "", size, mode, *mount.tmpfs_options)))


def _volume_options(mount: Mount) -> Json:
    driver = {"Name": mount.volume_driver or "local", "Options": dict(mount.volume_driver_opts)}
    named = mount.volume_driver or mount.volume_driver_opts
    return _without_empty(
        NoCopy=mount.volume_no_copy,
        Labels=dict(mount.volume_labels),
        DriverConfig=driver if named else None,
        Subpath=mount.volume_subpath,
    )


def _without_empty(**fields: Any) -> Json:
    """Only the fields that are set: the engine has its own defaults for the others."""
    return {name: value for name, value in fields.items() if value}


def unsupported_feature(spec: ContainerSpec, version: ApiVersion) -> str | None:
    """Why this engine is too old for the container, in one sentence; None when it is not."""
    if spec.annotations and version < (1, 43):
        return "The container has annotations: this node's Docker is too old for them (24 is needed)."
    for mount in spec.mounts:
        if mount.type == Mount.TYPE_IMAGE and version < (1, 48):
            return f"The mount at {mount.target} is an image: this node's Docker is too old for it (28 is needed)."
        if mount.volume_subpath and version < (1, 45):
            return (
                f"The mount at {mount.target} names a subpath of a volume: this node's Docker is too old for it "
                "(26 is needed)."
            )
    return None
