"""Turns the kernel's counters into what the machine and its tasks have used since the reading before."""

import contextlib
import os
import shutil
from collections.abc import Iterable
from pathlib import Path

from swarm_api.defaults import USAGE_STEP_S
from swarm_api.files.machine_files import on_machine
from swarm_api.readings_pb2 import NodeLoad
from swarm_api.usage_points import Point

from swarm_worker.core.record import TaskRecord
from swarm_worker.tasks.usage import Usage, UsageReader, cpus_between, usage_of

_START_TIME = 19  # in /proc/PID/stat, counted from the field after the program's name


class MachineMeter:
    """Measures the whole machine. The first reading has the average use of its processors since it booted."""

    def __init__(self, proc: Path) -> None:
        self._proc = proc
        self._busy_ticks = self._all_ticks = 0

    def read(self, engine_folder: str = "") -> NodeLoad:
        """Return the load, with that of the disk that holds the folder, if the worker sees it."""
        total, *processors = (line for line in self._lines("stat") if line[0].startswith("cpu"))
        memory = {line[0]: int(line[1]) * 1024 for line in self._lines("meminfo") if line[0].startswith("Mem")}
        load = NodeLoad(
            cpus=len(processors),
            used_millicpus=round(1000 * len(processors) * self._busy_share(total)),
            memory_bytes=memory["MemTotal:"],
            used_memory_bytes=max(0, memory["MemTotal:"] - memory["MemAvailable:"]),
        )
        if engine_folder:
            with contextlib.suppress(OSError):
                disk = shutil.disk_usage(on_machine(engine_folder))
                load.used_disk_bytes, load.disk_bytes = disk.used, disk.used + disk.free  # as df counts
        return load

    def _lines(self, name: str) -> list[list[str]]:
        return [line.split(maxsplit=9) for line in (self._proc / name).read_text().splitlines()]

    def _busy_share(self, line: list[str]) -> float:
        user, nice, system, idle, iowait, irq, softirq, steal = map(int, line[1:9])
        busy_ticks = user + nice + system + irq + softirq + steal
        all_ticks = busy_ticks + idle + iowait
        share = (busy_ticks - self._busy_ticks) / max(1, all_ticks - self._all_ticks)
        self._busy_ticks, self._all_ticks = busy_ticks, all_ticks
        return min(1.0, max(0.0, share))  # the kernel's iowait can go backwards


class TaskMeter:
    """Measures the containers of tasks."""

    def __init__(self, proc: Path) -> None:
        self._proc = proc
        self._reader = UsageReader(proc)
        self._before: dict[str, Usage] = {}

    def read(self, records: Iterable[TaskRecord]) -> dict[str, Point]:
        """Return a point for each running task and for each of their services, by id."""
        found = list(usage_of(records, self._reader))
        points: dict[str, Point] = {}
        for record, usage in found:
            millicpus = round(1000 * self._cpus(record, usage))
            for series_id in (record.task.id, record.task.service_id):
                points[series_id] = points.get(series_id, Point()).plus(millicpus, usage.memory_bytes)
        self._before = {record.task.id: usage for record, usage in found}
        return points

    def _cpus(self, record: TaskRecord, usage: Usage) -> float:
        if before := self._before.get(record.task.id):
            return cpus_between(before, usage)
        assert record.container is not None
        try:  # the container may be new, or much older than this daemon
            return usage.cpu_s / max(USAGE_STEP_S, self._age_s(record.container.pid))
        except OSError:
            return 0.0

    def _age_s(self, pid: int) -> float:
        fields = (self._proc / f"{pid}/stat").read_bytes().rpartition(b")")[2].split()
        uptime_s = float((self._proc / "uptime").read_text().split()[0])
        return uptime_s - int(fields[_START_TIME]) / os.sysconf("SC_CLK_TCK")
