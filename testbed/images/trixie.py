"""A stand-in for `debian:trixie-slim` on which a Dockerfile builds unchanged, although hosts reach no mirror.

It is a minimal Debian 13 in which apt has installed the Dockerfile's packages, with their scripts, and has no sources
left. Making one takes minutes, so only soaks and benchmarks ask for it.
"""

from __future__ import annotations

import hashlib
import re
import tempfile
from pathlib import Path

from testbed.apt import debian_source
from testbed.images import archive
from testbed.images.catalogue import cache_folder, locked
from testbed.images.recipe import PATH_VALUE, RecipeError
from testbed.process import run

NAME = "debian:trixie-slim"
_OPTIONS = (
    "--variant=minbase",
    "--dpkgopt=force-unsafe-io",
    *(f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "info", "locale")),
    '--customize-hook=: >"$1/etc/apt/sources.list"',
)
_TIMEOUT_S = 1800


def archive_for(dockerfile: Path) -> Path:
    """Return the archive for `docker load`, which the first call puts into the cache."""
    options = [*_OPTIONS, f"--include={','.join(_packages(dockerfile))}"]
    key = hashlib.sha256(" ".join(options).encode()).hexdigest()[:16]
    file = cache_folder() / "trixie" / f"{key}.tar"
    with locked(file.parent):
        if not file.exists():
            _bootstrap(options, file)
    return file


def _packages(dockerfile: Path) -> list[str]:
    text = dockerfile.read_text().replace("\\\n", " ")
    install = re.search(r"apt-get install -y --no-install-recommends ([a-z0-9.+ -]+)", text)
    if install is None:
        raise RecipeError(f"{dockerfile} has no `apt-get install -y --no-install-recommends`")
    return sorted(install[1].split())


def _bootstrap(options: list[str], file: Path) -> None:
    with tempfile.TemporaryDirectory(dir=file.parent) as folder:
        layer, partial = Path(folder, "layer.tar"), Path(folder, "image.tar")
        # Whatever ends it, its mounts end with it.
        run(["unshare", "--mount", "mmdebstrap", *options, "trixie", layer, debian_source()], timeout_s=_TIMEOUT_S)
        digest = archive.file_digest(layer)
        architecture = run(["dpkg", "--print-architecture"]).stdout.strip()
        image = archive.image(NAME, {"Env": [f"PATH={PATH_VALUE}"], "Cmd": ["bash"]}, [digest], architecture)
        archive.write_archive(partial, [image], {digest: layer})
        partial.rename(file)
