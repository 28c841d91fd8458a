"""All settings that an engine keeps of a container, whether or not they have an effect here."""

from typing import Any

from swarm_manager.http.docker.translate.shapes import Map, Nullable, Omitted, Shape


def _each(shape: Any, names: str) -> Shape:
    return dict.fromkeys(names.split(), shape)


def _optional(shape: Any) -> Omitted:
    return Omitted(Nullable(shape))


_HEALTH_CHECK = {"Test": Omitted([str]), **_each(Omitted(int), "Interval Timeout StartPeriod StartInterval Retries")}
CONFIG: Shape = {
    **_each(str, "Hostname Domainname User Image WorkingDir"),
    **_each(bool, "AttachStdin AttachStdout AttachStderr Tty OpenStdin StdinOnce"),
    **_each([str], "Env Cmd Entrypoint OnBuild"),
    **_each(Omitted(bool), "ArgsEscaped NetworkDisabled"),
    **_each(Omitted(str), "MacAddress StopSignal"),
    "ExposedPorts": Omitted(Map({})),
    "Healthcheck": _optional(_HEALTH_CHECK),
    "Labels": Map(str),
    "Shell": Omitted([str]),
    "StopTimeout": _optional(int),
    "Volumes": Map({}),
}
_BIND_OPTIONS = {
    "Propagation": Omitted(str),
    **_each(Omitted(bool), "NonRecursive CreateMountpoint ReadOnlyNonRecursive ReadOnlyForceRecursive"),
}
_VOLUME_OPTIONS = {
    "NoCopy": Omitted(bool),
    "Labels": Omitted(Map(str)),
    "Subpath": Omitted(str),
    "DriverConfig": _optional({"Name": Omitted(str), "Options": Omitted(Map(str))}),
}
_MOUNT = {
    **_each(Omitted(str), "Type Source Target Consistency"),
    "ReadOnly": Omitted(bool),
    "BindOptions": _optional(_BIND_OPTIONS),
    "VolumeOptions": _optional(_VOLUME_OPTIONS),
    "TmpfsOptions": _optional({"SizeBytes": Omitted(int), "Mode": Omitted(int), "Options": Omitted([[str]])}),
}
#: The part of `HostConfig` that an update changes.
UPDATE: Shape = {
    **_each(int, "CpuShares NanoCpus CpuPeriod CpuQuota CpuRealtimePeriod CpuRealtimeRuntime"),
    **_each(int, "Memory MemoryReservation MemorySwap BlkioWeight"),
    **_each(str, "CpusetCpus CpusetMems"),
    "PidsLimit": Nullable(int),
    "RestartPolicy": {"Name": str, "MaximumRetryCount": int},
}
_RATES = [{"Path": str, "Rate": int}]
HOST_CONFIG: Shape = {
    **UPDATE,
    **_each(str, "NetworkMode CgroupnsMode IpcMode PidMode UTSMode UsernsMode"),
    **_each(str, "ContainerIDFile VolumeDriver Cgroup CgroupParent Runtime Isolation"),
    **_each(bool, "AutoRemove Privileged PublishAllPorts ReadonlyRootfs OomKillDisable"),
    **_each(int, "OomScoreAdj ShmSize CpuCount CpuPercent IOMaximumIOps IOMaximumBandwidth"),
    **_each([str], "Binds VolumesFrom Dns DnsOptions DnsSearch ExtraHosts Links"),
    **_each([str], "CapAdd CapDrop GroupAdd SecurityOpt DeviceCgroupRules MaskedPaths ReadonlyPaths"),
    **_each(Omitted(Map(str)), "Annotations StorageOpt Sysctls Tmpfs"),
    **_each(Omitted(int), "KernelMemory KernelMemoryTCP"),
    **_each(_RATES, "BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps"),
    "BlkioWeightDevice": [{"Path": str, "Weight": int}],
    "ConsoleSize": [int],
    "DeviceRequests": [{"Driver": str, "Count": int, "DeviceIDs": [str], "Capabilities": [[str]], "Options": Map(str)}],
    "Devices": [_each(str, "PathOnHost PathInContainer CgroupPermissions")],
    "Init": _optional(bool),
    "LogConfig": {"Type": str, "Config": Map(str)},
    "MemorySwappiness": Nullable(int),
    "Mounts": Omitted([_MOUNT]),
    "PortBindings": Map([_each(str, "HostIp HostPort")]),
    "Ulimits": [{"Name": str, "Soft": int, "Hard": int}],
}
#: What a client chooses of a container's place in a network.
ENDPOINT: Shape = {
    "IPAMConfig": Nullable({**_each(Omitted(str), "IPv4Address IPv6Address"), "LinkLocalIPs": Omitted([str])}),
    **_each([str], "Links Aliases"),
    "MacAddress": str,
    "DriverOpts": Map(str),
    "GwPriority": int,
}
