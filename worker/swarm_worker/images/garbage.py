"""Removes images that the cluster brought to this node, and that nothing needs any more."""

import shutil
import time
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from pathlib import Path

import structlog
from swarm_api.images.image_names import all_names
from swarm_api.images_pb2 import Image

from swarm_worker.images.store import ImageStore, in_thread
from swarm_worker.tasks.runtime import RefusedError

GRACE_S = 3600.0  # for the deploy that follows a push or a build, and the attempt that resumes a download

#: Returns some of the names and ids that it is given.
Ask = Callable[[list[str]], Awaitable[Collection[str]]]

log = structlog.get_logger(__name__)


async def collect(
    store: ImageStore, kept_of: Ask, max_age_s: float, limit_bytes: int, awaited_of: Ask | None = None
) -> None:
    """Remove garbage once. `kept_of` and `awaited_of` ask the managers; if they raise, no image is removed."""
    await in_thread(_sweep, store.incoming)
    await in_thread(store.forget_removed)
    managed = [image for image in await in_thread(store.all) if image.is_managed]
    kept = await kept_of([name for image in managed for name in all_names(image)]) if managed else ()
    unused, used_at_s = [], {image.engine_id: store.used_at_s(image) for image in managed}
    for image in managed:
        if image.has_containers or any(name in kept for name in all_names(image)):
            await in_thread(store.manage, image.engine_id)
        else:
            unused.append((time.time() - used_at_s[image.engine_id], image))
    names = [name for _, image in unused for name in all_names(image)]
    awaited = await awaited_of(names) if awaited_of and names else ()
    for image in garbage(unused, max_age_s, limit_bytes, awaited):
        try:
            if await in_thread(store.remove, image, used_at_s[image.engine_id]):
                log.info("unused image removed", id=image.id, names=list(image.names))
        except RefusedError as error:
            log.info("unused image stays", id=image.id, reason=str(error))


def garbage(
    unused: Sequence[tuple[float, Image]], max_age_s: float, limit_bytes: int, awaited: Collection[str] = ()
) -> Iterator[Image]:
    """Of images with the seconds since their last use, the oldest: until none is too old, and the rest fit.

    Those that a deploy will take, as after `down`, are never too old, and are the last to make room.
    """

    def is_awaited(image: Image) -> bool:
        return any(name in awaited for name in all_names(image))

    total_bytes = sum(image.size_bytes for _, image in unused)
    for age_s, image in sorted(unused, key=lambda one: (is_awaited(one[1]), -one[0])):
        is_too_old = age_s > max_age_s and not is_awaited(image)
        if is_too_old or (total_bytes > limit_bytes and age_s > GRACE_S):
            total_bytes -= image.size_bytes
            yield image


def _sweep(incoming: Path) -> None:
    for folder in incoming.glob("*"):
        if all(path.stat().st_mtime < time.time() - GRACE_S for path in (folder, *folder.iterdir())):
            shutil.rmtree(folder, ignore_errors=True)
