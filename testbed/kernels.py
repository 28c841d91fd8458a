"""Run a command on a kernel of Debian, in a virtual machine: `scripts/kernel`.

The testbed's hosts share the kernel that they run on. That of a build machine often lacks what users have: WireGuard,
IPVS, cgroup v2, modules that must be loaded first.

The virtual machine sees this machine's files, keeps its changes in memory, and has no network card.
"""

from __future__ import annotations

import argparse
import lzma
import os
import platform
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from testbed import requirements
from testbed.apt import Apt
from testbed.errors import RequirementMissing, TestbedError
from testbed.images.catalogue import cache_folder, locked
from testbed.layout import CHECKOUT
from testbed.process import SLOWNESS_VARIABLE, run
from testbed.roots import RELEASES

DESCRIPTION = """\
Run a command on the kernel of a Debian release, in a virtual machine. Needs root and amd64.

  scripts/kernel bookworm uname -r

The command sees this machine's files and has no network. What it writes is discarded. The processor is
emulated, so that it works within virtual machines, too: everything takes about ten times as long.
"""
_BOOT_MODULES = ("virtio_pci", "virtio_console", "9pnet_virtio", "9p", "overlay")
# On a busy machine the emulated timer ticks too late for the check at boot, and the kernel would panic.
_KERNEL_OPTIONS = "console=ttyS0 quiet mitigations=off panic=-1 no_timer_check"
_EXCHANGE = "/run/exchange"

# The first process. /var/tmp holds the upper layers of hosts and containers, which no overlay can.
_INIT = """\
#!/busybox sh
set -e
/busybox mkdir /bin /lower /changes /new
/busybox --install -s /bin
for module in /modules/*; do insmod "$module"; done
mount -t 9p -o ro,trans=virtio,msize=512000,cache=loose root /lower
mount -t tmpfs tmpfs /changes
mkdir /changes/upper /changes/work
mount -t overlay -o lowerdir=/lower,upperdir=/changes/upper,workdir=/changes/work overlay /new
cd /new
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t devtmpfs devtmpfs dev
mkdir -p dev/pts dev/shm usr/lib/modules
mount -t devpts devpts dev/pts
for folder in dev/shm run var/tmp; do mount -t tmpfs tmpfs $folder; done
ln -s /proc/self/fd dev/fd
ln -s fd/0 dev/stdin && ln -s fd/1 dev/stdout && ln -s fd/2 dev/stderr
mount --bind /lower{modules} usr/lib/modules
mkdir .{exchange}
mount -t 9p -o trans=virtio exchange .{exchange}
ip link set lo up
hostname kernel
cd /
exec switch_root /new /bin/sh {exchange}/command
"""
# Without udev, these modules' devices exist only once they are loaded.
_COMMAND = """\
/sbin/modprobe -a tun loop fuse
{{ cd {folder} && {command}; echo $? >{exchange}/status; }} </dev/null >/dev/hvc0 2>&1
echo o >/proc/sysrq-trigger
sleep 60
"""


def run_on(release: str, command: Sequence[str], memory_gib: int) -> int:
    """Run a command in the current folder and environment; return its exit code. Raises TestbedError."""
    requirements.check_machine()
    requirements.add_sbin_to_path()
    if platform.machine() != "x86_64":
        raise RequirementMissing("the virtual machine runs this machine's programs: use an amd64 machine")
    run([CHECKOUT / "scripts" / "setup", "kernel"], timeout_s=900)
    run([CHECKOUT / "scripts" / "testbed", "images"], timeout_s=900)  # the virtual machine can download nothing
    kernel = fetch(release, "amd64")
    with tempfile.TemporaryDirectory(prefix="kernel-") as name:
        exchange = Path(name)
        variables = {**os.environ, SLOWNESS_VARIABLE: "10"}
        words = shlex.join(["env", "-i", *(f"{key}={value}" for key, value in variables.items()), *command])
        script = _COMMAND.format(folder=shlex.quote(os.getcwd()), command=words, exchange=_EXCHANGE)
        (exchange / "command").write_text(script)
        init = _INIT.format(modules=shlex.quote(str((kernel / "lib/modules").resolve())), exchange=_EXCHANGE)
        qemu = [
            *("qemu-system-x86_64", *boot_options(kernel, _BOOT_MODULES, init, exchange)),
            *("-cpu", "Nehalem", "-smp", str(os.cpu_count()), "-m", f"{memory_gib}G"),
            *("-append", _KERNEL_OPTIONS, "-serial", f"file:{exchange}/console"),
            *("-chardev", "stdio,id=out", "-device", "virtio-serial", "-device", "virtconsole,chardev=out"),
            *("-virtfs", "local,path=/,mount_tag=root,security_model=none,readonly=on,multidevs=remap"),
            *("-virtfs", f"local,path={exchange},mount_tag=exchange,security_model=none"),
        ]
        if subprocess.run(qemu, stdin=subprocess.DEVNULL, check=False).returncode != 0:
            raise TestbedError("QEMU failed: its message above says why")
        if not (exchange / "status").exists():
            console = (exchange / "console").read_text(errors="replace")
            raise TestbedError(f"the virtual machine ended before the command; its console says:\n{console[-3000:]}")
        return int((exchange / "status").read_text())


