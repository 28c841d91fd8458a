"""The engine's images under the ids that the cluster uses, and what this node remembers about them."""

import asyncio
import contextlib
import json
import shutil
import threading
import time
from collections.abc import Callable, Generator, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import asdict, dataclass, field
from itertools import takewhile
from pathlib import Path
from typing import NamedTuple, Protocol, TypeVar, TypeVarTuple

import structlog
from swarm_api.files.atomic_file import write_private
from swarm_api.files.machine_files import on_machine
from swarm_api.ids import new_id
from swarm_api.images.image_archive import Blob, HollowImageError, SavedImage, layers_of, loadable, loadable_layout
from swarm_api.images.image_names import digest_in, digest_of, is_digest, listed_name
from swarm_api.images_pb2 import Image, ImageManifest

from swarm_worker.engine.content_store import StoredImage, read_image
from swarm_worker.engine.folders import Storage
from swarm_worker.engine.images import Inspected
from swarm_worker.engine.overlay2 import Overlay2Image
from swarm_worker.errors import CallError
from swarm_worker.tasks.runtime import EngineError, NotFoundError
from swarm_worker.transfers.disk import require_room

MANIFEST = "manifest"  # the part of an offer that is not a layer

T = TypeVar("T")
Arguments = TypeVarTuple("Arguments")
_threads = ThreadPoolExecutor(16, "image")  # loads take minutes, and must not hold up the event loop's own few
log = structlog.get_logger(__name__)


async def in_thread(function: Callable[[*Arguments], T], *arguments: *Arguments) -> T:
    """The result of something that blocks."""
    return await asyncio.get_running_loop().run_in_executor(_threads, function, *arguments)


class ImageEngine(Protocol):
    """What the store needs from an engine; `engine.images.DockerImages` documents it."""

    def storage(self) -> Storage: ...
    def all(self) -> list[Image]: ...
    def inspect(self, name: str) -> Inspected | None: ...
    def save(self, engine_id: str) -> Iterator[bytes]: ...
    def load(self, archive: Iterable[bytes]) -> str: ...
    def tag(self, engine_id: str, name: str) -> None: ...
    def remove(self, image: Image) -> None: ...


@dataclass(slots=True)
class _Note:
    id: str = ""  # the containerd store has other ids
    used_at_s: float = 0.0  # 0: the cluster did not bring the image here
    names: list[str] = field(default_factory=list)  # that the cluster added; any other name makes it a user's image


class Prepared(NamedTuple):
    """Where the layers of an image that is on its way come from; all by their digests."""

    missing: dict[str, Path]  # the files that must be filled from elsewhere
    present: dict[str, Blob]  # in the containerd store; the classic one finds its own by their digests


