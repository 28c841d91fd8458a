"""The Debian package."""

import hashlib
import shutil
import sys
from pathlib import Path

from swarm_cli.local.unit import PACKAGED_FILE, unit_text

from distribution import environment, manual
from distribution.environment import OLDEST_LIBC, Wheel, write
from testbed.layout import CHECKOUT
from testbed.process import run

PYTHONS = ("3.11", "3.12", "3.13", "3.14")  # of Debian 12, Ubuntu 24.04, Debian 13 and Ubuntu 26.04
_FOR_BACKUPS = ("restic", "openssh-client", "ca-certificates")
DEPENDS = ("libstdc++6", "nftables", "iptables", "iproute2", "kmod", "mount", "haproxy", *_FOR_BACKUPS)
_FILES = Path(__file__).with_name("debian")
_NOT_COMPILED = "/pygments/lexers/"  # a fifth of all code, and hardly used
_COMPLETIONS = {
    "bash": "bash-completion/completions/swarm-cli",
    "zsh": "zsh/vendor-completions/_swarm-cli",
    "fish": "fish/vendor_completions.d/swarm-cli.fish",
}


def build(wheel: Wheel, architecture: str, work: Path) -> Path:
    """Build the package in the new folder `work`, and return its file."""
    root = work / "root"
    environment.install(wheel, architecture, PYTHONS, root)
    _add_bytecode(root)
    write(root / PACKAGED_FILE.relative_to("/"), unit_text())
    write(root / "usr/lib/tmpfiles.d/raftswarm.conf", (_FILES / "tmpfiles").read_text())
    _add_help(wheel, root / "usr/share")
    add_control(wheel, architecture, root)
    file = work / f"raftswarm_{wheel.version}_{architecture}.deb"
    pack(root, file)
    return file


def pack(root: Path, file: Path) -> None:
    """Make the archive. Its control file gets gzip, so that `cluster up` can read which Pythons it needs."""
    options = ("--root-owner-group", "-Zzstd", "-z9", "--no-uniform-compression")
    run(["dpkg-deb", *options, "--build", root, file], timeout_s=600)


def _add_bytecode(root: Path) -> None:
    """For the Python that builds the package, on any processor. With another one, the installation compiles."""
    packages = environment.site_packages(root, PYTHONS[0])
    options = ("-q", "-j0", "-x", _NOT_COMPILED, "-s", root, "-p", "/")
    run([sys.executable, "-I", "-m", "compileall", *options, packages], timeout_s=600)


def _add_help(wheel: Wheel, share: Path) -> None:
    for shell, name in _COMPLETIONS.items():
        write(share / name, run([Path(sys.executable).with_name("swarm-cli"), "completion", shell]).stdout)
    manual.write_all(share / "man", wheel.version)
    doc = share / "doc/raftswarm"
    for name, source in (("README.md", "README.md"), ("CHANGELOG.md", "CHANGELOG.md"), ("copyright", "LICENSE")):
        write(doc / name, (CHECKOUT / source).read_text())
    for name in ("docs", "examples"):
        shutil.copytree(CHECKOUT / name, doc / name, ignore=shutil.ignore_patterns("__pycache__", "node_modules"))
    run(["chmod", "-R", "u=rwX,go=rX", doc])


def add_control(wheel: Wheel, architecture: str, root: Path) -> None:
    """Write what dpkg needs to know about the files below `root`."""
    files = sorted(file for file in root.rglob("*") if file.is_file() and not file.is_symlink())
    sums = (f"{hashlib.md5(file.read_bytes()).hexdigest()}  {file.relative_to(root)}\n" for file in files)
    write(root / "DEBIAN/md5sums", "".join(sums))
    too_new = f"3.{int(PYTHONS[-1].partition('.')[2]) + 1}"
    depends = [f"python3 (>= {PYTHONS[0]})", f"python3 (<< {too_new})", f"libc6 (>= {OLDEST_LIBC})", *DEPENDS]
    fields = {
        "version": wheel.version,
        "architecture": architecture,
        "size_kib": sum(file.stat().st_size for file in files) // 1024,
        "depends": ", ".join(depends),
    }
    write(root / "DEBIAN/control", (_FILES / "control").read_text().format_map(fields))
    for script in ("postinst", "prerm", "postrm"):
        text = (_FILES / script).read_text().replace("@NOT_COMPILED@", _NOT_COMPILED)
        write(root / "DEBIAN" / script, text.replace("@CACHE_TAG@", sys.implementation.cache_tag), 0o755)
