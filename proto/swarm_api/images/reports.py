"""What a node's description says of its images."""

from collections.abc import Sequence

from swarm_api.defaults import MAX_DESCRIPTION_BYTES
from swarm_api.images.image_names import id_bytes, parse_image
from swarm_api.images_pb2 import Image
from swarm_api.objects_pb2 import ReportedImage

MAX_REPORT_BYTES = MAX_DESCRIPTION_BYTES // 8
_LARGE_ENTRY_BYTES = 1024


def report_of(image: Image) -> ReportedImage:
    """Return the entry for an image that an engine has listed."""
    names = image.names or image.digests
    # The containerd store gives every image a digest, its own id, so there it says nothing about registries.
    is_containerd = any(digest.endswith(f"@{image.engine_id}") for digest in image.digests)
    repositories = {parse_image(digest).repository for digest in image.digests}
    return ReportedImage(
        names=names,
        id=id_bytes(image.id),
        has_registry=not is_containerd and all(parse_image(name).repository in repositories for name in names),
        is_engine_id=is_containerd and image.id == image.engine_id,
    )


def may_be_cut(report: Sequence[ReportedImage]) -> bool:
    """Tell whether the node may have more images than it had room to report."""
    return sum(image.ByteSize() for image in report) > MAX_REPORT_BYTES - _LARGE_ENTRY_BYTES
