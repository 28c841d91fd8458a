"""What the testbed needs of this machine, checked before anything is changed."""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
from pathlib import Path

from testbed.errors import RequirementMissing
from testbed.layout import ENGINE_HELPERS

PROGRAMS = (
    *("dockerd", "containerd", "runc", "docker-init"),
    *("ip", "nft", "iptables", "conntrack", "nsenter", "unshare", "mkfs.ext4", "mount"),
)
# Loaded when they can be; kernels that have them built in (or load them on demand) do not need it.
MODULES = ("overlay", "bridge", "br_netfilter", "veth", "vxlan", "loop", "nf_nat", "xt_conntrack", "nft_numgen")
_SBIN = "/usr/local/sbin:/usr/sbin:/sbin"
_BRIDGE_SETTINGS = Path("/proc/sys/net/bridge")


def check_machine() -> None:
    """Raise RequirementMissing unless this is Linux and we are root: what no installation can mend."""
    if not sys.platform.startswith("linux"):
        raise RequirementMissing("this needs Linux: its hosts are made of namespaces; run it in a virtual machine")
    if os.geteuid() != 0:
        raise RequirementMissing(
            "this needs root, to make network namespaces and start engines: run it with sudo, or as root"
        )


def check() -> None:
    """Raise RequirementMissing, naming what is missing and how to get it, or return."""
    check_machine()
    missing = [program for program in PROGRAMS if not find(program)]
    if missing:
        raise RequirementMissing(f"these programs are missing: {', '.join(missing)}; run scripts/setup")
    _load_modules()
    if not _BRIDGE_SETTINGS.exists():
        raise RequirementMissing(
            "the kernel module br_netfilter is missing: modprobe br_netfilter (in a container: on its host)"
        )


def find(program: str) -> str | None:
    """The path of a program; Debian's users do not always have sbin in PATH."""
    return shutil.which(program, path=f"{os.environ.get('PATH', '')}:{_SBIN}:{ENGINE_HELPERS}")


def add_sbin_to_path() -> None:
    """Let what we start find the programs of sbin."""
    os.environ["PATH"] = f"{os.environ.get('PATH', '')}:{_SBIN}"


def _load_modules() -> None:
    had_br_netfilter = _BRIDGE_SETTINGS.exists()
    # A kernel without modules, or without modprobe, has them built in or will say what it lacks when it is used.
    with contextlib.suppress(FileNotFoundError):
        subprocess.run(["modprobe", "-a", "-q", *MODULES], capture_output=True, check=False)
    if not had_br_netfilter:
        # The module would put the machine's own bridges behind its firewall, and so cut off their guests.
        for setting in _BRIDGE_SETTINGS.glob("bridge-nf-call-*"):
            setting.write_text("0")
