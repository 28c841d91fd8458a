"""Images in Docker's form, each once however many nodes have it."""

from collections.abc import Iterable
from fnmatch import fnmatchcase

from swarm_api.images.image_names import parse_image
from swarm_api.images.listing import plain_names
from swarm_api.images_pb2 import Image, InspectImageResponse, NodeImages

from swarm_manager.http.docker.translate.fields import Fields, Json, parse_json
from swarm_manager.http.docker.translate.filters import Filters

FILTERS = ("reference", "label", "dangling")


def image_json(found: InspectImageResponse) -> Json:
    """Return the engine's description, with the id that holds on all nodes and without the cluster's own tags."""
    described = Fields(parse_json(found.engine_json, "The node's answer"))
    tags = plain_names(Image(names=described.texts("RepoTags")))
    # docker-compose 1 reads ContainerConfig, which engines dropped in API 1.45.
    return {"ContainerConfig": described.child("Config").data} | described.data | {"Id": found.id, "RepoTags": tags}


def history_json(found: InspectImageResponse) -> list[Json]:
    """Return the engine's history of an image, with its id and tags as in `image_json`."""
    listed = Fields({"History": parse_json(found.engine_json, "The node's answer")}).children("History")
    steps = [step.data | {"Tags": plain_names(Image(names=step.texts("Tags"))) or None} for step in listed]
    if steps:
        steps[0]["Id"] = found.id
    return steps


def image_summaries(nodes: Iterable[NodeImages]) -> list[Json]:
    """Return the images of all nodes, the newest first."""
    copies: dict[str, list[Image]] = {}
    for node in nodes:
        for image in node.images:
            copies.setdefault(image.id, []).append(image)
    return sorted(map(_summary, copies.values()), key=lambda summary: -summary["Created"])


def _summary(copies: list[Image]) -> Json:
    image = copies[0]
    return {
        "Id": image.id,
        "ParentId": "",
        "RepoTags": sorted({name for copy in copies for name in plain_names(copy)}),
        "RepoDigests": sorted({digest for copy in copies for digest in copy.digests}),
        "Created": image.created_at.seconds,
        "Size": image.size_bytes,
        "VirtualSize": image.size_bytes,
        "SharedSize": -1,
        "Containers": -1,
        "Labels": dict(image.labels),
    }


def filtered(summaries: list[Json], filters: Filters, references: list[str]) -> list[Json]:
    """Return the images that pass, with only those tags that match one of the references, if there are any."""
    chosen = []
    for summary in summaries:
        tags = [tag for tag in summary["RepoTags"] if _is_referred_to(tag, references or ["*"])]
        fits = filters.labels(summary["Labels"]) and filters.flag("dangling") in (None, not summary["RepoTags"])
        if fits and (tags or not references):
            chosen.append(summary | {"RepoTags": tags})
    return chosen


def _is_referred_to(tag: str, patterns: list[str]) -> bool:
    return any(fnmatchcase(name, pattern) for name in (tag, parse_image(tag).repository) for pattern in patterns)


def versioned(repository: str, version: str) -> str:
    """Return an image's name from the two parameters that have it. The version is a tag, a digest, or empty."""
    if not version:
        return repository
    return f"{parse_image(repository).repository}{'@' if ':' in version else ':'}{version}"
