"""The client's requests about images on the nodes."""

import queue
from collections.abc import Iterator
from typing import TYPE_CHECKING

from swarm_api.client.channel import ManagerConnection, answers_of
from swarm_api.images_pb2 import (
    ImageOnNode,
    ImageProgress,
    ListImagesRequest,
    NodeImages,
    RemoveImageRequest,
    SpreadImageRequest,
    UploadImageRequest,
    UploadImageResponse,
)
from swarm_api.images_pb2_grpc import ImagesStub

if TYPE_CHECKING:
    from swarm_api.images.image_archive import SavedImage


class Images:
    """Images on the nodes, which need no registry."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def list(self) -> list[NodeImages]:
        """The images of each node, by its name; a node that cannot be asked has a `problem`."""
        return sorted(answers_of(self._stub().ListImages(ListImagesRequest())), key=lambda one: one.node)

    def upload(self, image: ImageOnNode, saved: "SavedImage") -> int:
        """Send a node the layers that it lacks; how many bytes these were. `spread` gives the image its name."""
        answers: queue.Queue[UploadImageResponse] = queue.Queue()
        first, sent_bytes = UploadImageRequest(image=image, manifest=saved.manifest()), 0

        def requests() -> Iterator[UploadImageRequest]:
            nonlocal sent_bytes
            yield first
            for layer in answers.get().missing:
                for data in saved.layer(layer.digest, layer.offset):
                    sent_bytes += len(data)
                    yield UploadImageRequest(data=data)

        try:
            for answer in answers_of(self._stub().UploadImage(requests())):
                answers.put(answer)
        finally:
            answers.put(UploadImageResponse())
        return sent_bytes

    def spread(self, name: str, image_id: str = "", *, from_manager: bool = False) -> Iterator[ImageProgress]:
        """Put an image that a node has on all that are ready, under this name.

        NotFoundError when none has it; with `from_manager`, when no manager's node has it.
        """
        request = SpreadImageRequest(name=name, id=image_id, from_manager=from_manager)
        self._connection.refuse_new_feature(request)
        yield from answers_of(self._stub().SpreadImage(request))

    def remove(self, image: ImageOnNode, *, force: bool = False) -> None:
        """Remove an image from a node, if it is there.

        PreconditionError: a service or a container uses it; with `force`, stopped containers do not count.
        """
        request = RemoveImageRequest(image=image, force=force)
        self._connection.call_on(lambda channel: ImagesStub(channel).RemoveImage, request)

    def _stub(self) -> ImagesStub:
        return ImagesStub(self._connection.current_channel())
