"""Checks of programs, kernel, memory, disk and clock."""

import contextlib
import ctypes
import os
import platform
import shlex
import shutil
import tempfile
import time
from pathlib import Path

from swarm_api.doctor_pb2 import Check
from swarm_api.files.machine_files import on_machine
from swarm_api.releases import VERSION, Release, node_refusal
from swarm_api.text.durations import duration
from swarm_api.text.sizes import size

from swarm_worker.doctor.findings import Findings, Machine, failure, install, listed, machine_has, ok, warning
from swarm_worker.net.encryption.support import PROGRAM, missing_support
from swarm_worker.net.families import IPV4
from swarm_worker.net.firewall import return_path
from swarm_worker.net.firewall.nftables import takes_only_hash
from swarm_worker.net.firewall.trial import refused_for_all_networks, refused_for_some_networks
from swarm_worker.net.kernel.commands import has_module, is_installed, package_of
from swarm_worker.net.kernel.host import has_overlay_devices
from swarm_worker.net.kernel.local_node import goes_without_bridge_rules
from swarm_worker.proxy.program import find_program
from swarm_worker.proxy.sockets import ProxyError

_MIB = 2**20
_PROC = Path("/proc")
_MODULE_FILES = Path("/lib/modules")
_PROGRAMS = ("nft", "iptables", "ip")
_MODULES = ("vxlan", "nf_conntrack", "br_netfilter")
_BRIDGE_FILTER = "net.bridge.bridge-nf-call-iptables"
_MOST_NEIGHBOURS = "net.ipv4.neigh.default.gc_thresh3"
_NEIGHBOURS_PER_NODE = 4  # the machine, and a few tasks on it that this node's containers talk to
_FULL_SHARE = 0.8  # of the table of tracked connections
_LOW_MEMORY_BYTES = 256 * _MIB
_FULL_DISK_BYTES, _LOW_DISK_BYTES = 16 * _MIB, 1024 * _MIB
_SYNCS = 5
_SLOW_SYNC_S = 0.05
_NOTABLE_SKEW_S, _MAX_SKEW_S = 2.0, 300.0
_TIME_ERROR, _TIMEX_BYTES = 5, 512  # adjtimex(2): the clock is not synchronized; room for its argument


def version(machine: Machine) -> Findings:
    """Whether this machine has the managers' version."""
    theirs = machine.cluster.version
    if theirs and (refusal := node_refusal(VERSION, Release.of(machine.cluster.cluster_version))):
        yield failure(refusal)
    elif theirs and theirs != VERSION:
        finding = f"This machine has Raftswarm {VERSION}, and the manager has {theirs}: finish the upgrade."
        yield warning(finding, "swarm-cli cluster versions" if machine.is_node and machine.is_manager else "")
    yield ok(f"Raftswarm {VERSION}.")


def programs(machine: Machine) -> Findings:
    """Whether the commands that the worker runs are installed. A manager without an engine needs only nft."""
    if missing := [program for program in _PROGRAMS if not is_installed(program)]:
        remedy = install(*map(package_of, missing))
        yield failure(
            f"This machine lacks {listed(missing)}.", remedy, only_if="nft" in missing or not machine.is_manager
        )
    elif machine_has("dockerd") and not machine_has("git"):
        yield warning("This machine lacks git, so it cannot build an image from a Git URL.", install("git"))
    if machine.cluster.uses_wireguard_port and (error := missing_support()):
        remedy = install(PROGRAM if is_installed("wg") else package_of("wg"))
        yield failure(
            f"The cluster has encrypted networks. {error}", remedy, only_if=not machine.cluster.uses_vxlan_port
        )
    if machine.proxy_ports and not is_installed("haproxy"):
        yield failure("This machine should serve routes, and lacks haproxy.", install("haproxy"))
    elif machine.proxy_ports:
        yield from _about_haproxy()
    if machine.cluster.has_backup_targets and not is_installed("restic"):
        yield warning("This machine lacks restic, so its backups fail.", install("restic", "openssh-client"))
    yield ok(f"{listed(_PROGRAMS)} are installed.")


def _about_haproxy() -> Findings:
    with contextlib.suppress(ProxyError):  # the proxy reports that itself
        if find_program().version == (2, 6):
            yield warning(
                "If a task fails within an answer that is compressed or states no length, this machine's HAProxy 2.6 "
                "gives browsers the part as if it were whole: install a later one, such as that of Debian 13."
            )


