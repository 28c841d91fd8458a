"""Fresh installations of Debian, which machines boot from: made once by mmdebstrap, then kept in the cache.

A root has what a rented server has on its first day, and a repository in /srv/apt, since the testbed leads nowhere.
"""

from __future__ import annotations

import hashlib
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from testbed import stable
from testbed.apt import debian_source
from testbed.errors import TestbedError
from testbed.images.catalogue import cache_folder, locked
from testbed.process import run

RELEASES = {"bookworm": "3.11", "trixie": "3.13"}  # with the version of its Python
TESTING = "forky"  # only for soaks: see like_ubuntu.py
ENGINE_AND_DEPENDENCIES = (
    *("docker.io", "python3", "nftables", "iptables", "iproute2", "conntrack", "kmod", "haproxy"),
    *("restic", "openssh-client", "ca-certificates", "git", "wireguard-tools"),
)
_INSTALLED = ("systemd-sysv", "dbus", "openssh-server", "sudo", "iproute2", "procps", "curl")
# In that release, nothing else depends on passwd and mount.
_INSTALLED_IN_TESTING = (*_INSTALLED, "passwd", "mount", "systemd-resolved", "sudo-rs", "rust-coreutils")
_OFFERED = (*ENGINE_AND_DEPENDENCIES, "?exact-name(docker-cli)", "python3-venv", "wireguard-go", "man-db")
_TIMEOUT_S = 900

# Runs outside the new root, which is $1. The masked units would work on the kernel, which all hosts share, or at
# random times.
_CUSTOMIZE = f"""
set -e
cd "$1"
mkdir -p srv/apt/partial
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get install -qq --download-only -o "Dir::Cache::archives=$1/srv/apt" \
    {" ".join(f"'{name}'" for name in _OFFERED)}
(cd srv/apt && apt-ftparchive packages . >Packages && apt-ftparchive release . >../Release && mv ../Release .)
chroot . useradd --create-home --shell /bin/bash --groups sudo admin
echo admin:admin | chroot . chpasswd
echo 'admin ALL=(ALL) NOPASSWD: ALL' >etc/sudoers.d/admin
rm etc/ssh/ssh_host_*
chroot . systemctl --quiet mask systemd-binfmt.service proc-sys-fs-binfmt_misc.automount systemd-pstore.service \
    systemd-journald-audit.socket sys-kernel-debug.mount sys-kernel-tracing.mount sys-kernel-config.mount \
    sys-fs-fuse-connections.mount dev-hugepages.mount getty.target timers.target e2scrub_reap.service
"""

# $1 = the root, $2 = the new layer, $3 = a folder to work in, then the packages.
_INSTALL = """
set -e
mkdir "$2" "$3/work" "$3/root"
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2,workdir=$3/work" "$3/root"
cd "$3/root"
shift 3
mount -t proc -o ro proc proc
printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin usr/sbin/policy-rc.d
DEBIAN_FRONTEND=noninteractive chroot . apt-get install -qq "$@"
rm usr/sbin/policy-rc.d
"""


def layers(release: str, installed: Sequence[str] = ()) -> list[Path]:
    """The folders that make up a root with these further packages, the uppermost first. They must not be changed."""
    if release not in (*RELEASES, TESTING):
        raise TestbedError(f"there is no root of {release}: there is {', '.join(RELEASES)} and {TESTING}")
    stable.check_release(release)
    included = _INSTALLED_IN_TESTING if release == TESTING else _INSTALLED
    root = cached(release, [_CUSTOMIZE, *included], lambda target: _bootstrap(release, included, target))
    if not installed:
        return [root]
    return [cached(release, [root.name, _INSTALL, *installed], lambda target: _install(root, installed, target)), root]


def cached(release: str, recipe: Sequence[str], make: Callable[[Path], None]) -> Path:
    """Return the folder that `make` fills, once for each recipe."""
    folder = cache_folder().with_name("roots") / release
    target = folder / hashlib.sha256(" ".join(recipe).encode()).hexdigest()[:16]
    with locked(folder):
        if not target.exists():
            partial = target.with_suffix(".partial")
            shutil.rmtree(partial, ignore_errors=True)
            make(partial)
            partial.rename(target)
    return target


def _bootstrap(release: str, included: Sequence[str], target: Path) -> None:
    options = ["--variant=apt", f"--include={','.join(included)}", "--dpkgopt=force-unsafe-io"]
    # A machine whose mirror lags behind has told its own apt so, and the testing release expires within days.
    own_settings = run(["apt-config", "dump", "Acquire::Check-Valid-Until"]).stdout.splitlines()
    options += [f"--aptopt={setting}" for setting in own_settings]
    bootstrap = ["mmdebstrap", *options, f"--customize-hook={_CUSTOMIZE}", release, str(target), debian_source()]
    run(["unshare", "--mount", *bootstrap], timeout_s=_TIMEOUT_S)  # whatever ends it, its mounts end with it
    (target / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/apt ./\n")
    run(["chroot", target, "apt-get", "update", "-qq"])


def _install(root: Path, packages: Sequence[str], target: Path) -> None:
    apart = ["unshare", "--mount", "--net", "--pid", "--fork"]
    with tempfile.TemporaryDirectory(dir=target.parent) as work:
        run([*apart, "sh", "-c", _INSTALL, "install", root, target, work, *packages], timeout_s=_TIMEOUT_S)
