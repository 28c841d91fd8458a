"""The user's own Docker engine, through its command line: that knows the user's contexts, and has BuildKit."""

import os
import shutil
import subprocess
from collections.abc import Iterable, Iterator

from swarm_api.client.errors import ImageError
from swarm_api.compose.convert_build import Build

_PART_SIZE_BYTES = 256 * 1024
_STDERR = 2


def image_id(name: str) -> str:
    """The id of an image of this machine; empty when there is none."""
    found = subprocess.run(
        [_docker(), "image", "inspect", "--format", "{{.Id}}", name], capture_output=True, text=True, check=False
    )
    return found.stdout.strip()


def has_image(name: str) -> bool:
    """Whether this machine has Docker, and the image."""
    return shutil.which("docker") is not None and bool(image_id(name))


def remove_image(name: str) -> str:
    """Remove an image of this machine; why Docker refuses, or an empty string."""
    done = subprocess.run([_docker(), "image", "rm", name], capture_output=True, text=True, check=False)
    return done.stderr.strip() if done.returncode else ""


def build(wanted: Build, *, quiet: bool) -> None:
    """Build an image; `docker build` itself shows the progress, and what is wrong."""
    command, variables = [_docker(), "build", *_flags(wanted), *(["--quiet"] if quiet else [])], dict(os.environ)
    for number, (name, source) in enumerate(wanted.secrets.items()):
        if isinstance(source, str):
            variables[f"SWARM_SECRET_{number}"] = source
            command.append(f"--secret=id={name},env=SWARM_SECRET_{number}")
        elif source is not None:
            command.append(f"--secret=id={name},src={source}")
    if wanted.secrets or wanted.ssh:
        variables.setdefault("DOCKER_BUILDKIT", "1")  # not the default before Docker 23
    recipe = wanted.inline.encode() or None
    if subprocess.run([*command, wanted.context], input=recipe, stdout=_STDERR, env=variables, check=False).returncode:
        raise ImageError(f"The image {wanted.image} could not be built; 'docker build' says why above.")


def _flags(wanted: Build) -> Iterator[str]:
    options = wanted.options
    values: dict[str, Iterable[object]] = {
        "tag": [wanted.image, *options.tags],
        "file": ["-" if wanted.inline else wanted.dockerfile],
        "build-arg": map("=".join, sorted(options.args.items())),
        "label": map("=".join, sorted(options.labels.items())),
        "ssh": [f"{name}={path}" if path else name for name, path in wanted.ssh.items()],
        "add-host": options.extra_hosts,
        "cache-from": options.cache_from,
        "target": [options.target],
        "network": [options.network],
        "platform": [options.platform],
        "shm-size": [options.shm_size_bytes],
        "no-cache": [options.no_cache],
        "pull": [options.pull],
    }
    yield from (f"--{flag}={value}" for flag, given in values.items() for value in given if value)
    yield from wanted.local_flags


def save(name: str) -> Iterator[bytes]:
    """What `docker save` writes, in parts."""
    with subprocess.Popen([_docker(), "save", name], stdout=subprocess.PIPE) as saving:
        assert saving.stdout is not None
        while part := saving.stdout.read(_PART_SIZE_BYTES):
            yield part
    if saving.returncode:
        raise ImageError(f"'docker save {name}' failed; it says why above.")


def _docker() -> str:
    path = shutil.which("docker")
    if path is None:
        raise ImageError("There is no 'docker' command on this machine, which builds and reads images; install Docker.")
    return path
