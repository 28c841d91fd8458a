"""Images: list, inspect, pull, tag, remove, and what registries say."""

from collections.abc import AsyncGenerator, AsyncIterator
from http import HTTPStatus

from swarm_api.builds_pb2 import NoteImageRequest
from swarm_api.images.image_archive import PIECE_BYTES
from swarm_api.images.image_names import DOCKER_HUB, listed_name, parse_image, pinned_name, registry_host
from swarm_api.images_pb2 import ImportImageRequest, InspectImageRequest, RemoveImagesRequest
from swarm_api.registries_pb2 import CheckLoginRequest, ResolveImageRequest
from swarm_api.spec.validation_container import image_problems
from swarm_api.types_pb2 import RegistrySource

from swarm_manager.errors import BadRequestError, RefusedError
from swarm_manager.http.docker.answers import Response, empty_answer, json_answer, progress_answer
from swarm_manager.http.docker.call import Call, not_found_as
from swarm_manager.http.docker.errors import not_served
from swarm_manager.http.docker.images import find_image, name_image, spread
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import BUILDS, IMAGES, REGISTRIES
from swarm_manager.http.docker.service_logins import registry_auth
from swarm_manager.http.docker.storage import node_images
from swarm_manager.http.docker.translate.fields import Fields, Json
from swarm_manager.http.docker.translate.images import FILTERS, filtered, history_json, image_summaries, versioned

routes = Routes()


@routes.get("/images/json", differs="Lists the images of all nodes that answer, without intermediate ones.")
async def list_images(call: Call) -> Response:
    """List the images that pass the filters."""
    filters = call.filters(*FILTERS)
    summaries = image_summaries(await node_images(call))
    return json_answer(filtered(summaries, filters, filters.values("reference") + call.texts("filter")))


@routes.get("/images/{name:.+}/json", differs="A node that has the image answers, a manager if possible.")
async def inspect_image(call: Call) -> Response:
    """Describe an image."""
    return json_answer(await find_image(call, call.path("name")))


@routes.get("/images/{name:.+}/history", differs="A node that has the image answers, a manager if possible.")
async def image_history(call: Call) -> Response:
    """List the steps that made an image, the last one first."""
    request = InspectImageRequest(name=call.path("name"), history=True)
    with not_found_as(f"No such image: {request.name}"):
        return json_answer(history_json(await call.ask(IMAGES.InspectImage, request)))


@routes.post(
    "/images/create", differs="A manager pulls one tag for its platform, and all nodes get it. No import of a URL."
)
async def pull_image(call: Call) -> Response:
    """Bring an image from its registry to all nodes."""
    if call.text("fromSrc"):
        return await progress_answer(call, _import_files(call))
    name = listed_name(versioned(call.text("fromImage"), call.text("tag")))

    async def progress() -> AsyncGenerator[Json]:
        request = ResolveImageRequest(image=name, pull=True, login=_login(registry_auth(call)))
        resolved = await call.ask(REGISTRIES.ResolveImage, request)
        digest = resolved.digest
        request.login.host = parse_image(name).registry
        for service in resolved.note_for:  # first, because only the note shows the image to a team
            note = NoteImageRequest(service=service, image=name, digest=digest, login=request.login)
            await call.ask(BUILDS.NoteImage, note)
        image = await find_image(call, pinned_name(name, digest))
        platform = f"{image['Os']}/{image['Architecture']}"
        if not set(call.text("platform", platform).split("/")[:2]) <= set(platform.split("/")):
            raise RefusedError(f"The managers pull for {platform} only; use 'docker load' for another platform")
        yield {"status": f"Digest: {digest}"}
        if not resolved.note_for:
            async for message in spread(call, pinned_name(name, digest) if "@" in name else name, image["Id"]):
                yield message
        yield {"status": f"Status: Downloaded image for {name}"}

    return await progress_answer(call, progress())


@routes.post("/images/{name:.+}/tag", differs="All nodes get the image.")
async def tag_image(call: Call) -> Response:
    """Give an image another name."""
    name = _new_name(call)
    await name_image(call, name, (await find_image(call, call.path("name")))["Id"])
    return empty_answer(HTTPStatus.CREATED)


@routes.delete("/images/{name:.+}", differs="Removes it from all nodes. The image of a service or container stays.")
async def remove_image(call: Call) -> Response:
    """Remove a name, and the image if it has no other."""
    name = call.path("name")
    image = await find_image(call, name)
    request = RemoveImagesRequest(names=[name], force=call.flag("force"))
    async with call.stream(IMAGES.RemoveImages, request) as answers:
        removals = [removal async for removal in answers if removal.image]
    for removal in removals:
        if problem := removal.refusal or next((node.problem for node in removal.nodes if node.problem), ""):
            raise RefusedError(problem)
    untagged = [listed_name(name)] if listed_name(name) in image["RepoTags"] else image["RepoTags"]
    deleted = [{"Deleted": image["Id"]}] if untagged == image["RepoTags"] else []
    return json_answer([*({"Untagged": tag} for tag in untagged), *deleted])


@routes.post("/auth", differs="Checks a name and a password, and returns no token.")
async def check_login(call: Call) -> Response:
    """Ask a registry whether it accepts a login."""
    await call.ask(REGISTRIES.CheckLogin, CheckLoginRequest(login=_login(await call.body())))
    return json_answer({"Status": "Login Succeeded", "IdentityToken": ""})


async def _import_files(call: Call) -> AsyncGenerator[Json]:
    """Make an image of the archive in the body, and yield its id."""
    if call.text("fromSrc") != "-":
        raise not_served("the import of a URL", "download the archive, and import the file")
    name = _new_name(call) if call.text("repo") else ""

    async def requests() -> AsyncIterator[ImportImageRequest]:
        yield ImportImageRequest(
            changes=call.texts("changes"), comment=call.text("message"), platform=call.text("platform")
        )
        async for chunk in call.chunks():
            for offset in range(0, len(chunk), PIECE_BYTES):
                yield ImportImageRequest(data=chunk[offset : offset + PIECE_BYTES])
        yield ImportImageRequest(is_last=True)

    image = await call.ask(IMAGES.ImportImage, requests())
    if name:
        await name_image(call, name, image.id)
    yield {"status": image.id}


def _new_name(call: Call) -> str:
    name = versioned(call.text("repo"), call.text("tag"))
    if any(image_problems(name)):
        raise BadRequestError(f"invalid reference format: {name!r} is not a name such as registry.example.com/web:1")
    return name


def _login(auth: Fields) -> RegistrySource:
    host = registry_host(auth.text("serveraddress") or DOCKER_HUB)
    return RegistrySource(host=host, username=auth.text("username"), password=auth.text("password"))
