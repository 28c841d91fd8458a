"""The client's requests about images on the nodes."""

import queue
from collections.abc import Callable, Iterable, Iterator

import grpc

from swarm_api.client.channel import ManagerConnection, answers_of, broken_stream
from swarm_api.images_pb2 import CopyImageRequest, CopyImageResponse, ImageOnNode, LoadImageRequest, RemoveImageRequest
from swarm_api.images_pb2_grpc import ImagesStub


class Images:
    """Images on the nodes, which need no registry: managers relay them."""

    def __init__(self, connection: ManagerConnection) -> None:
        self._connection = connection

    def load(self, image: ImageOnNode, data: Callable[[], Iterable[bytes]]) -> bool:
        """Put an image into a node's engine; whether the node lacked it.

        `data` is called only then, on another thread, for what `docker save` writes, in parts of at most 512 KiB.
        """
        verdicts: queue.Queue[bool] = queue.Queue()

        def requests() -> Iterator[LoadImageRequest]:
            yield LoadImageRequest(image=image)
            if verdicts.get():
                yield from (LoadImageRequest(data=part) for part in data())

        was_lacking = False
        try:
            for answer in self._stub().LoadImage(requests()):
                was_lacking = was_lacking or answer.is_lacking
                verdicts.put(answer.is_lacking)
        except grpc.RpcError as error:
            raise broken_stream(error) from None
        finally:
            verdicts.put(False)
        return was_lacking

    def copy(self, image: ImageOnNode, node_ids: Iterable[str] = ()) -> Iterator[CopyImageResponse]:
        """Copy an image from its node to others, by default to all that are ready; an answer when each is done."""
        yield from answers_of(self._stub().CopyImage(CopyImageRequest(image=image, node_ids=node_ids)))

    def remove(self, image: ImageOnNode) -> None:
        """Remove an image from a node, if it is there; PreconditionError when a service or a container uses it."""
        self._connection.call_on(lambda channel: ImagesStub(channel).RemoveImage, RemoveImageRequest(image=image))

    def _stub(self) -> ImagesStub:
        return ImagesStub(self._connection.channel(self._connection.current()))
