"""Images of real applications: a minimal Debian, a layer in which apt has installed the software, and a few files.

Unlike the catalogue's images, these have run their packages' scripts, which needs root and up to a minute each. So only
soaks ask for them. The large layers are kept in the cache; a change to an image's files or settings costs nothing.
"""

from __future__ import annotations

import hashlib
import os
import tempfile
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from testbed.apt import debian_source
from testbed.images import archive
from testbed.images.archive import Image, LayerWriter
from testbed.images.catalogue import cache_folder, locked
from testbed.images.recipe import PATH_VALUE
from testbed.process import run

_TIMEOUT_S = 1800
_BASE_OPTIONS = (
    "--variant=apt",
    "--include=passwd",
    "--dpkgopt=force-unsafe-io",
    *(f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "info", "locale")),
)

# $1 = the base, $2 = a folder to work in, $3 = a script for the root, $4 = packages of npm, $5 = the recipe's script.
_INSTALL = """
set -e
mkdir "$2/upper" "$2/work" "$2/root"
mount -t overlay overlay -o "lowerdir=$1,upperdir=$2/upper,workdir=$2/work,redirect_dir=off,metacopy=off" "$2/root"
cd "$2/root"
mount -t proc -o ro proc proc
mount --bind /etc/resolv.conf etc/resolv.conf
mount -t tmpfs tmpfs var/lib/apt/lists
mount -t tmpfs tmpfs var/cache/apt
printf '#!/bin/sh\\nexit 101\\n' | install /dev/stdin usr/sbin/policy-rc.d
inside() { env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive chroot . sh -ec "$1"; }
inside "$3"
[ -z "$4" ] || npm install --global --prefix usr/local --ignore-scripts --omit=optional --no-audit --no-fund $4
inside "$5"
"""


@dataclass(frozen=True)
class Software:
    """What the large layer of an image has. The fields are applied in their order."""

    users: Mapping[str, int] = field(default_factory=dict)  # each with a group of the same name and number
    packages: str = ""  # of Debian, with spaces between them
    npm: str = ""  # installed below /usr/local
    script: str = ""  # runs in the image as root, like RUN


@dataclass(frozen=True)
class InstalledImage:
    """Software, files on top of it, and what a Dockerfile's ENTRYPOINT, CMD, ENV, VOLUME and so on would say."""

    software: Software
    files: Mapping[str, str | Path] = field(default_factory=dict)  # by path; those that begin with #! are executable
    entrypoint: Sequence[str] = ()
    command: Sequence[str] = ()
    environment: Mapping[str, str] = field(default_factory=dict)
    volumes: Sequence[str] = ()
    ports: Sequence[int] = ()
    user: str = ""
    workdir: str = ""
    stop_signal: str = ""
    healthcheck: Sequence[str] = ()  # such as ("CMD", "true"), with Docker's default timing
    debian: str = "trixie"  # an earlier release has an earlier version of the software

    def build(self, name: str, release: int = 1) -> Image:
        """Return the image, whose layers are at `layer_file`. Its release is a label, and the file /etc/release."""
        base = _base(self.debian)
        layers = [_cached_layer(base.name, lambda file: _pack(base, file))]
        layers.append(_cached_layer(f"{base.name} {_INSTALL} {self.software}", lambda file: self._install(base, file)))
        layers.append(_file_layer({**self.files, "/etc/release": f"{release}\n"}))
        config = self._config() | {"Labels": {"release": str(release)}}
        return archive.image(name, config, layers, run(["dpkg", "--print-architecture"]).stdout.strip())

    def _install(self, base: Path, file: Path) -> None:
        software = self.software
        steps = [
            f"groupadd -g {number} {user} && useradd -r -u {number} -g {user} {user}"
            for user, number in software.users.items()
        ]
        if software.packages:
            steps += ["apt-get update -qq", f"apt-get install -qq --no-install-recommends {software.packages}"]
        apart = ["unshare", "--mount", "--pid", "--fork"]  # whatever ends it, its mounts and processes end with it
        with tempfile.TemporaryDirectory(dir=file.parent) as work:
            arguments = [str(base), work, "\n".join(steps), software.npm, software.script]
            shown = f"the installation of {software.packages} {software.npm}"
            run([*apart, "sh", "-c", _INSTALL, "install", *arguments], timeout_s=_TIMEOUT_S, shown=shown)
            _mark_removals(Path(work, "upper"))
            _pack(Path(work, "upper"), file)

    def _config(self) -> dict[str, object]:
        environment = {"PATH": PATH_VALUE, **self.environment}
        config: dict[str, object] = {
            "Env": [f"{name}={value}" for name, value in environment.items()],
            "Entrypoint": list(self.entrypoint),
            "Cmd": list(self.command),
            "Volumes": {path: {} for path in self.volumes},
            "ExposedPorts": {f"{port}/tcp": {} for port in self.ports},
            "User": self.user,
            "WorkingDir": self.workdir,
            "StopSignal": self.stop_signal,
            "Healthcheck": {"Test": list(self.healthcheck)} if self.healthcheck else None,
        }
        return {key: value for key, value in config.items() if value}


