"""The user's own Docker engine, through its command line: that knows the user's contexts, and has BuildKit."""

import shutil
import subprocess
from collections.abc import Iterator, Sequence

from swarm_cli.errors import CliError

_PART_SIZE_BYTES = 256 * 1024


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


def build(name: str, arguments: Sequence[str], dockerfile: str) -> None:
    """Build an image as `name`; `docker build` itself shows the progress, and what is wrong."""
    command = [_docker(), "build", "--tag", name, *arguments]
    done = subprocess.run(command, input=dockerfile.encode() if dockerfile else None, check=False)
    if done.returncode:
        raise CliError(f"The image {name} could not be built; 'docker build' says why above.")


def save(name: str) -> Iterator[bytes]:
    """What `docker save` writes, in parts."""
    with subprocess.Popen([_docker(), "save", name], stdout=subprocess.PIPE) as saving:
        assert saving.stdout is not None
        while part := saving.stdout.read(_PART_SIZE_BYTES):
            yield part
    if saving.returncode:
        raise CliError(f"'docker save {name}' failed; it says why above.")


def _docker() -> str:
    path = shutil.which("docker")
    if path is None:
        raise CliError("There is no 'docker' command on this machine, which builds and reads images; install Docker.")
    return path
