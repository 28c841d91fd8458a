"""A root of Debian 13 for arm64, whose programs run on this machine's kernel through qemu-user.

The emulator is registered in a user namespace, which needs Linux 6.7, so nothing changes for other processes. Programs
there are root for files, but may not change the network.
"""

from __future__ import annotations

import shutil
import tempfile
from collections.abc import Sequence
from pathlib import Path

from testbed.apt import Apt, debian_source
from testbed.layout import SYSTEM_PATH
from testbed.process import run
from testbed.roots import cached

RELEASE = "trixie"
_TIMEOUT_S = 3600

# Becomes its arguments, in a user namespace with our ids. Only a process outside may map more than one.
_UNSHARE = """
(
    while [ /proc/$$/ns/user -ef /proc/self/ns/user ]; do sleep 0.01; done
    for map in gid_map uid_map; do echo 0 0 65536 >/proc/$$/$map; done
) &
exec unshare --user --mount sh -c 'until [ "$(id -u)" = 0 ]; do sleep 0.01; done; exec "$@"' mapped "$@"
"""

# $0 = the emulator. It gets the files whose ELF header names the processor 183.
_REGISTER = r"""
set -e
mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
printf %s ":arm64:M:18:\xb7\x00::$0:PF" >/proc/sys/fs/binfmt_misc/register
exec "$@"
"""

# $0 = the root.
_ENTER = f"""
set -e
for name in dev proc sys; do mount --rbind /$name "$0/$name"; done
exec chroot "$0" env -i PATH={SYSTEM_PATH} HOME=/root LANG=C.UTF-8 DEBIAN_FRONTEND=noninteractive "$@"
"""

# $0 = a root for this machine's processor, $1 = the emulated root, $2 = a folder in that.
_COMPILE = """
set -e
mount --mkdir --bind "$1$2" "$0$2"
exec chroot "$0" /usr/bin/python3 -I -m compileall -q "$2"
"""


def make_root(target: Path, packages: Sequence[str]) -> None:
    """Put a new root with these packages at `target`."""
    original = cached(f"{RELEASE}-arm64", packages, lambda folder: _bootstrap(packages, folder))
    run(["cp", "--archive", original, target])


def install(root: Path, package: str) -> None:
    """Install our package from a path in the root, which has its dependencies.

    Bytecode is the same on all processors. Compiled here, it spares the package's script minutes of emulation.
    """
    run(inside(root, ["dpkg", "--unpack", package]), timeout_s=_TIMEOUT_S)
    python = cached(RELEASE, ["python3"], _fetch_python)
    run(["unshare", "--mount", "sh", "-c", _COMPILE, python, root, "/usr/lib/raftswarm/lib"], timeout_s=_TIMEOUT_S)
    run(inside(root, ["dpkg", "--configure", "--pending"]), timeout_s=_TIMEOUT_S)


def inside(root: Path, argv: Sequence[str]) -> list[str]:
    """Return the command that runs `argv` in the root."""
    return _emulated(["sh", "-c", _ENTER, str(root), *argv])


def _emulated(argv: Sequence[str]) -> list[str]:
    emulator = cached(RELEASE, ["qemu-user"], _fetch_emulator) / "qemu-aarch64"
    return ["sh", "-c", _UNSHARE, "unshare", "sh", "-c", _REGISTER, str(emulator), *argv]


def _fetch_emulator(target: Path) -> None:
    """Only unpack it: installing may register it for the whole machine."""
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        apt = Apt(Path(work), RELEASE)
        (package,) = apt.offered(["qemu-user"])
        apt.download([package])
        run(["dpkg-deb", "--extract", Path(work, package.file), work])
        target.mkdir()
        shutil.copy(Path(work, "usr/bin/qemu-aarch64"), target)


def _fetch_python(target: Path) -> None:
    options = ["--variant=extract", "--include=base-files,python3"]
    run(["unshare", "--mount", "mmdebstrap", *options, RELEASE, target, debian_source()], timeout_s=_TIMEOUT_S)


def _bootstrap(packages: Sequence[str], target: Path) -> None:
    options = ["--arch=arm64", "--variant=apt", f"--include={','.join(packages)}", "--dpkgopt=force-unsafe-io"]
    bootstrap = ["mmdebstrap", "--mode=unshare", "--skip=check/qemu", *options, RELEASE, str(target), debian_source()]
    run(_emulated(bootstrap), timeout_s=_TIMEOUT_S)