def fetch(release: str, architecture: str) -> Path:
    """The folder in the cache with a release's kernel, its modules and busybox."""
    target = cache_folder().with_name("kernels") / f"{release}-{architecture}"
    with locked(target.parent):
        if target.exists():
            return target
        with tempfile.TemporaryDirectory(dir=target.parent, prefix="archives-") as name:
            archives, root = Path(name), Path(name, "root")
            apt = Apt(archives, release, architecture)
            packages = apt.offered(["busybox-static"])
            packages += apt.offered(apt.dependencies(f"linux-image-{architecture}"))
            apt.download(packages)
            for package in packages:
                run(["dpkg-deb", "-x", archives / package.file, root])
            for folder in ("lib", "bin"):
                if not (root / folder).exists():
                    (root / folder).symlink_to(f"usr/{folder}")
            run(["depmod", "--basedir", root, _version(root)])
            return root.rename(target)


def boot_options(kernel: Path, modules: Sequence[str], init: str, folder: Path) -> list[str]:
    """Return QEMU's options that boot a fetched kernel into the script `init`, with these modules in /modules."""
    image = next(kernel.glob("boot/vmlinuz-*"))
    initramfs = _initramfs(kernel, modules, init, folder)
    bare = ["-nodefaults", "-display", "none", "-no-reboot", "-accel", "tcg"]
    return [*bare, "-kernel", str(image), "-initrd", str(initramfs)]


def _version(kernel: Path) -> str:
    return next((kernel / "lib" / "modules").iterdir()).name


def _initramfs(kernel: Path, modules: Sequence[str], init: str, folder: Path) -> Path:
    """Write the file system with which a kernel mounts its root."""
    root, archive = folder / "initramfs", folder / "initramfs.cpio"
    (root / "modules").mkdir(parents=True)
    needed = run(["modprobe", "-d", kernel, "-S", _version(kernel), "--show-depends", "-a", *modules]).stdout
    in_order = dict.fromkeys(Path(line.split()[1]) for line in needed.splitlines() if line.startswith("insmod"))
    for number, module in enumerate(in_order):
        data = module.read_bytes()
        (root / "modules" / f"{number:02}.ko").write_bytes(lzma.decompress(data) if module.suffix == ".xz" else data)
    shutil.copy(kernel / "bin" / "busybox", root)
    (root / "init").write_text(init)
    (root / "init").chmod(0o755)
    run(["sh", "-c", 'cd "$0" && find . | cpio --quiet -o -H newc >"$1"', root, archive])
    return archive


def main(argv: list[str] | None = None) -> int:
    """The command's exit code, or 1 after a sentence on stderr."""
    parser = argparse.ArgumentParser(
        prog="scripts/kernel", description=DESCRIPTION, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--memory", type=int, default=12, metavar="GIB", help="of the virtual machine (default: 12)")
    parser.add_argument("release", choices=list(RELEASES), metavar="RELEASE", help=" or ".join(RELEASES))
    parser.add_argument("command", nargs=argparse.PARSER, metavar="COMMAND", help="with its arguments")
    options = parser.parse_args(argv)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that QEMU ends, too
    try:
        return run_on(options.release, options.command, options.memory)
    except TestbedError as error:
        print(f"kernel: {error}", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        return 128 + signal.SIGINT
