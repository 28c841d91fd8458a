"""What the routes of images, builds and containers ask the door about an image."""

from collections.abc import AsyncGenerator

from swarm_api.images_pb2 import InspectImageRequest, SpreadImageRequest

from swarm_manager.errors import RefusedError
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.rpcs import IMAGES
from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.images import image_json

#: Pulls and builds are for a service, whose name decides on permissions, logins and policy. Clients name none.
ANY_SERVICE = "docker"


async def find_image(call: Call, name: str) -> Json:
    """Return an engine's description of an image that a node has."""
    with not_found_as(f"No such image: {name}"):
        return image_json(await call.ask(IMAGES.InspectImage, InspectImageRequest(name=name)))


async def spread(call: Call, name: str, image_id: str) -> AsyncGenerator[Json]:
    """Give an image a name on all nodes that are ready, and yield the progress."""
    failures = []
    async with call.stream(IMAGES.SpreadImage, SpreadImageRequest(name=name, id=image_id)) as answers:
        async for answer in answers:
            if answer.error:
                failures.append(f"{answer.node} ({answer.error.rstrip('.')})")
            elif answer.foreign_platform:
                yield {"id": answer.node, "status": f"Copied, but cannot run {answer.foreign_platform}"}
            else:
                yield {"id": answer.node, "status": "Copied" if answer.is_done else answer.text}
    if failures:
        raise RefusedError(f"The image {name} is not on {', '.join(sorted(failures))}; run the command again")


async def name_image(call: Call, name: str, image_id: str) -> None:
    """Give an image a name on all nodes that are ready."""
    async for _ in spread(call, name, image_id):
        pass
