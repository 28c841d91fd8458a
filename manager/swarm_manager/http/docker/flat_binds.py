"""Refuses a bind with `NonRecursive`, which would show more of the node than its user has asked for."""

from swarm_api.control_pb2 import GetClusterRequest
from swarm_api.releases import Release, cluster_version

from swarm_manager.errors import BadRequestError
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import unless_denied
from swarm_manager.http.docker.translate.fields import Fields


async def refuse_flat_binds(call: Call, body: Fields) -> None:
    """Raise BadRequestError for such a bind from cluster version 0.8 on. The body must have been translated."""
    if not any(path.lower().endswith(".bindoptions.nonrecursive") for path in body.unread()):
        return
    with unless_denied():
        found = await call.ask(CONTROL.GetCluster, GetClusterRequest(stale=True))
        if cluster_version(found.cluster) < Release(0, 8):
            return
    raise BadRequestError(
        "NonRecursive has no effect here, so containers would also see the file systems that are mounted below the "
        "path; mount the folders that they need one by one, and remove the option."
    )
