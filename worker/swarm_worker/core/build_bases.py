"""Which images a build reads, by the names of BuildKit's steps. Unlike a Dockerfile's text, these hide none."""

import re
from collections.abc import Collection

from swarm_api.images.image_names import listed_name, parse_image

_STAGE = r"(?:\[[^\]]*\] )?"
_BASE = re.compile(rf"{_STAGE}(?:load metadata for|FROM) (\S+)")
_FRONTEND = re.compile(rf"{_STAGE}resolve image config for (?:docker-image://)?(\S+)")
_DOCKERS_FRONTENDS = ("docker/dockerfile", "docker/dockerfile-upstream")


def unnamed_base(step: str, named: Collection[str]) -> str:
    """Return the image that the step reads, unless it is one of the named ones; else an empty string."""
    found = _BASE.fullmatch(step)
    if found is None:
        return ""
    known = set(map(listed_name, named))
    tag = found[1].partition("@")[0]  # BuildKit adds the digest that it has found
    return "" if listed_name(found[1]) in known or listed_name(tag) in known else found[1]


def foreign_frontend(step: str) -> str:
    """Return the image of a `# syntax` line that is not Docker's own: such a frontend names its steps as it likes."""
    found = _FRONTEND.fullmatch(step)
    if found is None or parse_image(listed_name(found[1])).repository in _DOCKERS_FRONTENDS:
        return ""
    return found[1]
