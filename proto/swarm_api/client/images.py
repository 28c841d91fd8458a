"""The client's requests about images on the nodes."""

import builtins
import queue
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING

import grpc

from swarm_api.builds_pb2 import LocateBuildRequest, LocateBuildResponse, NoteImageRequest
from swarm_api.builds_pb2_grpc import BuildsStub
from swarm_api.client.channel import ManagerConnection, answers_of, broken_stream
from swarm_api.ids import new_id
from swarm_api.images_pb2 import (
    CheckedImage,
    CheckImagesRequest,
    ImageOnNode,
    ImageProgress,
    ImageRemoval,
    ListImagesRequest,
    NodeImages,
    RemoveImageRequest,
    RemoveImagesRequest,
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

    def list(self) -> builtins.list[NodeImages]:  # from Python 3.14 on, `list` alone would be this method
        """The images of each node, by its name; a node that cannot be asked has a `problem`."""
        return sorted(answers_of(self._stub().ListImages(ListImagesRequest())), key=lambda one: one.node)

    def upload(self, image: ImageOnNode, saved: "SavedImage", *, on_node: Callable[[str], None] | None = None) -> int:
        """Send a node the layers that it lacks; how many bytes these were. `spread` gives the image its name.

        If `image` names no node, the managers choose one, and `on_node` gets its name.
        """
        self._connection.refuse_old_cluster()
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
                if on_node is not None and answer.node:
                    on_node(answer.node)
        finally:
            answers.put(UploadImageResponse())
        return sent_bytes

    def spread(self, name: str, image_id: str = "", *, from_manager: bool = False) -> Iterator[ImageProgress]:
        """Put an image that a node has on all that are ready, under this name.

        NotFoundError when none has it; with `from_manager`, when no manager's node has it.
        """
        request = SpreadImageRequest(name=name, id=image_id, from_manager=from_manager)
        self._connection.refuse_old_cluster()
        self._connection.refuse_new_feature(request)
        yield from answers_of(self._stub().SpreadImage(request))

    def remove(self, image: ImageOnNode, *, force: bool = False) -> None:
        """Remove an image from a node, if it is there.

        PreconditionError: a service or a container uses it; with `force`, stopped containers do not count.
        """
        self._connection.refuse_old_cluster()
        request = RemoveImageRequest(image=image, force=force)
        self._connection.call_on(lambda channel: ImagesStub(channel).RemoveImage, request)

    def remove_everywhere(self, request: RemoveImagesRequest) -> Sequence[ImageRemoval]:
        """Remove images from all nodes, and return what became of each. The managers go on if this program ends."""
        self._connection.refuse_old_cluster()
        return list(answers_of(self._stub().RemoveImages(request)))

    def check(self, services: Sequence[str] = ()) -> Sequence[CheckedImage]:
        """Ask registries now whether the tags of these services have moved; of all, if none is named."""
        request = CheckImagesRequest(services=services)
        self._connection.refuse_old_cluster()
        self._connection.refuse_new_feature(request)
        return list(answers_of(self._stub().CheckImages(request)))

    def note(self, service: str, image: str, digest: str, inputs: str = "") -> None:
        """Leave the digest of a build or a pull for the next deploy of a service."""
        request = NoteImageRequest(service=service, image=image, digest=digest, inputs=inputs, request_id=new_id())
        self._connection.call_on(lambda channel: BuildsStub(channel).NoteImage, request)

    def locate_build(self, service: str, image: str) -> LocateBuildResponse:
        """The digest that is noted for a service, and a node that has the image."""
        request = LocateBuildRequest(service=service, image=image)
        try:  # without a deadline: the manager gives up on a silent node
            return BuildsStub(self._connection.current_channel()).LocateBuild(request)
        except grpc.RpcError as error:
            raise broken_stream(error) from None

    def _stub(self) -> ImagesStub:
        return ImagesStub(self._connection.current_channel())
