"""What is noted with a container so that it reads back as it was written.

Theory of operation
    The spec says what runs, but many requests give the same spec: `always` and `unless-stopped`, a bind and a mount.
    So a request is compared with what its spec would show, and the fields that differ are noted. An answer is what the
    spec shows, with the notes laid over it. No field can get lost that way, and variables and labels are stored once.

    Notes have no effect. They are kept in `Standalone.client_data`, which is withheld wherever variables are.
"""

import json
from dataclasses import dataclass, field
from functools import lru_cache

from swarm_api.specs_pb2 import TaskSpec

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.translate.container_shapes import CONFIG, ENDPOINT, HOST_CONFIG
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.shapes import shaped_part

_MAX_CACHED_LENGTH = 4096


@dataclass(frozen=True, slots=True)
class Notes:
    """The notes of a container. Containers share them, so their parts must not be changed."""

    config: Json = field(default_factory=dict)
    host: Json = field(default_factory=dict)
    image: Json = field(default_factory=dict)  # of the image's `Config`
    endpoints: dict[str, Json] = field(default_factory=dict)  # by the network's name or id, as it was written

    def text(self) -> str:
        """Return them as they are stored."""
        parts = {"Config": self.config, "HostConfig": self.host, "Image": self.image, "Endpoints": self.endpoints}
        return json.dumps(parts, separators=(",", ":"))


def notes_of(spec: TaskSpec) -> Notes:
    """Return the notes of a container. The task of a service has empty ones."""
    text = spec.standalone.client_data
    return _cached(text) if len(text) <= _MAX_CACHED_LENGTH else _parsed(text)


def _parsed(text: str) -> Notes:
    try:
        parts = Fields(json.loads(text))
        return Notes(
            shaped_part(CONFIG, parts.raw("Config")),
            shaped_part(HOST_CONFIG, parts.raw("HostConfig")),
            shaped_part(CONFIG, parts.raw("Image")),
            {name: shaped_part(ENDPOINT, noted) for name, noted in parts.child("Endpoints").data.items()},
        )
    except (ValueError, RecursionError, BadRequestError):  # a gRPC client may have put anything there
        return Notes()


_cached = lru_cache(maxsize=256)(_parsed)