def modules(_: Machine) -> Findings:
    """Whether the kernel can make overlay networks."""
    release = platform.release()
    if failures := list(kernel_failures()):
        yield from failures
        return
    if unseen := _missing_modules():  # the host's kernel loads these when they are used, if it has them
        yield warning(_lacking(unseen, release), f"modprobe -a {' '.join(unseen)}")
    if is_installed("nft"):  # else `programs` says so
        yield from _about_nftables(release)
    yield ok(f"Linux {release} has {listed(_MODULES)}.")


def kernel_failures() -> Findings:
    """Yield what the kernel refuses that every network needs. With any of it, a node gets no tasks."""
    release = platform.release()
    missing = _missing_modules()
    # A container sees only those of its host's modules that are loaded.
    sees_all = is_installed("modprobe") and (_MODULE_FILES / release).exists()
    if missing and sees_all:
        yield failure(_lacking(missing, release), _install_modules(release))
    elif "br_netfilter" in missing:  # no use of it makes the kernel load it
        yield failure(
            f"Overlay networks need br_netfilter, which Linux {release} has not loaded: load it on the machine itself, "
            "outside of containers.",
            "modprobe br_netfilter",
        )
    if is_installed("nft") and (refused := refused_for_all_networks()):
        yield failure(_refusing(refused, release, "no network works"))


def _missing_modules() -> list[str]:
    built_in = {"br_netfilter"} if _sysctl(_BRIDGE_FILTER) else set()  # which /sys/module does not show
    return [name for name in _MODULES if name not in built_in and not has_module(name)]


def _lacking(names: list[str], release: str) -> str:
    return f"Overlay networks need {listed(names)}, which Linux {release} lacks here."


def _refusing(parts: list[str], release: str, effect: str) -> str:
    return (
        f"nftables on Linux {release} refuses {listed(parts)}, so {effect}: install that kernel's netfilter modules, "
        "or boot a distribution's kernel, such as Debian's."
    )


def _about_nftables(release: str) -> Findings:
    if refused := refused_for_some_networks():
        yield warning(_refusing(refused, release, "routes, affinity or IPv6 may not work"))
    elif goes_without_bridge_rules():
        yield warning(f"Linux {release} has no nftables for bridges, so tasks go without the capability NET_RAW.")
    elif lacking := return_path.missing_support():
        yield warning(
            f"Linux {release} lacks {lacking}, so this node's tasks see a private address in place of the clients of "
            "other nodes' ports: use another kernel."
        )
    if takes_only_hash(IPV4.nft):
        yield warning(
            f"nftables on Linux {release} lacks `numgen`, so this node spreads connections by a hash, less evenly."
        )


def _install_modules(release: str) -> str:
    """Ubuntu and Red Hat keep some modules in packages of their own; Debian has all in the kernel's."""
    if machine_has("dnf"):
        return install(f"kernel-modules-{release}", f"kernel-modules-extra-{release}")
    system = on_machine("/etc/os-release")
    if system.exists() and "ubuntu" in system.read_text():
        return install(f"linux-modules-extra-{release}")
    return install("--reinstall", f"linux-image-{release}")


def sysctls(machine: Machine) -> Findings:
    """Whether packets of containers are forwarded and tracked."""
    forwarding = "net.ipv4.ip_forward"
    is_off = _sysctl(forwarding) != "1"
    if is_off and (has_overlay_devices() or not os.access(_PROC / "sys/net/ipv4/ip_forward", os.W_OK)):
        yield failure(f"Virtual IPs and published ports do not work without {forwarding}.", f"sysctl -w {forwarding}=1")
    count, most = (int(_sysctl(f"net.netfilter.nf_conntrack_{name}") or 0) for name in ("count", "max"))
    if most and count > _FULL_SHARE * most:
        yield warning(
            f"The kernel tracks {count} connections, and drops new ones at {most}.",
            f"sysctl -w net.netfilter.nf_conntrack_max={2 * most}",
        )
    yield from about_neighbours(machine.cluster.nodes, int(_sysctl(_MOST_NEIGHBOURS) or 0))
    yield ok(f"The node turns on {forwarding} with its first network." if is_off else "Forwarding is on.")


