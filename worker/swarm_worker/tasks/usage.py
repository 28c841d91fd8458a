"""What the containers of this node use: processor, memory, network and disks, as the kernel counts it.

Read from the control groups (v1 and v2) and /proc, which takes a third of a millisecond for a container.  Engines
before API 1.41 would answer the same question after a second only.  What the kernel does not count, because a
controller is switched off, is 0, as in `docker stats`.
"""

import contextlib
import os
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from pathlib import Path

from swarm_worker.core.record import TaskRecord

_CONTROLLERS = ("cpuacct", "cpu", "memory", "blkio", "pids", "freezer")
_UNLIMITED_BYTES = 1 << 60  # v1 has the largest number there is in place of no limit


@dataclass(frozen=True, slots=True)
class Traffic:
    """What one network interface of a container received and sent."""

    received_bytes: int
    received_errors: int
    received_dropped: int
    sent_bytes: int
    sent_errors: int
    sent_dropped: int


@dataclass(frozen=True, slots=True)
class Usage:
    """The counters of one container since its start, and its memory now."""

    at_s: float  # when they were read, on the machine's monotonic clock
    cpu_s: float
    throttled_s: float  # it wanted to run and had used up its limit
    memory_bytes: int  # without what the kernel can take back at once: the working set
    memory_limit_bytes: int  # 0: none
    memory_anonymous_bytes: int
    memory_cache_bytes: int
    processes: int
    disks: Mapping[str, tuple[int, int]] = field(default_factory=dict)  # by device: bytes read and written
    interfaces: Mapping[str, Traffic] = field(default_factory=dict)  # none for a container in the node's own network


class ContainerGoneError(Exception):
    """The container's process has ended."""


class UsageReader:
    """Reads the usage of containers. The first call finds out where the control groups are."""

    def __init__(self, proc: Path = Path("/proc")) -> None:
        self._proc = str(proc)
        self._mounts: dict[str, tuple[str, str]] | None = None  # by controller ("" is v2): mount point, its root

    def read(self, container_id: str, pid: int) -> Usage:
        """The usage of the container whose first process this is; ContainerGoneError when it has ended."""
        groups = self.groups(container_id, pid)
        at_s = time.monotonic()
        interfaces = dict(self._interfaces(pid))
        if "memory" in groups:
            return _read_v1(groups, at_s, interfaces)
        return _read_v2(groups.get("", ""), at_s, interfaces)

    def groups(self, container_id: str, pid: int) -> dict[str, str]:
        """The folder of the container's control group for each controller."""
        if self._mounts is None:
            self._mounts = dict(_mounts(_text(f"{self._proc}/self/mountinfo")))
        lines = _text(f"{self._proc}/{pid}/cgroup").splitlines()
        if not lines:
            raise ContainerGoneError(container_id)
        found = {}
        for line in lines:
            _, controllers, path = line.split(":", 2)
            for controller in controllers.split(","):
                if controller in self._mounts:
                    mount, root = self._mounts[controller]
                    inside = os.path.relpath(_up_to(path, container_id), root)
                    found[controller] = os.path.normpath(f"{mount}/{inside}")
        return found

    def _interfaces(self, pid: int) -> Iterator[tuple[str, Traffic]]:
        try:
            own, its = (Path(f"{self._proc}/{process}/ns/net").stat().st_ino for process in ("self", pid))
        except OSError:
            return
        if own == its:
            return
        for line in _text(f"{self._proc}/{pid}/net/dev").splitlines()[2:]:
            name, _, counters = line.partition(":")
            if name.strip() != "lo":
                numbers = [int(number) for number in counters.split()]
                yield name.strip(), Traffic(*(numbers[at] for at in (0, 2, 3, 8, 10, 11)))


def usage_of(records: Iterable[TaskRecord], reader: UsageReader) -> Iterator[tuple[TaskRecord, Usage]]:
    """The usage of each task's container that runs."""
    for record in records:
        if record.running and record.container and record.container.pid:
            with contextlib.suppress(ContainerGoneError):  # the engine will say so in a moment
                yield record, reader.read(record.container.id, record.container.pid)


def cpus_between(before: Usage, now: Usage) -> float:
    """How many processors were in use between two readings, on average."""
    return max(0.0, now.cpu_s - before.cpu_s) / max(now.at_s - before.at_s, 1e-3)


