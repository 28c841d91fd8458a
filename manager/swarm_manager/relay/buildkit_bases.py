"""Gets the base images of a client's Dockerfile to the builder, which would otherwise ask only a registry."""

import asyncio
import json
import secrets
from collections.abc import Mapping
from contextlib import aclosing

from google.protobuf.message import Message
from swarm_api.buildkit_pb2 import Data, GatewayResult, GatewaySolve, Operation, ReadFile
from swarm_api.builds_pb2 import BuildKitCall, BuildStart, CallBuildKitRequest, CallBuildKitResponse
from swarm_api.files.user_text import characters
from swarm_api.images.image_names import digest_of, listed_name, parse_image, spare_name
from swarm_api.images_pb2 import FindImageResponse
from swarm_api.objects_pb2 import Node
from swarm_api.spec.validation_container import image_problems

from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, serialized
from swarm_manager.relay import image_sources as sources
from swarm_manager.relay.build_inputs import MAX_BASE_IMAGES, bring_base, version_of
from swarm_manager.relay.buildkit_calls import GATEWAY, only_request
from swarm_manager.relay.registries import working_nodes

_MAX_DOCKERFILE_BYTES = 64 * 1024
_ARGUMENT = "build-arg:"


async def supply_bases(view: View, nodes: NodeCalls, builder: Node, start: BuildKitCall, solve: GatewaySolve) -> None:
    """Have the builder fetch the bases that other nodes have. Point `solve` at those that get another name there."""
    options = solve.options
    is_remote = "context" in options and "dockerfilekey" not in options
    if not solve.frontend or is_remote or options.get("image-resolve-mode") == "pull":
        return
    text = await _read_dockerfile(nodes, builder, start, options)
    for base in await asyncio.to_thread(_bases_in, text, options):
        if "@" in base or any(image_problems(base)):
            continue
        name = listed_name(base)
        replacement = f"context:{name.removesuffix(':latest')}"
        if replacement in options:
            continue
        local_name = await _supply(view, nodes, builder, name)
        if local_name != name:
            options[replacement] = f"docker-image://{local_name}"


def _bases_in(text: str, options: Mapping[str, str]) -> list[str]:
    from swarm_api.project.dockerfile import Dockerfile

    arguments = {key.removeprefix(_ARGUMENT): value for key, value in options.items() if key.startswith(_ARGUMENT)}
    return sorted(Dockerfile(text, arguments).images_of(options.get("target", "")))[:MAX_BASE_IMAGES]


async def _supply(view: View, nodes: NodeCalls, builder: Node, name: str) -> str:
    """Return the name of a base on the builder. As for a task, managers count first, then a registry, then workers."""
    peers = [node for node in working_nodes(view) if node.description.platform == builder.description.platform]
    claims = await sources.survey(nodes, {builder.id, *(node.id for node in peers if sources.is_manager(node))}, name)
    if not any(claims.values()):
        claims = await sources.survey(nodes, [node.id for node in peers], name)
    found = sources.judge(view, name, claims, [node.id for node in peers])
    if found.trust == FindImageResponse.TRUST_NONE or claims.get(builder.id) == found.id:
        return name
    if found.trust == FindImageResponse.TRUST_WORKERS:
        lookup = BuildStart()
        lookup.registries.add(host=parse_image(name).registry)
        if await version_of(nodes, lookup, builder, name):
            return name
        name = spare_name(name)  # a builder that is a manager would vouch for the plain name
    await bring_base(view, nodes, builder, name, found.id, claims)
    return name


async def _read_dockerfile(nodes: NodeCalls, builder: Node, start: BuildKitCall, options: Mapping[str, str]) -> str:
    """Have BuildKit get the Dockerfile from the client. If that fails, the text is empty, and the build says why."""

    async def ask(method: str, request: Message) -> bytes:
        first = CallBuildKitRequest(start=start)
        first.start.method = GATEWAY + method
        async with aclosing(nodes.call(builder.id, "CallBuildKit", serialized(first, only_request(request)))) as call:
            return CallBuildKitResponse.FromString(await anext(call, b"")).message

    path = options.get("filename", "Dockerfile")
    solved = GatewayResult.FromString(await ask("Solve", _client_file(path, options)))
    read = ReadFile(reference=solved.result.reference.id, path=path)
    read.range.length = _MAX_DOCKERFILE_BYTES
    return characters(Data.FromString(await ask("ReadFile", read)).data, "replace")


def _client_file(path: str, options: Mapping[str, str]) -> GatewaySolve:
    """Return the request for a file in the client's folder of the Dockerfile."""
    folder = options.get("dockerfilekey", "dockerfile")
    attributes = {"local.followpaths": json.dumps([path]), "local.unique": secrets.token_hex(8), "local.differ": "none"}
    if session := options.get(f"local-sessionid:{folder}"):
        attributes["local.session"] = session
    source = Operation(source=Operation.Source(url=f"local://{folder}", attributes=attributes)).SerializeToString()
    result = Operation(inputs=[Operation.Input(digest=digest_of(source))]).SerializeToString()
    solve = GatewaySolve(returns_result=True, returns_reference=True)
    solve.definition.operations.extend([source, result])
    solve.definition.metadata[digest_of(source)].description["llb.customname"] = "[internal] look for bases on nodes"
    return solve
