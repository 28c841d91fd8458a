"""The images that nodes list: what people call them, and which of them a name means."""

import re
from collections.abc import Iterable

from swarm_api.images.image_names import SPARE_PREFIX, all_names, digest_in, listed_name, parse_image
from swarm_api.images_pb2 import Image, NodeImages
from swarm_api.text.similar_names import did_you_mean

SHORT_ID = slice(7, 19)
ID_PREFIX = re.compile("(?:sha256:)?([0-9a-f]+)")
_MIN_ID_DIGITS = 4  # `db` is a name, even if no image has it


class UnknownImageError(Exception):
    """A name means no image, or several."""


def is_unused(image: Image) -> bool:
    """Whether no container and no kept version of a service needs it."""
    return not (image.has_containers or image.is_kept)


def plain_names(image: Image) -> list[str]:
    """The names that people gave it."""
    return [name for name in image.names if not digest_in(name) and not name.startswith(SPARE_PREFIX)]


def shown_names(image: Image) -> list[str]:
    """The names that people gave it, else what else commands take for it."""
    return plain_names(image) or [*image.names] or [*image.digests] or [image.id[SHORT_ID]]


def short_name(name: str) -> str:
    """The name with 12 digits of its digest; commands take that, too."""
    return re.sub("(?<=sha256[-:][0-9a-f]{12})[0-9a-f]{52}$", "", name)


def copies_of(nodes: Iterable[NodeImages], name: str) -> list[tuple[NodeImages, Image]]:
    """The images with this name, else those whose id begins so. Raises UnknownImageError."""
    everywhere, listed = [(node, image) for node in nodes for image in node.images], listed_name(name)
    found = [
        (node, image) for node, image in everywhere if listed in (*all_names(image), *map(short_name, all_names(image)))
    ]
    if not found and (given := ID_PREFIX.fullmatch(name)) and len(given[1]) >= _MIN_ID_DIGITS:
        found = [(node, image) for node, image in everywhere if image.id.startswith(f"sha256:{given[1]}")]
        if len({image.id for _, image in found}) > 1:
            raise UnknownImageError(f"The IDs of several images begin with {name}; give more digits.")
    if not found:
        known = sorted({short_name(shown) for _, image in everywhere for shown in shown_names(image)})
        other_tags = [other for other in known if parse_image(other).repository == parse_image(listed).repository]
        hint = f"; there is {', '.join(other_tags[:3])}." if other_tags else did_you_mean(name, known)
        hint = hint or "; 'swarm-cli image ls' lists those that they have."
        raise UnknownImageError(f"No node has an image {name}{hint}")
    return found
