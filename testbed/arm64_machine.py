"""A virtual machine that boots a root of arm64.py with Debian's kernel and systemd, on a testbed's switch.

QEMU runs in a host without an engine, the carrier, and ends with it. The carrier shares its cable with the virtual
machine, and logs in by ssh.

    <testbed>/<carrier>/
        disk        a copy of the root
        console     what the kernel and systemd have printed
"""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

from testbed import arm64, kernels
from testbed.errors import HostUnavailable
from testbed.host import Host
from testbed.machine import new_ssh_key
from testbed.process import ProcessRef, run, wait_until

#: What a root needs to boot, and to let us in. Docker needs the parser of AppArmor, which this kernel enables.
PACKAGES = ("systemd-sysv", "udev", "dbus", "openssh-server", "apparmor")
HOSTNAME = "arm64"
_TIMEOUT_S = 600
_BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4")
# These units only cost time. Docker loads its own profile of AppArmor.
_MASKED = (
    *("apparmor.service", "e2scrub_reap.service", "haproxy.service", "ldconfig.service", "systemd-logind.service"),
    *("systemd-udev-trigger.service", "getty.target", "timers.target"),
)
_KERNEL_OPTIONS = (
    *("console=ttyAMA0", "mitigations=off", "panic=-1", "net.ifnames=0", "systemd.firstboot=off"),
    *("systemd.show_status=error", "systemd.service_watchdogs=off"),
    f"systemd.default_timeout_start_sec={_TIMEOUT_S}",
    *(f"systemd.mask={unit}" for unit in _MASKED),
)

_INIT = """\
#!/busybox sh
set -e
/busybox mkdir -p /bin /dev /new
/busybox --install -s /bin
for module in /modules/*; do insmod "$module"; done
mount -t devtmpfs devtmpfs /dev
mount -t ext4 /dev/vda /new
ip address add {address}/24 dev eth0
ip link set eth0 up
echo {hostname} >/new/etc/hostname
echo 127.0.0.1 localhost {hostname} >/new/etc/hosts
echo '# no name server: the testbed leads nowhere' >/new/etc/resolv.conf
mkdir -p /new/root/.ssh
echo {public_key} >/new/root/.ssh/authorized_keys
exec switch_root /new /sbin/init
"""

# $0 = the root, $1 = the kernel's folder, $2 = the disk. Only this process sees the modules in the root.
_WRITE_DISK = """
set -e
mount --mkdir --bind "$1/lib/modules" "$0/usr/lib/modules"
mkfs.ext4 -q -d "$0" "$2" 8G
"""

_SHARE_CABLE = """\
tuntap add tap0 mode tap
link add br0 type bridge
address flush dev eth0
link set eth0 master br0
link set tap0 master br0 up
address add {address}/24 dev br0
link set br0 up
"""


class Arm64Machine:
    """The virtual machine in one carrier."""

    def __init__(self, carrier: Host, address: str) -> None:
        self.carrier = carrier
        self.address = address
        self.console = carrier.folder / "console"
        self._key = carrier.folder / "ssh_key"
        self._known_hosts = carrier.folder / "known_hosts"

    def boot(self, root: Path) -> None:
        """Boot a copy of a root that has PACKAGES, until systemd has started all that is enabled."""
        host_key = (root / "etc/ssh/ssh_host_ed25519_key.pub").read_text()
        self._known_hosts.write_text(f"{self.address} {host_key}")
        self.carrier.run(["ip", "-batch", "-"], stdin=_SHARE_CABLE.format(address=self.carrier.address))
        qemu = ProcessRef.of(self.carrier.spawn(self._prepare(root), self.console))

        def answers() -> bool:
            if qemu is None or not qemu.alive():
                said = self.console.read_text(errors="replace")[-3000:]
                raise HostUnavailable(f"the virtual machine ended while it booted; its console says:\n{said}")
            return self.shell("true", check=False).returncode == 0

        wait_until(answers, "the boot of the virtual machine", _TIMEOUT_S, period_s=2)
        self.shell("systemctl is-system-running --wait")

    def shell(self, script: str, *, check: bool = True) -> subprocess.CompletedProcess[str]:
        """Run a line of the shell as root."""
        login = ["-F", "none", "-i", str(self._key), "-o", f"UserKnownHostsFile={self._known_hosts}"]
        ssh = ["ssh", *login, "-o", "BatchMode=yes", f"root@{self.address}"]
        return self.carrier.run([*ssh, script], check=check, timeout_s=_TIMEOUT_S)

    def _prepare(self, root: Path) -> list[str]:
        """Write the disk and the initramfs; return the command that boots them."""
        kernel = kernels.fetch(arm64.RELEASE, "arm64")
        disk = self.carrier.folder / "disk"
        run(["unshare", "--mount", "sh", "-c", _WRITE_DISK, root, kernel, disk], timeout_s=_TIMEOUT_S)
        public_key = shlex.quote(new_ssh_key(self._key).strip())
        init = _INIT.format(address=self.address, hostname=HOSTNAME, public_key=public_key)
        return [
            *("qemu-system-aarch64", *kernels.boot_options(kernel, _BOOT_MODULES, init, self.carrier.folder)),
            *("-machine", "virt", "-cpu", "cortex-a57", "-smp", "2", "-m", "2G"),
            *("-append", " ".join(_KERNEL_OPTIONS), "-serial", "stdio"),
            *("-drive", f"file={disk},format=raw,if=virtio,cache=unsafe", "-device", "virtio-rng-pci"),
            *("-netdev", "tap,id=cable,ifname=tap0,script=no", "-device", "virtio-net-pci,netdev=cable,romfile="),
        ]