def about_neighbours(nodes: int, most: int) -> Findings:
    """Whether the kernel's table of neighbours has room for the cluster. `most` is 0 where it cannot be read.

    A node raises the limit with its first network, unless its kernel settings are read-only.
    """
    needed = _NEIGHBOURS_PER_NODE * nodes
    if 0 < most < needed:
        yield warning(
            f"The kernel has room for {most} neighbours ({_MOST_NEIGHBOURS}), and drops packets to further ones. The "
            f"machines and containers of {nodes} nodes can need {needed} or more.",
            f"sysctl -w {_MOST_NEIGHBOURS}=65536 net.ipv4.neigh.default.gc_thresh2=32768",
        )


def _sysctl(name: str) -> str:
    with contextlib.suppress(FileNotFoundError):
        return (_PROC / "sys" / name.replace(".", "/")).read_text().strip()
    return ""


def memory(_: Machine) -> Findings:
    """Whether there is memory for the daemons."""
    lines = map(str.split, (_PROC / "meminfo").read_text().splitlines())
    sizes = {name: int(kib) * 1024 for name, kib, *_ in lines}
    finding = f"{size(sizes['MemAvailable:'])} of {size(sizes['MemTotal:'])} are available"
    if sizes["MemAvailable:"] < _LOW_MEMORY_BYTES:
        yield warning(f"Only {finding}: add memory, or stop what uses it.", "ps -eo rss,pid,comm --sort=-rss | head")
    yield ok(f"{finding}.")


def disk(machine: Machine) -> Findings:
    """Whether there is room for the node's data."""
    folder = _data_folder(machine)
    free_bytes = shutil.disk_usage(folder).free
    finding = f"{size(free_bytes)} are free for {machine.config.state_dir}"
    if free_bytes < _LOW_DISK_BYTES:
        mount = next(path for path in (folder, *folder.parents) if path.is_mount())
        remedy = f"du -xh -d 3 {shlex.quote(str(mount))} | sort -h | tail"
        yield failure(
            f"Only {finding}: enlarge the disk, or remove what fills it.", remedy, only_if=free_bytes < _FULL_DISK_BYTES
        )
    yield ok(f"{finding}.")


def fsync(machine: Machine) -> Findings:
    """How long the disk takes for what Raft waits for before each commit: the median of a few appends."""
    times_s = []
    with tempfile.TemporaryFile(dir=_data_folder(machine), buffering=0) as file:
        for _ in range(_SYNCS):
            file.write(bytes(4096))
            began = time.monotonic()
            os.fdatasync(file.fileno())
            times_s.append(time.monotonic() - began)
    median_s = sorted(times_s)[_SYNCS // 2]
    finding = f"A write takes {median_s * 1000:.1f} ms to reach the disk"
    if machine.is_manager and median_s > _SLOW_SYNC_S:
        yield warning(f"{finding}, and every change waits for that: put {machine.config.state_dir} on a faster one.")
    yield ok(f"{finding}.")


def _data_folder(machine: Machine) -> Path:
    folder = machine.config.state_dir.resolve()
    return next(path for path in (folder, *folder.parents) if path.exists())


def clock(machine: Machine) -> Findings:
    """Whether the clock agrees with a manager's."""
    if machine.clock_ahead_s is not None:
        yield clock_difference(machine.clock_ahead_s)


def synchronization() -> Check:
    """Whether something keeps the clock right. Not for the daemon, whose unit forbids this system call."""
    if ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(_TIMEX_BYTES)) in (_TIME_ERROR, -1):  # zeros set nothing
        return warning("No time server is known to keep this machine's clock right.", _synchronize())
    return ok("The clock is synchronized.")


def clock_difference(ahead_s: float) -> Check:
    """What it means that the clock is at least so far ahead of a manager's."""
    if abs(ahead_s) < _NOTABLE_SKEW_S:
        return ok("The clock agrees with the manager's.")
    return failure(
        f"This machine's clock is {duration(abs(ahead_s))} {'ahead of' if ahead_s > 0 else 'behind'} the manager's, "
        "and certificates depend on both: synchronize the one that is wrong.",
        _synchronize(),
        only_if=abs(ahead_s) > _MAX_SKEW_S,
    )


def clock_before_certificate(valid_in_s: float, whose: str = "the manager's") -> Check:
    """The clock is so far behind that a certificate is not valid yet."""
    finding = f"This machine's clock is behind: {whose} certificate is valid only in {duration(valid_in_s)}."
    return failure(finding, _synchronize())


def _synchronize() -> str:
    if machine_has("chronyc"):
        return "chronyc makestep"
    return "timedatectl set-ntp true" if on_machine("/lib/systemd/systemd-timesyncd").exists() else install("chrony")
