"""The container image: one layer of Debian's packages, unpacked and not configured, and one with our programs."""

import re
import tarfile
from pathlib import Path

from swarm_api.defaults import STATE_DIR
from swarm_api.files.machine_files import ROOT_VARIABLE
from swarm_cli.packaging import deb, environment
from swarm_cli.packaging.environment import PROCESSORS, link, write
from swarm_cli.packaging.installation import Installation

from testbed.images import archive
from testbed.layout import SYSTEM_PATH
from testbed.process import run

# The oldest release: a machine's own nft must be able to read the rules that ours writes.
_RELEASE, _PYTHON = "bookworm", "3.11"
_PACKAGES = (
    f"python{_PYTHON}",
    "base-files",
    "dash",
    "coreutils",
    "util-linux",
    "wireguard-go",
    *deb.DEPENDS,
)
_LEFT_OUT = re.compile(
    r"""\./(
        dev/ | var/(run|cache|lib/apt) | etc/(apt|hostname|resolv\.conf)
        | usr/share/(man|info|locale|perl|gitweb|doc/[^/]+/(?!copyright))
        | usr/lib/[^/]+/(gconv|perl|libperl|libgdbm|pydoc_data|libdb-|libsqlite3)
        | usr/bin/(dpkg|perl|debconf|ssh-(?!keyscan)|scp|sftp|scalar|git-)
        | usr/lib/git-core/(?!git$|git-remote-https?$).
        | lib/[^/]+/libmvec | bin/tar$ | sbin/(tc|devlink)$
    )""",
    re.VERBOSE,
)
_SSH_USER = "nobody"  # git runs ssh as this user
_ENTRYPOINT = "usr/lib/raftswarm/bin/entrypoint"


def build(installation: Installation, architecture: str, work: Path) -> Path:
    """Build the image in the new folder `work`, and return its archive. Its tags are the version and `latest`."""
    work.mkdir()
    version = installation.version
    debian = _debian_layer(architecture, work)
    files = [debian, _own_layer(installation, architecture, work, _authorities(debian))]
    layers = {archive.file_digest(file): file for file in files}
    config = {
        "Entrypoint": [f"/{_ENTRYPOINT}"],
        "Env": [f"PATH={SYSTEM_PATH}", "LANG=C.UTF-8", f"{ROOT_VARIABLE}=/proc/1/root", f"XDG_CONFIG_HOME={STATE_DIR}"],
        "Labels": {"org.opencontainers.image.title": "Raftswarm", "org.opencontainers.image.version": version},
    }
    tags = [archive.image(f"raftswarm:{tag}", config, list(layers), architecture) for tag in (version, "latest")]
    file = work / f"raftswarm_{version}_{architecture}.image.tar"
    archive.write_archive(file, tags, layers)
    run(["gzip", "--no-name", file], timeout_s=600)
    return file.with_suffix(".tar.gz")


def _debian_layer(architecture: str, work: Path) -> Path:
    whole, file = work / "whole.tar", work / "debian.tar"
    options = ["--variant=extract", f"--architectures={architecture}", f"--include={','.join(_PACKAGES)}"]
    run(["mmdebstrap", *options, "--skip=check/qemu", _RELEASE, whole], timeout_s=900)
    with tarfile.open(whole) as source, tarfile.open(file, "w") as layer:
        for member in source:
            if not _LEFT_OUT.match(member.name):
                layer.addfile(member, source.extractfile(member) if member.isreg() else None)
    return file


def _authorities(debian_layer: Path) -> str:
    """Return the certificates of the public authorities, by which restic checks an S3 server."""
    with tarfile.open(debian_layer) as layer:
        files = [layer.extractfile(member) for member in layer if "/share/ca-certificates/" in member.name]
        return "".join(file.read().decode() for file in files if file)


def _own_layer(installation: Installation, architecture: str, work: Path, authorities: str) -> Path:
    root, file = work / "root", work / "raftswarm.tar"
    environment.install(installation, architecture, [_PYTHON], root)
    run([f"{PROCESSORS[architecture]}-linux-gnu-strip", "--strip-unneeded", *root.rglob("*.so")])  # a fifth less
    write(root / _ENTRYPOINT, Path(__file__).with_name("entrypoint").read_text(), 0o755)
    write(root / "usr/lib/raftswarm/machine/swarm-cli", Path(__file__).with_name("swarm-cli").read_text(), 0o755)
    # Bytecode would add a quarter to the image. It is made at the first start, and shared with swarm-cli's containers.
    keep_bytecode = f"import sys; sys.pycache_prefix = '{STATE_DIR}/bytecode'\n"
    write(environment.site_packages(root, _PYTHON) / "bytecode.pth", keep_bytecode)
    # What the packages' scripts would have made.
    write(root / "etc/passwd", f"root:x:0:0:root:/root:/bin/sh\n{_SSH_USER}:x:65534:65534::/nonexistent:/bin/false\n")
    write(root / "etc/group", "root:x:0:\n")
    write(root / "etc/nsswitch.conf", "hosts: files dns\n")
    write(root / "etc/ssl/certs/ca-certificates.crt", authorities)
    link(root / "usr/bin/python3", f"python{_PYTHON}")
    for program in ("iptables", "ip6tables"):
        link(root / "usr/sbin" / program, f"{program}-nft")
    link(root / "var/run", "../run")
    run(["tar", "--create", "--sort=name", "--owner=0", "--group=0", "--file", file, "--directory", root, "."])
    return file