class ImageStore:
    """Its methods block, may be called from any thread, and raise EngineError, OSError, and CallError without room."""

    def __init__(self, engine: ImageEngine, folder: Path) -> None:
        self.engine = engine
        self.incoming = folder / "incoming"  # a folder of layers for each image that is on its way
        self._exports = folder / "exports"
        self._file = folder / "notes.json"
        self._lock = threading.Lock()
        self._completing = threading.Lock()
        self._notes: dict[str, _Note] = {}  # by engine id
        self._blobs: dict[str, dict[str, Blob]] = {}  # by engine id; the containerd store tells them only in an export
        shutil.rmtree(self._exports, ignore_errors=True)
        with contextlib.suppress(OSError, ValueError, TypeError):  # without notes, nothing counts as garbage
            self._notes = {key: _Note(**note) for key, note in json.loads(self._file.read_bytes()).items()}

    def find(self, name: str) -> Inspected | None:
        """The image of this name or id."""
        known = [engine_id for engine_id, note in self._notes.copy().items() if note.id == name]
        return next(filter(None, map(self.engine.inspect, (*known, name))), None)

    def get(self, name: str) -> Inspected:
        """The same; NotFoundError if there is none."""
        found = self.find(name)
        if found is None:
            raise NotFoundError(f"The node has no image {name}.")
        return found

    def find_pinned(self, name: str) -> Inspected | None:
        """The image whose id is in a name of the form `REPOSITORY:sha256-HEX`, whatever it is called here."""
        return self.find(digest_in(name)) if "@" not in name and digest_in(name) not in ("", name) else None

    def id_of(self, image: Inspected) -> str:
        """What all nodes call the image. Each deploy waits for this, so the slow `storage` is asked last."""
        if noted_id := self._note(image.engine_id).id:
            return noted_id
        if image.has_layer_folders or not self.engine.storage().is_containerd:
            return image.engine_id
        image_id = self._config_digest(image)
        with self._changing(image.engine_id) as note:
            note.id = image_id
        return image_id

    def _config_digest(self, image: Inspected) -> str:
        if stored := self._stored(image.engine_id):
            return digest_of(stored.config)
        try:
            with self._saved(image) as saved:
                return digest_of(saved.config)
        except HollowImageError as error:
            return error.image_id

    def complete(self, name: str) -> Inspected:
        """Replace a hollow image (`engine.content_store`) by a whole copy, if possible. Return what has the name."""
        if is_digest(name) or "@" in name:  # no other image can have such a name
            return self.get(name)
        with self._completing:
            pulled = self.get(name)
            whole = self._whole(pulled)
            if whole.engine_id != pulled.engine_id:
                self.engine.tag(whole.engine_id, name)
                if all("@" in other or other == listed_name(name) for other in pulled.names):
                    with contextlib.suppress(EngineError):  # a container has it, so it stays until it is garbage
                        self.manage(pulled.engine_id)
                        self.engine.remove(Image(engine_id=pulled.engine_id))
            return whole

    def _whole(self, image: Inspected) -> Inspected:
        """Return the image or, if it is hollow, a copy that has the missing layers from other images."""
        stored = self._stored(image.engine_id)
        if stored is None or not stored.is_hollow:
            return image
        blobs: dict[str, Blob] = {}
        for listed in self.engine.all():
            if other := self._stored(listed.engine_id):
                if other.config == stored.config and not other.is_hollow:
                    return self.get(listed.engine_id)
                blobs |= other.blobs
        copy = StoredImage(stored.config, blobs | stored.blobs)
        if copy.is_hollow:
            log.info("an image lacks a layer that no other image has", image=image.engine_id)
            return image
        try:
            engine_id = self.engine.load(loadable_layout(copy.config, {}, copy.blobs))
        except EngineError as error:  # tasks can run without the copy
            log.warning("an image that lacks layers could not be completed", image=image.engine_id, error=str(error))
            return image
        with self._changing(engine_id) as note:
            note.id, note.used_at_s = digest_of(copy.config), time.time()
        return self.get(engine_id)

    def _stored(self, engine_id: str) -> StoredImage | None:
        folder = self.engine.storage().content_folder
        return read_image(on_machine(folder), engine_id) if folder else None

    def known_id(self, engine_id: str) -> str:
        """What `id_of` returns, if that needs no export; else the engine's id. Does not block."""
        return self._note(engine_id).id or engine_id

    def all(self) -> list[Image]:
        """All images. One that someone has given another name on the machine is theirs."""
        images = self.engine.all()
        for image in images:
            note = self._note(image.engine_id)
            image.id = note.id or image.id or image.engine_id
            image.is_managed = bool(note.used_at_s) and all(one in note.names or digest_in(one) for one in image.names)
        return images

    def used_at_s(self, image: Image) -> float:
        """When a managed image came, or was last seen in use."""
        return self._note(image.engine_id).used_at_s

    def manage(self, name: str) -> None:
        """Note that the cluster uses this image now, and that it brought the image here under this name or id."""
        with self._changing(self.get(name).engine_id) as note:
            note.used_at_s = time.time()
            if not digest_in(name):
                note.names = sorted({*note.names, listed_name(name)})

    def name(self, image_id: str, name: str) -> None:
        """Give an image a name. One that it has already does not become the cluster's."""
        image = self.get(image_id)
        is_new = name != image_id and listed_name(name) not in image.names
        if is_new:
            self.engine.tag(image.engine_id, name)
        if self._note(image.engine_id).used_at_s:
            self.manage(name if is_new else image.engine_id)

    def remove(self, image: Image, used_at_s: float) -> bool:
        """Remove an image that `all` listed, unless its names or its last use have changed; whether it is gone."""
        now = self.engine.inspect(image.engine_id)
        if now is not None and (now.names != list(image.names) or self.used_at_s(image) != used_at_s):
            return False
        self.engine.remove(image)
        return True

    def discard(self, image_id: str, unless_in: str) -> None:
        """Remove all that came of an image that has no name, unless the image named `unless_in` has its layers."""
        shutil.rmtree(self.incoming / image_id, ignore_errors=True)
        image, named = self.find(image_id), self.engine.inspect(unless_in)
        if image is None or image.names:
            return
        if named is not None and not named.layers:  # the engine lists none for a hollow image
            is_confirmed = self.id_of(named) == image_id
        else:
            is_confirmed = named is not None and named.layers == image.layers
        if not is_confirmed:
            self.engine.remove(Image(engine_id=image.engine_id))

    def forget_removed(self) -> None:
        """Drop the notes of images that are gone; the file follows with the next change."""
        for engine_id in {*self._notes.copy(), *self._blobs.copy()}:
            if self.engine.inspect(engine_id) is None:
                with self._lock:
                    self._notes.pop(engine_id, None)
                    self._blobs.pop(engine_id, None)

    def prepare(self, config: bytes, sizes: Mapping[str, int], folder: Path) -> Prepared:
        """Make a folder for the layers that `load` needs."""
        layers = layers_of(config)
        images = filter(None, (self.engine.inspect(one.engine_id) for one in self.engine.all()))
        base = max(images, key=lambda one: _in_common(one.layers, layers), default=None)
        shared = _in_common(base.layers, layers) if base else 0
        needed, present = layers[shared:], {}
        if base and shared and self.engine.storage().is_containerd:
            blobs = self._blobs_of(base)
            present = {digest: blobs[digest] for digest in layers[:shared] if digest in blobs}
            needed = [digest for digest in layers if digest not in present]
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self.require_room_for(sum(sizes[digest] for digest in set(needed)))
        return Prepared({digest: folder / digest for digest in needed}, present)

    def _blobs_of(self, image: Inspected) -> dict[str, Blob]:
        """Its layers in the containerd store; none if it cannot be exported."""
        if image.engine_id not in self._blobs:
            try:
                with self._saved(image) as saved:
                    self._blobs[image.engine_id] = saved.blobs()
            except (CallError, EngineError, OSError) as error:
                log.info("the layers of an image cannot be reused", image=image.engine_id, error=str(error))
        return self._blobs.get(image.engine_id, {})

    def require_room_for(self, size_bytes: int) -> None:
        """Raise CallError unless layers of this size can be received and loaded."""
        require_room(self.incoming, size_bytes)
        storage = self.engine.storage()
        if folder := storage.content_folder or storage.folder:  # the engine copies the archive, then unpacks it
            is_same_disk = on_machine(folder).stat().st_dev == self.incoming.stat().st_dev
            require_room(on_machine(folder), size_bytes * (3 if is_same_disk else 2))

    def load(self, config: bytes, folder: Path, prepared: Prepared) -> None:
        """Load an image from a folder that `prepare` made, and that now has the missing layers; then remove that."""
        if self.engine.storage().is_containerd:
            blobs = prepared.present | {digest: Blob.of_layer(path) for digest, path in prepared.missing.items()}
            engine_id = self.engine.load(loadable_layout(config, prepared.missing, blobs))
            self._blobs[engine_id] = {digest: blobs[digest] for digest in layers_of(config)}
        else:
            engine_id = self.engine.load(loadable(config, prepared.missing))
        shutil.rmtree(folder, ignore_errors=True)
        with self._changing(engine_id) as note:
            note.id, note.used_at_s = digest_of(config), time.time()

    def open(self, image_id: str, stack: contextlib.ExitStack) -> tuple[Overlay2Image | SavedImage, ImageManifest]:
        """An image whose layers can be read until the stack is closed."""
        image, storage = self._whole(self.get(image_id)), self.engine.storage()
        if storage.folder and not storage.is_containerd:
            with contextlib.suppress(OSError):  # another storage driver
                direct = Overlay2Image(on_machine(storage.folder), image.engine_id)
                return direct, direct.manifest()
        with contextlib.ExitStack() as attempt:
            saved = attempt.enter_context(self._saved(image))
            manifest = saved.manifest()
            stack.enter_context(attempt.pop_all())
        return saved, manifest

    @contextlib.contextmanager
    def _saved(self, image: Inspected) -> Iterator[SavedImage]:
        self._exports.mkdir(mode=0o700, parents=True, exist_ok=True)
        require_room(self._exports, image.size_bytes)
        path = self._exports / new_id()
        try:
            with path.open("wb") as file:
                file.writelines(self.engine.save(image.engine_id))
            yield SavedImage(path)
        finally:
            path.unlink(missing_ok=True)

    def _note(self, engine_id: str) -> _Note:
        return self._notes.get(engine_id) or _Note()

    @contextlib.contextmanager
    def _changing(self, engine_id: str) -> Iterator[_Note]:
        with self._lock:
            yield self._notes.setdefault(engine_id, _Note())
            try:
                self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                write_private(self._file, json.dumps(self._notes, default=asdict).encode(), durable=False)
            except OSError as error:
                log.warning("the notes on images could not be saved", error=str(error))


class Export:
    """An image for the nodes that read it at the same time. It is opened with the first read."""

    def __init__(self, store: ImageStore, image_id: str) -> None:
        self.readers = 0
        self._store, self._image_id = store, image_id
        self._opened: tuple[Overlay2Image | SavedImage, ImageManifest] | None = None
        self._stack = contextlib.ExitStack()
        self._lock = threading.Lock()

    def read(self, part: str, offset: int) -> Generator[bytes, None, None]:
        """The manifest or a layer (`transfers.sender.Read`)."""
        try:
            with self._lock:
                image, manifest = self._opened = self._opened or self._store.open(self._image_id, self._stack)
        except EngineError as error:
            raise OSError(str(error).rstrip(".")) from error
        yield from [manifest.SerializeToString()[offset:]] if part == MANIFEST else image.layer(part, offset)

    def close(self) -> None:
        """Free the disk that it takes; blocks."""
        with self._lock:
            self._stack.close()


def _in_common(ours: Sequence[str], theirs: Sequence[str]) -> int:
    """How many of their lowest layers two images share: an engine reuses a layer only on top of the same ones."""
    return sum(takewhile(bool, map(str.__eq__, ours, theirs)))
