"""Names of images, and pins: the digest that a name stood for when a service was deployed.

On nodes a pinned image has the tag `REPOSITORY:sha256-HEX`.  Docker's own form, `REPOSITORY@sha256:HEX`, is given only
by a pull from that very registry: not by a build, a mirror, or a copy from another node.
"""

import hashlib
import re
from typing import TYPE_CHECKING, NamedTuple

from swarm_api.specs_pb2 import ContainerSpec
from swarm_api.types_pb2 import Mount

if TYPE_CHECKING:
    from swarm_api.images_pb2 import Image

DOCKER_HUB = "docker.io"
SPARE_PREFIX = "spare.invalid/"  # no registry can have this host, so no pull gives an image such a name
DIGEST = re.compile("sha256:[0-9a-f]{64}")
_HUB_ALIASES = ("index.docker.io", "registry-1.docker.io")
_PINNED_TAG = re.compile("sha256-[0-9a-f]{64}")
_LIKE_AN_ID = re.compile("(sha256:)?[0-9a-f]{1,11}")  # from 12 digits on, people mean an id
_HOST = re.compile(r"(?:[a-z0-9][a-z0-9.-]*|\[[a-f0-9:]+\])(?::[0-9]{1,5})?")


class ImageName(NamedTuple):
    """The parts of an image's name, with Docker's defaults."""

    repository: str  # as written
    registry: str
    path: str  # in the registry
    version: str  # what the registry is asked for: a digest, else a tag

    def at(self, host: str) -> str:
        """The image's name in another registry."""
        return f"{host}/{self.path}{'@' if ':' in self.version else ':'}{self.version}"


def parse_image(image: str) -> ImageName:
    """The parts of a valid name."""
    name, _, digest = image.partition("@")
    repository, colon, tag = name.rpartition(":")
    if not colon or "/" in tag:
        repository, tag = name, "latest"
    host, _, path = repository.partition("/")
    if not path or not is_registry(host.lower()):
        host, path = DOCKER_HUB, repository
    host = registry_host(host)
    if host == DOCKER_HUB and "/" not in path:
        path = f"library/{path}"
    return ImageName(repository, host, path, digest or (tag.replace("-", ":") if _PINNED_TAG.fullmatch(tag) else tag))


def registry_host(text: str) -> str:
    """`HOST[:PORT]` of a registry that may be written as a URL."""
    host = text.lower().rpartition("://")[2].partition("/")[0]
    return DOCKER_HUB if host in _HUB_ALIASES else host


def is_registry(host: str) -> bool:
    """Whether Docker takes this for a registry at the beginning of an image's name."""
    return bool(_HOST.fullmatch(host)) and ("." in host or ":" in host or host == "localhost")


def make_pin(image: str, digest: str) -> str:
    """A value of `ContainerSpec.image_pin`; empty without a digest."""
    return digest and f"{image}@{digest}"


def pinned_digest(image: str, pin: str) -> str:
    """The digest of a pin, if it is one of this image; else empty."""
    pinned, _, digest = pin.rpartition("@")
    return digest if pinned == image and DIGEST.fullmatch(digest) else ""


def pinned_name(image: str, digest: str) -> str:
    """What nodes call the image with this digest; without one, its own name."""
    return f"{parse_image(image).repository}:{digest.replace(':', '-')}" if digest else image


def local_name(spec: ContainerSpec) -> str:
    """What nodes call the image of a container."""
    return pinned_name(spec.image, pinned_digest(spec.image, spec.image_pin)) if spec.image_pin else spec.image


def spare_name(image: str) -> str:
    """The name of a copy that is kept against the loss of a node; empty if nodes would take only a registry's word."""
    if "@" in image:
        return ""
    if is_digest(image):
        return pinned_name(f"{SPARE_PREFIX}image", image)
    if digest_in(image):
        return listed_name(image)
    return SPARE_PREFIX + listed_name(image) if parse_image(image).registry == DOCKER_HUB else ""


def needed_images(spec: ContainerSpec) -> list[str]:
    """What nodes call the images of a container: its own, then those that it mounts."""
    return [local_name(spec), *(mount.source for mount in spec.mounts if mount.type == Mount.TYPE_IMAGE)]


def listed_name(image: str) -> str:
    """A name as engines list it: `nginx:latest` for `docker.io/library/nginx`, and no tag next to a digest."""
    name = parse_image(image)
    path = re.sub("^library/(?!.*/)", "", name.path) if name.registry == DOCKER_HUB else name.repository
    return f"{path}@{name.version}" if "@" in image else f"{path}:{name.version.replace(':', '-')}"


def engine_name(image: str) -> str:
    """A name as an engine must get it. If it has no image `db`, it would take any whose id begins with these digits."""
    if not _LIKE_AN_ID.fullmatch(image):
        return image
    return parse_image(image).at(DOCKER_HUB) if ":" in image else f"{image}:latest"


def all_names(image: "Image") -> list[str]:
    """All by which a spec may name an image of a node."""
    return [image.id, image.engine_id, *image.names, *image.digests]


def digest_in(image: str) -> str:
    """The digest in a name, which is an image's id or that of a registry's manifest; empty: it has none."""
    return next(filter(is_digest, (image, parse_image(image).version)), "")


def digest_of(data: bytes) -> str:
    """`sha256:...`; of an image's config, this is the image's id."""
    return f"sha256:{hashlib.sha256(data).hexdigest()}"


def id_bytes(image_id: str) -> bytes:
    """An image's id as nodes report it; empty if it is not a digest."""
    return bytes.fromhex(image_id.removeprefix("sha256:")) if is_digest(image_id) else b""


def is_digest(text: object) -> bool:
    """Whether this is `sha256:` and 64 digits, and so is safe as the name of a file."""
    return isinstance(text, str) and DIGEST.fullmatch(text) is not None
