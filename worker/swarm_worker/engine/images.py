"""The images in Docker's engine. Everything blocks, may be called from any thread, and raises EngineError."""

import contextlib
import re
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import docker.utils
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api.images.image_archive import PIECE_BYTES
from swarm_api.images.image_names import engine_name
from swarm_api.images_pb2 import Image
from swarm_api.naming import BUILT_FOR_LABEL
from swarm_api.types_pb2 import Platform

from swarm_worker.engine import parse
from swarm_worker.engine.api import LONG_TIMEOUT_S, SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.folders import Storage, storage_of
from swarm_worker.tasks.runtime import ImageMissingError, NotFoundError, RefusedError

_ARCHIVE_TIMEOUT_S = 1800  # the engine is silent while it packs or unpacks a whole image
_STORAGE_FRESH_S = 5.0  # it changes only when the engine starts again
_PROJECT_LABEL = "com.docker.compose.project"
_ID_START = re.compile("(?:sha256:)?([0-9a-f]{12,64})")


class Inspected(NamedTuple):
    """One image."""

    engine_id: str
    names: list[str]
    layers: list[str]
    size_bytes: int
    platform: Platform | None = None
    has_layer_folders: bool = False  # the engine names them, which it never does with the containerd store
    digests: Sequence[str] = ()  # REPOSITORY@DIGEST
    built_for: str = ""  # the service or the compose project in its labels


def id_start(name: str) -> str:
    """Return `sha256:` and the digits if a name may be an id or the start of one, else an empty string."""
    digits = _ID_START.fullmatch(name)
    return f"sha256:{digits[1]}" if digits else ""


class DockerImages:
    """The images of one engine."""

    def __init__(self, api: DockerApi, clock: Callable[[], float] = time.monotonic) -> None:
        self._api = api
        self._clock = clock
        self._storage: tuple[Storage, float] | None = None  # and until when it counts

    def storage(self) -> Storage:
        """How the engine keeps them. The steps of a transfer share one answer: the engine starts programs for each."""
        if self._storage is None or self._storage[1] < self._clock():
            with self._api.call(SHORT_TIMEOUT_S) as client:
                info = client.info()
            self._storage = storage_of(self._api, info), self._clock() + _STORAGE_FRESH_S
        return self._storage[0]

    def all(self) -> list[Image]:
        """All, without the intermediate ones of builds."""
        storage = self.storage()
        with self._api.call(LONG_TIMEOUT_S) as client:
            used = {container["ImageID"] for container in client.containers(all=True)}
            return [
                Image(
                    id=storage.id_of(one["Id"]),
                    engine_id=one["Id"],
                    names=parse.image_names(one, "RepoTags"),
                    digests=parse.image_names(one, "RepoDigests"),
                    size_bytes=max(one["Size"], 0),
                    created_at=Timestamp(seconds=max(one["Created"], 0)),
                    has_containers=one["Id"] in used,
                    labels=one.get("Labels"),
                )
                for one in client.images()
            ]

    def inspect(self, name: str) -> Inspected | None:
        """The image of this name or id, be it the engine's or the cluster's; None if there is none."""
        return self._inspect(name) or self._with_cluster_id(name)

    def _with_cluster_id(self, name: str) -> Inspected | None:
        """Search the containerd store, whose engine knows an image by another id than the cluster does."""
        start = id_start(name)
        if not start or not (storage := self.storage()).content_folder:
            return None
        with self._api.call(LONG_TIMEOUT_S) as client:
            engine_ids = {storage.id_of(engine_id): engine_id for engine_id in client.images(quiet=True)}
        found = [engine_id for image_id, engine_id in engine_ids.items() if image_id.startswith(start)]
        return self._inspect(found[0]) if len(found) == 1 else None

    def _inspect(self, name: str) -> Inspected | None:
        with contextlib.suppress(ImageMissingError, NotFoundError), self._api.call(SHORT_TIMEOUT_S) as client:
            found = client.inspect_image(engine_name(name))
            layers = found["RootFS"].get("Layers") or []
            platform = Platform(os=found.get("Os"), architecture=found.get("Architecture"))
            names = parse.image_names(found, "RepoTags")
            folders = (found.get("GraphDriver") or {}).get("Data")
            labels = (found.get("Config") or {}).get("Labels") or {}
            built_for = labels.get(BUILT_FOR_LABEL) or labels.get(_PROJECT_LABEL, "")
            digests = parse.image_names(found, "RepoDigests")
            return Inspected(found["Id"], names, layers, found["Size"], platform, bool(folders), digests, built_for)
        return None

    def save(self, engine_id: str) -> Iterator[bytes]:
        """What `docker save` writes."""
        with self._api.call(_ARCHIVE_TIMEOUT_S) as client:
            yield from client.get_image(engine_id, chunk_size=PIECE_BYTES)

    def load(self, archive: Iterable[bytes]) -> str:
        """Load an archive with one image that has no name; its engine id."""
        with self._api.call(_ARCHIVE_TIMEOUT_S) as client:
            lines = list(client.load_image(archive, quiet=True))
        said = " ".join(str(parse.stream_error(line) or line.get("stream", "")).strip() for line in lines)
        found = re.search(r"Loaded image ID: (sha256:\w+)", said)
        if found is None or "Error" in said:  # the containerd store reports a failure to unpack as progress
            raise RefusedError(f"Docker refuses the image: {said}")
        return found[1]

    def tag(self, engine_id: str, name: str) -> None:
        """Give an image a name, which another one may have had."""
        repository, tag = docker.utils.parse_repository_tag(name)
        with self._api.call(LONG_TIMEOUT_S) as client:
            client.tag(engine_id, repository, tag)

    def remove(self, image: Image) -> None:
        """Remove an image with its names; RefusedError if a container has it."""
        for name in (*image.names, image.engine_id):
            with contextlib.suppress(ImageMissingError, NotFoundError), self._api.call(LONG_TIMEOUT_S) as client:
                client.remove_image(name)
