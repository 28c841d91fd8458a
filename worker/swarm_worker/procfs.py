"""What /proc says of processes and of the boot. A function that takes a pid raises OSError if no process has it."""

import os
import re
import time
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

_TABLE_BYTES = 8192


class Stat(NamedTuple):
    """Fields of /proc/PID/stat: see proc(5)."""

    state: str
    start_time: int  # tells a process from a later one with the same id


def stat(pid: int) -> Stat:
    """The state of a process, and when it started."""
    fields = _stat_fields(pid)
    return Stat(state=fields[0].decode(), start_time=int(fields[19]))


def is_in_background(pid: int) -> bool:
    """Say whether a process has a terminal, which another group of processes has at present."""
    fields = _stat_fields(pid)
    group, foreground_group = int(fields[2]), int(fields[5])
    return foreground_group > 0 and foreground_group != group


def name_of_process_one(pid: int) -> bytes:
    """Return the name of process 1 in the container of a process."""
    return Path(f"/proc/{pid}/root/proc/1/comm").read_bytes().strip()


def age_s(pid: int) -> float:
    """Return how long ago a process started."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) - stat(pid).start_time / os.sysconf("SC_CLK_TCK")


def _stat_fields(pid: int) -> list[bytes]:
    return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()  # its name may have any bytes


def runs_replaced_code(pid: int) -> bool:
    """Say whether the program of a process, or one of its libraries, has been replaced or removed since it began."""
    if Path(f"/proc/{pid}/exe").readlink().name.endswith(" (deleted)"):
        return True
    mappings = Path(f"/proc/{pid}/maps").read_bytes()
    return bool(re.search(rb"\.so\b[^/\n]* \(deleted\)$", mappings, re.MULTILINE))


def children_by_parent() -> dict[int, list[int]]:
    """Return the children of each process that has any, also those that it has yet to reap."""
    children: dict[int, list[int]] = {}
    for pid in (int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdecimal()):
        with suppress(OSError):
            children.setdefault(int(_stat_fields(pid)[1]), []).append(pid)
    return children


def has_ended(pid: int) -> bool:
    """Say whether a process is gone, or only waits to be reaped."""
    with suppress(OSError):
        return stat(pid).state in "ZX"
    return True


def ignored_signals(pid: int) -> set[int]:
    """Return the numbers of the standard signals that a process ignores."""
    mask = int(_stat_fields(pid)[30])
    return {number for number in range(1, 32) if mask >> (number - 1) & 1}


def error_output(pid: int) -> Path:
    """Return the name of the file, pipe or terminal that a process writes its errors to."""
    return Path(f"/proc/{pid}/fd/2").readlink()


def input_of(pid: int) -> Path:
    """Return the name of the file, pipe or terminal that is the standard input of a process."""
    return Path(f"/proc/{pid}/fd/0").readlink()


def waits_for_pipe(pid: int, pipe: Path) -> bool:
    """Say whether a process is blocked in reading this pipe, or watches it with epoll. A wait in poll does not show."""
    process = Path(f"/proc/{pid}")
    awaited = []
    for thread in (process / "task").iterdir():
        if (thread / "wchan").read_text().endswith("pipe_read"):
            arguments = (thread / "syscall").read_text().split()[1:]
            awaited += [int(descriptor, 16) for descriptor in arguments[:1]]
    for descriptor in (process / "fd").iterdir():
        if descriptor.readlink().name == "anon_inode:[eventpoll]":
            watched = (process / "fdinfo" / descriptor.name).read_text()
            awaited += map(int, re.findall(r"^tfd:\s+(\d+)", watched, re.MULTILINE))
    return any((process / "fd" / str(number)).readlink() == pipe for number in awaited)


def has_tcp_listener(pid: int) -> bool:
    """Say whether a TCP port is open in the network namespace of a process."""
    listening = "0A"
    tables = (table for table in Path(f"/proc/{pid}/net").iterdir() if table.name in ("tcp", "tcp6"))
    return any(line.split()[3] == listening for table in tables for line in table.read_text().splitlines())


def socket_counts(pid: int) -> tuple[bytes, ...]:
    """Return how many sockets the network namespace of a process has, and how many connections it has opened."""
    lines = (_net_table(pid, "sockstat") + _net_table(pid, "sockstat6")).splitlines()
    in_use = [line.split()[2] for line in lines if line.startswith((b"TCP", b"UDP"))]
    tcp_figures = _net_table(pid, "snmp").rpartition(b"\nTcp: ")[2].split(maxsplit=6)
    return (*in_use, *tcp_figures[4:6])  # ActiveOpens and PassiveOpens


def _net_table(pid: int, name: str) -> bytes:
    try:
        descriptor = os.open(f"/proc/{pid}/net/{name}", os.O_RDONLY)  # a file object costs more than the read
    except FileNotFoundError:  # the process has ended, or the kernel lacks IPv6
        return b""
    try:
        return os.read(descriptor, _TABLE_BYTES)
    finally:
        os.close(descriptor)


def process_ids() -> set[int]:
    """Return the ids of all processes."""
    return {int(entry.name) for entry in os.scandir("/proc") if entry.name.isdecimal()}


def container_processes(container_id: str) -> list[int]:
    """Return the processes in a container's control group, and in the groups below it."""
    if not re.fullmatch(r"[0-9a-f]{64}", container_id):  # a shorter text may be part of any group's name
        return []
    found = []
    for pid in sorted(process_ids()):
        with suppress(OSError):
            if is_in_container(pid, container_id):
                found.append(pid)
    return found


def socket_inodes(container_id: str) -> set[int]:
    """Return the inodes of the sockets that a container's processes have open."""
    found = set()
    for pid in container_processes(container_id):
        with suppress(FileNotFoundError, ProcessLookupError):
            for descriptor in Path(f"/proc/{pid}/fd").iterdir():
                with suppress(FileNotFoundError):
                    if target := re.fullmatch(r"socket:\[(\d+)\]", str(descriptor.readlink())):
                        found.add(int(target[1]))
    return found


def is_in_container(pid: int, container_id: str) -> bool:
    """Whether a process is the container's: in another pid namespace than the engine's, its id means another one."""
    return container_id in Path(f"/proc/{pid}/cgroup").read_text()


def boot_id() -> str:
    """Return the id that the kernel chose at this boot; empty if it is hidden."""
    with suppress(OSError):
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return ""
