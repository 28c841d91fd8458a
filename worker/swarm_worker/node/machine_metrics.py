"""Metrics of the machine, with the names of Prometheus' node exporter: enough to see a node that runs full."""

import os
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from swarm_api.files.machine_files import on_machine, real_path
from swarm_api.metrics.exposition import gauge

_TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_CPU_MODES = ("user", "nice", "system", "idle", "iowait", "irq", "softirq", "steal")
_MEMORY = ("MemTotal", "MemAvailable", "SwapTotal", "SwapFree")


class MachineCollector:
    """Processors, memory, load, and the disks that hold `folders()`, which are absolute paths on the machine."""

    def __init__(self, folders: Callable[[], Iterable[str]], proc: Path = Path("/proc")) -> None:
        self._folders = folders
        self._proc = proc

    def collect(self) -> Iterator[Metric]:
        """All metrics at this moment."""
        yield self._processors()
        for line in (self._proc / "meminfo").read_text().splitlines():
            name, _, value = line.partition(":")
            if name in _MEMORY:
                yield gauge(f"node_memory_{name}_bytes", f"{name} of /proc/meminfo", int(value.split()[0]) * 1024)
        load = float((self._proc / "loadavg").read_text().split()[0])
        yield gauge("node_load1", "Processes that ran or wanted to, averaged over a minute", load)
        yield from self._disks()

    def _processors(self) -> Metric:
        family = CounterMetricFamily("node_cpu_seconds", "Seconds each processor spent", labels=["cpu", "mode"])
        for line in (self._proc / "stat").read_text().splitlines():
            name, *ticks = line.split()
            if name.startswith("cpu") and name != "cpu":
                for mode, count in zip(_CPU_MODES, ticks, strict=False):
                    family.add_metric([name.removeprefix("cpu"), mode], int(count) / _TICKS_PER_S)
        return family

    def _disks(self) -> Iterator[Metric]:
        size = GaugeMetricFamily("node_filesystem_size_bytes", "Size of the disk", labels=["mountpoint"])
        free = GaugeMetricFamily("node_filesystem_avail_bytes", "Free, for programs of users", labels=["mountpoint"])
        for mountpoint in sorted({_mountpoint(folder) for folder in self._folders() if on_machine(folder).exists()}):
            found = os.statvfs(on_machine(mountpoint))
            size.add_metric([str(mountpoint)], found.f_blocks * found.f_frsize)
            free.add_metric([str(mountpoint)], found.f_bavail * found.f_frsize)
        yield from (size, free)


def _mountpoint(folder: str) -> Path:
    """Where the disk that holds the folder is mounted."""
    path = Path(real_path(folder))
    device = on_machine(path).stat().st_dev
    while path != path.parent and on_machine(path.parent).stat().st_dev == device:
        path = path.parent
    return path
