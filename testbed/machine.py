"""A machine: a host that boots a fresh Debian, with systemd as its init, and sees no file of ours.

It is for what happens before Raftswarm runs: installing, logging in by ssh, rebooting. It has no engine until one is
installed. Its users are root and admin (password: admin), who may use sudo. After `systemctl reboot` it boots again by
itself, in new namespaces and with a new boot id.

    <testbed>/<host>/
        layers                 the folders of its root, from roots.py
        root/                  what it has changed in them
        docker/ containerd/    these folders of /var/lib: they cannot be on an overlay

The kernel is shared, so a machine can set neither the clock nor any sysctl but its network's, loads no modules and
sees no disks. Its control groups are v2; they have no controllers where this machine uses those in v1.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from testbed.host import RUNS_SCRIPT, Host
from testbed.layout import CHECKOUT, SYSTEM_PATH
from testbed.process import run, wait_until

_HOST_KEY = "root/etc/ssh/ssh_host_ed25519_key"
_CONFINED = ("setpriv", "--bounding-set=-sys_time,-sys_module,-sys_rawio,-syslog,-audit_control,-audit_read")
_BOOT_S = 120

# Runs as the first process in the new namespaces. $1 = the host's folder, then the command that becomes init.
_BOOT = """
set -e
[ $$ = 1 ]
cd "$1"
shift
mount -t overlay overlay -o "lowerdir=$(cat layers),upperdir=$PWD/root,workdir=$PWD/root.work" mounted
cd mounted
for name in docker containerd; do mount --mkdir --bind ../$name var/lib/$name; done
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a --parents /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty /dev/net/tun .
mount --mkdir -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts dev/pts
ln -s pts/ptmx dev/ptmx
mount -t proc proc proc
mount -t sysfs sysfs sys
for path in proc/sys/net sys/devices/virtual/net; do mount --bind $path $path; done
mount --rbind proc/sys proc/sys
for path in proc/sys sys; do mount -o remount,bind,ro $path; done
cat /proc/sys/kernel/random/uuid >run/boot_id
mount --bind run/boot_id proc/sys/kernel/random/boot_id
mount -t cgroup2 cgroup2 sys/fs/cgroup
: >../booted
until ip route | grep -q default; do sleep 0.02; done
pivot_root . mnt
umount --lazy /mnt
mount --make-rshared /
exec env -i container=testbed "$@"
"""

# Runs outside the machine. When the init of a PID namespace asks the kernel for a reboot, it ends as if by SIGHUP.
_LAUNCH = """
"$@"
[ $? = 129 ] && cd {checkout} && exec {boot_again}
"""


class Machine(Host):
    """One machine of a testbed."""

    def provision(self, layers: Sequence[Path], public_key: str) -> None:
        """Give it a new disk with this root, on which the owner of the key may log in as any user."""
        for part in ("root/etc/ssh/sshd_config.d", "root.work", "mounted", "docker", "containerd"):
            (self.folder / part).mkdir(parents=True)
        (self.folder / "layers").write_text(":".join(map(str, layers)))
        etc = self.folder / "root" / "etc"
        self._write_names(etc)
        (etc / "ssh/authorized_keys").write_text(public_key)
        (etc / "ssh/sshd_config.d/testbed.conf").write_text("AuthorizedKeysFile /etc/ssh/authorized_keys\n")
        new_ssh_key(self.folder / _HOST_KEY)

    def is_provisioned(self) -> bool:
        return (self.folder / "layers").exists()

    def known_hosts_line(self) -> str:
        return f"{self.name},{self.address} {(self.folder / f'{_HOST_KEY}.pub').read_text()}"

    def power_on(self, engine_options: Sequence[str] | None = None) -> None:
        """Boot until systemd has started all that is enabled, which decides on the engine too. Idempotent."""
        super().power_on(None)
        signs = [self.path("/run/boot_id"), self.path("/run/systemd/private")]  # its own root, then its own systemd
        wait_until(lambda: all(map(Path.exists, signs)), f"the start of {self.name}'s systemd", _BOOT_S)
        self.run(["systemctl", "is-system-running", "--wait"], check=False, timeout_s=_BOOT_S)
        run(["ln", "--symbolic", "--force", self.path("/run/docker.sock"), self.engine.socket])  # `reboot` awaits this

    def shut_down(self) -> None:
        """Have systemd stop all units and end."""
        self.run(["systemctl", "--no-block", "start", "poweroff.target"], check=False)  # it may be stopped itself
        wait_until(lambda: not self.powered(), f"the shutdown of {self.name}", _BOOT_S)
        self.power_off()

    def reboot(self) -> None:
        """Reboot as its admin would, and wait until systemd has started all again."""
        old_socket = self.path("/run/docker.sock")
        self.run(["systemctl", "reboot"], check=False)  # it may be stopped itself
        wait_until(lambda: self.engine.socket.readlink() != old_socket, f"the reboot of {self.name}", 2 * _BOOT_S)

    def shell(self, script: str, *, check: bool = True, timeout_s: float = 300) -> subprocess.CompletedProcess[str]:
        """Run commands as root in /root, up to the first that fails."""
        return self.run(["bash", "-e", "-o", "pipefail", "-c", script], check=check, timeout_s=timeout_s)

    def path(self, inside: str) -> Path:
        """Where we find one of its files while it is powered on. The path must not lead through an absolute link."""
        return Path(f"/proc/{self._init_pid()}/root{inside}")

    def copy_in(self, source: Path, folder: str = "/root") -> None:
        """Copy a file or a folder of ours into one of its folders."""
        run(["cp", "-r", source, self.path(folder)])

    def environment(self) -> dict[str, str]:
        login = {"LANG": "C.UTF-8", "USER": "root", "HOME": "/root", "PATH": SYSTEM_PATH}
        return login | {"DEBIAN_FRONTEND": "noninteractive"}

    def _entry(self, init_pid: int) -> list[str]:
        join = ["sh", "-c", RUNS_SCRIPT, str(self.cgroup.delegated / "init.scope" / "cgroup.procs")]
        return [*join, "nsenter", "-t", str(init_pid), "-m", "-n", "-p", "-i", "-u", "-C", "--wdns=/root", *_CONFINED]

    def _prepare_disk(self) -> None:
        """Nothing: `provision` has, and what the machine changed since then stays."""

    def _launcher_argv(self) -> list[str]:
        boot_again = [sys.executable, "-m", "testbed.boot_again", self._layout.name, str(self._layout.root), self.name]
        script = _LAUNCH.format(checkout=shlex.quote(str(CHECKOUT)), boot_again=shlex.join(boot_again))
        return ["sh", "-c", script, "launch"]

    def _boot_argv(self) -> list[str]:
        self.cgroup.delegate()
        join = ["sh", "-c", RUNS_SCRIPT, str(self.cgroup.delegated / "cgroup.procs")]
        return [*join, "unshare", "--cgroup", "sh", "-c", _BOOT, "boot", str(self.folder), *_CONFINED, "/sbin/init"]

    def _connect(self) -> None:
        super()._connect()
        router = f"{self._layout.subnet_prefix}.254"  # there is none, but a machine finds its address by this route
        run(["nsenter", "-t", str(self._init_pid()), "-n", "ip", "route", "add", "default", "via", router])


def new_ssh_key(file: Path) -> str:
    """Write a private key, in place of any other; return the public one."""
    file.unlink(missing_ok=True)
    run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "testbed", "-f", file])
    return Path(f"{file}.pub").read_text()
