"""The Debian package."""

import hashlib
import shutil
import sys
from collections.abc import Callable, Mapping
from pathlib import Path

import click

from swarm_cli.local.unit import PACKAGED_FILE, unit_text
from swarm_cli.packaging import archive, environment, manual
from swarm_cli.packaging.environment import OLDEST_LIBC, write
from swarm_cli.packaging.installation import Installation
from swarm_cli.packaging.programs import run_python

PYTHONS = ("3.11", "3.12", "3.13", "3.14")  # of Debian 12, Ubuntu 24.04, Debian 13 and Ubuntu 26.04
_FOR_BACKUPS = ("restic", "openssh-client", "ca-certificates")
_FOR_NETWORKS = ("nftables", "iptables", "iproute2", "wireguard-tools")
DEPENDS = ("libstdc++6", *_FOR_NETWORKS, "kmod", "mount", "haproxy", "git", *_FOR_BACKUPS)
_FILES = Path(__file__).with_name("debian")
_NOT_COMPILED = "/pygments/lexers/"  # a fifth of all code, and hardly used
_COMPLETIONS = {
    "bash": "bash-completion/completions/swarm-cli",
    "zsh": "zsh/vendor-completions/_swarm-cli",
    "fish": "fish/vendor_completions.d/swarm-cli.fish",
}


def file_name(version: str, architecture: str) -> str:
    """Return the name that Debian would give the package."""
    return f"raftswarm_{version}_{architecture}.deb"


def build(
    installation: Installation,
    architecture: str,
    work: Path,
    cli: click.Command,
    compiled: Mapping[Path, Path] | None = None,
    say: Callable[[str], None] = lambda _: None,
) -> Path:
    """Build the package in the folder `work`, with the man pages of `cli`. Return its file, or raise BuildError.

    `compiled` has the extension modules that no wheel has, by their names in site-packages. `say` receives each
    stage as it begins.
    """
    root = work / "root"
    environment.install(installation, architecture, PYTHONS, root, say)
    for name, module in (compiled or {}).items():
        shutil.copyfile(module, environment.site_packages(root, PYTHONS[0]) / name)
    say("writing bytecode")
    _add_bytecode(root)
    write(root / PACKAGED_FILE.relative_to("/"), unit_text())
    write(root / "usr/lib/tmpfiles.d/raftswarm.conf", (_FILES / "tmpfiles").read_text())
    write(root / "etc/needrestart/conf.d/raftswarm.conf", (_FILES / "needrestart").read_text())
    say("adding the manual")
    _add_help(installation, cli, root / "usr/share")
    say("compressing")
    add_control(installation.version, architecture, root)
    file = work / file_name(installation.version, architecture)
    archive.pack(root, file)
    return file


def _add_bytecode(root: Path) -> None:
    """For the Python that builds the package, on any processor. With another one, the installation compiles."""
    packages = environment.site_packages(root, PYTHONS[0])
    options = ("-q", "-j0", "-x", _NOT_COMPILED, "-s", root, "-p", "/")
    run_python("-I", "-m", "compileall", *options, packages)


def _add_help(installation: Installation, cli: click.Command, share: Path) -> None:
    for shell, name in _COMPLETIONS.items():
        write(share / name, run_python("-c", "from swarm_cli.main import main; main()", "completion", shell))
    manual.write_all(cli, share / "man", installation.version)
    doc = share / "doc/raftswarm"
    for name, source in (("README.md", "README.md"), ("CHANGELOG.md", "CHANGELOG.md"), ("copyright", "LICENSE")):
        write(doc / name, (installation.documents / source).read_text("utf-8"))
    generated = shutil.ignore_patterns("__pycache__", "node_modules")
    for name in ("docs", "examples"):
        shutil.copytree(installation.documents / name, doc / name, ignore=generated, copy_function=shutil.copy)


def add_control(version: str, architecture: str, root: Path) -> None:
    """Write what dpkg needs to know about the files below `root`."""
    files = sorted(file for file in root.rglob("*") if file.is_file() and not file.is_symlink())
    sums = (f"{_md5(file)}  {file.relative_to(root)}\n" for file in files)
    write(root / "DEBIAN/md5sums", "".join(sums))
    if settings := [f"/{file.relative_to(root)}\n" for file in files if file.is_relative_to(root / "etc")]:
        write(root / "DEBIAN/conffiles", "".join(settings))
    too_new = f"3.{int(PYTHONS[-1].partition('.')[2]) + 1}"
    depends = [f"python3 (>= {PYTHONS[0]})", f"python3 (<< {too_new})", f"libc6 (>= {OLDEST_LIBC})", *DEPENDS]
    fields = {
        "version": version,
        "architecture": architecture,
        "size_kib": sum(file.stat().st_size for file in files) // 1024,
        "depends": ", ".join(depends),
    }
    write(root / "DEBIAN/control", (_FILES / "control").read_text().format_map(fields))
    for script in ("postinst", "prerm", "postrm"):
        text = (_FILES / script).read_text().replace("@NOT_COMPILED@", _NOT_COMPILED)
        write(root / "DEBIAN" / script, text.replace("@CACHE_TAG@", sys.implementation.cache_tag), 0o755)


def _md5(file: Path) -> str:
    return hashlib.md5(file.read_bytes(), usedforsecurity=False).hexdigest()
