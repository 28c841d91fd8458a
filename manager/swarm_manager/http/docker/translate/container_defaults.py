"""What an engine fills into a container's `HostConfig`."""

from swarm_manager.http.docker.translate.fields import Fields, Json

_SHM_BYTES = 64 * 2**20
_MASKED_IN_PROC = (
    "asound",
    "acpi",
    "interrupts",
    "kcore",
    "keys",
    "latency_stats",
    "timer_list",
    "timer_stats",
    "sched_debug",
    "scsi",
)
_PROTECTED = {
    "MaskedPaths": [*(f"/proc/{name}" for name in _MASKED_IN_PROC), "/sys/firmware", "/sys/devices/virtual/powercap"],
    "ReadonlyPaths": [f"/proc/{name}" for name in ("bus", "fs", "irq", "sys", "sysrq-trigger")],
}


def with_defaults(host: Json, runtime: str) -> Json:
    """Return the settings as an engine shows them. `runtime` is the one that the node has reported."""
    defaults = {
        "ConsoleSize": [0, 0],
        "IpcMode": "private",
        "Runtime": runtime or "runc",
        "ShmSize": _SHM_BYTES,
        "MemorySwap": 2 * host["Memory"],
    }
    shown = host | {name: host[name] or value for name, value in defaults.items()}
    shown["LogConfig"] = {"Type": host["LogConfig"]["Type"] or "json-file", "Config": host["LogConfig"]["Config"] or {}}
    shown["RestartPolicy"] = host["RestartPolicy"] | {"Name": host["RestartPolicy"]["Name"] or "no"}
    if host["PidsLimit"] in (0, -1):
        shown["PidsLimit"] = None
    if host["MemorySwappiness"] == -1:
        shown["MemorySwappiness"] = None
    if not host["Privileged"]:
        shown |= {name: paths for name, paths in _PROTECTED.items() if host[name] is None}
    options = host["SecurityOpt"] or []
    reaches_node = host["Privileged"] or "host" in (host["PidMode"], host["IpcMode"])
    if reaches_node and not any(option.startswith("label") for option in options):
        shown["SecurityOpt"] = [*options, "label=disable"]
    return shown


def allow_default_paths(host: Fields) -> None:
    """Accept the protected paths of an engine's answer. They vary with its release and its processors."""
    for name, defaults in _PROTECTED.items():
        paths = Fields(host.data).texts(name)
        if all(path in defaults or path.endswith("/thermal_throttle") for path in paths):
            host.ignore(name)