def layer_file(digest: str) -> Path:
    return _folder() / "layers" / f"{digest}.tar"


def _folder() -> Path:
    return cache_folder() / "installed"


def _key(recipe: str) -> str:
    return hashlib.sha256(recipe.encode()).hexdigest()[:16]


def _base(debian: str) -> Path:
    """Return the folder with the minimal Debian, which the first call makes."""
    root = _folder() / "bases" / _key(" ".join([debian, *_BASE_OPTIONS]))
    with locked(root.parent):
        if not root.exists():
            with tempfile.TemporaryDirectory(dir=root.parent) as work:
                partial = Path(work, "root")
                bootstrap = ["mmdebstrap", *_BASE_OPTIONS, debian, str(partial), debian_source()]
                run(["unshare", "--mount", *bootstrap], timeout_s=_TIMEOUT_S)
                (partial / "etc/resolv.conf").write_text("")
                partial.rename(root)
    return root


def _cached_layer(recipe: str, write: Callable[[Path], None]) -> str:
    """Return the digest of the layer that `write` makes, once for each recipe."""
    folder = _folder() / "recipes" / _key(recipe)
    note = folder / "digest"
    with locked(folder):
        if not note.exists():
            write(folder / "partial.tar")
            note.write_text(_keep(folder / "partial.tar"))
    return note.read_text()


def _file_layer(files: Mapping[str, str | Path]) -> str:
    with tempfile.TemporaryDirectory(dir=_folder()) as work:
        with LayerWriter(Path(work, "layer.tar")) as layer:
            for path, source in sorted(files.items()):
                content = source.read_bytes() if isinstance(source, Path) else source.encode()
                layer.add_file(path.lstrip("/"), content, 0o755 if content.startswith(b"#!") else 0o644)
        return _keep(layer.file)


def _keep(file: Path) -> str:
    digest = archive.file_digest(file)
    layer_file(digest).parent.mkdir(exist_ok=True)
    file.rename(layer_file(digest))
    return digest


def _pack(folder: Path, file: Path) -> None:
    run(["tar", "--create", "--numeric-owner", "--file", file, "--directory", folder, "."], timeout_s=_TIMEOUT_S)


def _mark_removals(upper: Path) -> None:
    """Turn the marks that overlayfs leaves for removed files into those of an image's layer."""
    for path in list(upper.rglob("*")):
        if path.is_symlink():
            continue
        if path.is_char_device():
            path.unlink()
            path.with_name(f".wh.{path.name}").touch()
        elif path.is_dir() and "trusted.overlay.opaque" in os.listxattr(path):
            (path / ".wh..wh..opq").touch()
