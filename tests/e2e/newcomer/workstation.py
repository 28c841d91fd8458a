"""A reader's own computer: a fresh Debian, a user with sudo, and a clone of the last commit.

Unlike a machine of the testbed, it has this machine's network, so that apt, pip and npm reach their packages. It runs
no init system.
"""

import contextlib
import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from testbed import roots
from testbed.apt import debian_source
from testbed.cgroup import HostCgroup
from testbed.cluster import Testbed
from testbed.layout import CHECKOUT
from testbed.process import children, run, wait_until

CLONE = "/home/admin/raftswarm"
_TRUSTED = "/opt/trusted.crt"  # this machine may reach its packages through a proxy with a CA of its own
_TRUST_VARIABLES = ("SSL_CERT_FILE", "PIP_CERT", "NODE_EXTRA_CA_CERTS")
_TIMEOUT_S = 3000

# Runs as the first process in the new namespaces. $1 = the root.
_BOOT = """
set -e
mount --bind "$1" "$1"
cd "$1"
mount -t proc proc proc
mount --rbind /sys sys
mount --rbind /dev dev
mount -t tmpfs tmpfs dev/shm
mount -t tmpfs -o mode=755 tmpfs run
hostname localhost
pivot_root . mnt
umount --lazy /mnt
: >/booted
while :; do sleep 60; done
"""


@dataclass(frozen=True)
class Workstation:
    root: Path
    init_pid: int

    def run(self, line, *, user="admin", network=None):
        """Run a line in a login shell, in the clone, and return its output. `network` is a host that lends its own."""
        enter = ["nsenter", "-t", str(self.init_pid), "-m", "-p", "-u"]
        if network:
            enter.append(f"--net=/proc/{network.init().pid}/ns/net")
        script = f"exec 2>&1; cd {CLONE}; {line}"
        done = run([*enter, "su", "--login", user, "-c", script], check=False, timeout_s=_TIMEOUT_S)
        print(f"$ {line}\n{done.stdout}{done.stderr}", flush=True)
        assert done.returncode == 0, line
        return done.stdout


@contextlib.contextmanager
def workstation(release):
    demo = Testbed(f"readme-{os.getpid()}")  # control groups are shared, so its demo needs a name of its own
    own = Testbed(f"workstation-{os.getpid()}")  # for its disk, and a control group that is not the demo's
    root = own.layout.folder / "root"
    settings = {"TESTBED_NAME": demo.layout.name, "SPARE_CGROUP": HostCgroup.of(own.layout.name, "n1").docker_parent}
    with contextlib.ExitStack() as stack:
        stack.callback(own.down)
        stack.callback(demo.down)
        _fill(root, release, settings)
        unshare = ["unshare", "--mount", "--pid", "--uts", "--fork", "--kill-child"]
        launcher = stack.enter_context(subprocess.Popen([*unshare, "bash", "-c", _BOOT, "boot", root]))
        stack.callback(launcher.kill)
        wait_until((root / "booted").exists, "the boot of the workstation", timeout_s=60)
        station = Workstation(root, *children(launcher.pid))
        station.run("chown -R admin: .", user="root")
        yield station


def _fill(root, release, settings):
    root.parent.mkdir(parents=True)
    run(["cp", "-a", *roots.layers(release), root], timeout_s=_TIMEOUT_S)
    run(["git", "clone", "--quiet", "--no-hardlinks", CHECKOUT, f"{root}{CLONE}"])
    shutil.copy("/etc/resolv.conf", root / "etc")
    shutil.copy("/etc/ssl/certs/ca-certificates.crt", f"{root}{_TRUSTED}")
    variables = dict.fromkeys(_TRUST_VARIABLES, _TRUSTED) | settings | {"LANG": "C.UTF-8"}
    files = {
        "hosts": "127.0.0.1 localhost\n",
        "apt/sources.list": f"deb {debian_source()} {release} main\n",
        "apt/apt.conf.d/trusted": f'Acquire::https::CAInfo "{_TRUSTED}";\n',
        "environment": "".join(f"{name}={value}\n" for name, value in variables.items()),
        "sudoers.d/environment": "Defaults env_file=/etc/environment\n",
    }
    for name, text in files.items():
        (root / "etc" / name).write_text(text)
