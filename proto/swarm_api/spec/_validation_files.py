"""What is wrong with a deploy's description of its project's files."""

from collections.abc import Iterator

from swarm_api.control_pb2 import DeployStackRequest
from swarm_api.spec._sent_files import ALL_NAMED
from swarm_api.spec.archives import check_tree

_MAX_OVERWRITTEN_PATHS = 100
_MAX_CHECKOUT_BYTES = 512 * 1024


def sent_file_problems(request: DeployStackRequest) -> Iterator[str]:
    """Yield a sentence for each."""
    if len(request.overwrite_files) > _MAX_OVERWRITTEN_PATHS:
        yield f"A deploy can overwrite at most {_MAX_OVERWRITTEN_PATHS} paths; name their folders."
    for path in request.overwrite_files:
        if path != ALL_NAMED and not path.startswith("/"):
            yield f"{path!r} cannot be overwritten; name the path that a container has, such as /app/config.xml."
    for folder in request.sent_folders:
        if not all(place.target.startswith("/") for place in folder.places):
            yield f"The folder {folder.name} is mounted at a relative path; begin its target with a slash."
        if folder.listing.checkout.ByteSize() > _MAX_CHECKOUT_BYTES:
            yield f"The .gitignore files of {folder.name} exceed {_MAX_CHECKOUT_BYTES // 1024} KiB; mount less."
        try:
            if folder.listing.entries:
                check_tree(folder.listing)
        except ValueError as error:
            yield f"The listed files of {folder.name} cannot be used, because {error}; upgrade the client."
