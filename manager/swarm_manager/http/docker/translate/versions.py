"""The versions of Docker's API that are served."""

import re
from http import HTTPStatus

from swarm_manager.http.docker.errors import DockerError

Version = tuple[int, int]

OLDEST: Version = (1, 24)
NEWEST: Version = (1, 47)
ENGINE_VERSION = "27.5.1"  # a release of Docker with the API `NEWEST`; some clients compare it


def format_version(version: Version) -> str:
    """Return a version as text."""
    return f"{version[0]}.{version[1]}"


def negotiate(text: str) -> Version:
    """Return the version that a path names, or the newest. Refuse others in the words that clients look for."""
    if not text:
        return NEWEST
    found = re.fullmatch(r"([0-9]{1,6})\.([0-9]{1,6})", text)
    if found is None:
        raise DockerError(HTTPStatus.BAD_REQUEST, f"{text} is not an API version, such as {format_version(NEWEST)}")
    version = int(found[1]), int(found[2])
    if version > NEWEST:
        problem = f"too new. Maximum supported API version is {format_version(NEWEST)}"
    elif version < OLDEST:
        problem = f"too old. Minimum supported API version is {format_version(OLDEST)}"
    else:
        return version
    raise DockerError(HTTPStatus.BAD_REQUEST, f"client version {text} is {problem}")