def _mounts(mountinfo: str) -> Iterator[tuple[str, tuple[str, str]]]:
    for line in mountinfo.splitlines():
        before, _, after = line.partition(" - ")
        root, mount = before.split()[3:5]
        kind, _, options = after.split(" ")[:3]  # the source may be empty
        if kind == "cgroup2":
            yield "", (mount, root)
        elif kind == "cgroup":
            yield from ((option, (mount, root)) for option in options.split(",") if option in _CONTROLLERS)


def _up_to(path: str, container_id: str) -> str:
    """The container's own group: a systemd in it puts its processes into groups below."""
    parts = path.split("/")
    for number, part in enumerate(parts):
        if container_id in part:
            return "/".join(parts[: number + 1])
    return path


def _read_v1(groups: Mapping[str, str], at_s: float, interfaces: Mapping[str, Traffic]) -> Usage:
    memory, blkio = groups["memory"], groups.get("blkio", "")
    details = _numbers(f"{memory}/memory.stat")
    limit_bytes = _number(f"{memory}/memory.limit_in_bytes")
    used_bytes = _number(f"{memory}/memory.usage_in_bytes")
    disks = _text(f"{blkio}/blkio.throttle.io_service_bytes_recursive")
    return Usage(
        at_s=at_s,
        cpu_s=_number(f"{groups.get('cpuacct', '')}/cpuacct.usage") / 1e9,
        throttled_s=_numbers(f"{groups.get('cpu', '')}/cpu.stat").get("throttled_time", 0) / 1e9,
        memory_bytes=max(0, used_bytes - details.get("total_inactive_file", 0)),
        memory_limit_bytes=limit_bytes if limit_bytes < _UNLIMITED_BYTES else 0,
        memory_anonymous_bytes=details.get("total_rss", 0),
        memory_cache_bytes=details.get("total_cache", 0),
        processes=_number(f"{groups.get('pids', '')}/pids.current"),
        disks=_disks_v1(disks or _text(f"{blkio}/blkio.throttle.io_service_bytes")),
        interfaces=interfaces,
    )


def _disks_v1(text: str) -> dict[str, tuple[int, int]]:
    found: dict[str, tuple[int, int]] = {}
    for line in text.splitlines():
        device, *what = line.split()
        if len(what) == 2 and what[0] in ("Read", "Write"):
            read, written = found.get(device, (0, 0))
            found[device] = (int(what[1]), written) if what[0] == "Read" else (read, int(what[1]))
    return {device_name(device): counters for device, counters in found.items()}


def _read_v2(group: str, at_s: float, interfaces: Mapping[str, Traffic]) -> Usage:
    cpu, details = _numbers(f"{group}/cpu.stat"), _numbers(f"{group}/memory.stat")
    used_bytes = _number(f"{group}/memory.current")
    return Usage(
        at_s=at_s,
        cpu_s=cpu.get("usage_usec", 0) / 1e6,
        throttled_s=cpu.get("throttled_usec", 0) / 1e6,
        memory_bytes=max(0, used_bytes - details.get("inactive_file", 0)),
        memory_limit_bytes=_number(f"{group}/memory.max"),
        memory_anonymous_bytes=details.get("anon", 0),
        memory_cache_bytes=details.get("file", 0),
        processes=_number(f"{group}/pids.current"),
        disks=_disks_v2(_text(f"{group}/io.stat")),
        interfaces=interfaces,
    )


def _disks_v2(text: str) -> dict[str, tuple[int, int]]:
    found = {}
    for line in text.splitlines():
        device, *pairs = line.split()
        counters = dict(pair.split("=", 1) for pair in pairs if "=" in pair)
        found[device_name(device)] = (int(counters.get("rbytes", 0)), int(counters.get("wbytes", 0)))
    return found


@lru_cache(maxsize=256)
def device_name(number: str) -> str:
    """The device of `8:0` as in /dev, such as /dev/sda; the number itself where it is not known."""
    try:
        return f"/dev/{Path(f'/sys/dev/block/{number}').readlink().name}"
    except OSError:
        return number


def _text(path: str) -> str:
    """The file's content; empty when the kernel does not have it, or not any more."""
    try:
        with open(path) as file:  # noqa: PTH123 - a Path would take as long as the file
            return file.read()
    except OSError:
        return ""


def _number(path: str) -> int:
    """The only number in a file; 0 when it has another word for no limit."""
    text = _text(path).strip()
    return int(text) if text.isdigit() else 0


def _numbers(path: str) -> dict[str, int]:
    pairs = (line.split() for line in _text(path).splitlines())
    return {pair[0]: int(pair[1]) for pair in pairs if len(pair) == 2}
