"""What nodes answer when the manager calls them. All have the same images, and lose no data."""
# ruff: noqa: N802 - the names of calls

from collections import Counter, deque

from swarm_api.images.image_names import digest_in, digest_of, id_bytes, pinned_name
from swarm_api.images_pb2 import ImageOnNode
from swarm_api.node_backups_pb2 import SnapshotProgress, StoreSnapshotRequest
from swarm_api.node_images_pb2 import ImageSnapshotRequest
from swarm_api.node_readings_pb2 import ProbeRoutesRequest, ProbeRoutesResponse
from swarm_api.node_restores_pb2 import RestoreProgress
from swarm_api.node_volumes_pb2 import IdentifyDataRequest, IdentifyDataResponse
from swarm_api.objects_pb2 import ReportedImage
from swarm_api.registries_pb2 import ResolveImageResponse


class Engines:
    """A call without a method here gets an empty answer."""

    def __init__(self, outside):
        self.images = deque(maxlen=5)
        self.calls = Counter()
        self._outside = outside

    def build(self, name, content):
        """Make an image, and return its id."""
        digest = digest_of(content.encode())
        self.images.append(ReportedImage(id=id_bytes(digest), names=[pinned_name(name, digest)]))
        return digest

    async def call(self, _node_id, method, requests, *_):
        self.calls[method] += 1
        request = await anext(requests)
        yield getattr(self, method)(request).SerializeToString() if hasattr(self, method) else b""

    def ResolveImage(self, _raw):
        return ResolveImageResponse(digest=digest_of(b"public"))

    def LookUpImage(self, raw):
        wanted = digest_in(ImageOnNode.FromString(raw).name)
        is_there = any(wanted == digest_in(image.names[0]) for image in self.images)
        return ImageOnNode(id=wanted if is_there else "")

    def StoreImage(self, raw):
        return self._outside.store(ImageSnapshotRequest.FromString(raw).repository)

    def StoreSnapshot(self, raw):
        request = StoreSnapshotRequest.FromString(raw)
        snapshot = self._outside.store(request.repository)
        snapshot.is_dump = request.HasField("dump")
        return SnapshotProgress(is_complete=True, snapshot=snapshot)

    def StageRestore(self, _raw):
        return RestoreProgress(is_complete=True)

    def VerifySnapshot(self, _raw):
        return SnapshotProgress(is_complete=True)

    def IdentifyData(self, raw):
        return IdentifyDataResponse(
            found=[{"name": name, "id": "data"} for name in IdentifyDataRequest.FromString(raw).names]
        )

    def ProbeRoutes(self, raw):
        targets = ProbeRoutesRequest.FromString(raw).targets
        return ProbeRoutesResponse(
            outcomes=[ProbeRoutesResponse.OUTCOME_REACHED] * len(targets),
            requests={target.route_id: 1 for target in targets},
        )
