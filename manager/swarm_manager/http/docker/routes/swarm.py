"""The cluster's settings, join tokens and unlock key."""

from http import HTTPStatus

from swarm_api.control_pb2 import (
    GetClusterRequest,
    GetJoinTokensRequest,
    GetUnlockKeyRequest,
    UpdateClusterRequest,
)
from swarm_api.ids import new_id

from swarm_manager.http.docker.answers import Response, empty_answer, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import based_on, conflicts_out_of_sequence, unless_denied
from swarm_manager.http.docker.translate.swarm_objects import CLUSTER_SPEC, cluster_json
from swarm_manager.http.docker.translate.tables import read

routes = Routes()


@routes.get(
    "/swarm",
    differs="The join tokens are for `swarm-cli join`, and end within a day. Callers who may not see them get none.",
)
async def inspect_swarm(call: Call) -> Response:
    """Describe the cluster."""
    cluster = (await call.ask(CONTROL.GetCluster, GetClusterRequest())).cluster
    tokens = {"Worker": "", "Manager": ""}
    with unless_denied():
        found = (await call.ask(CONTROL.GetJoinTokens, GetJoinTokensRequest())).tokens
        tokens = {"Worker": found.worker, "Manager": found.manager}
    return json_answer(cluster_json(cluster) | {"JoinTokens": tokens})


@routes.post("/swarm/update", differs="Refuses `Raft`, `TaskDefaults` and all of `CAConfig` but `NodeCertExpiry`.")
async def update_swarm(call: Call) -> Response:
    """Change the settings that the request has, and rotate tokens or the unlock key."""
    body = await call.body()
    spec = (await call.ask(CONTROL.GetCluster, GetClusterRequest())).cluster.spec
    read({name: row for name, row in CLUSTER_SPEC.items() if body.has(name)}, body, spec)
    body.refuse_unread("Raft", "TaskDefaults", "ExternalCAs", "SigningCACert", "SigningCAKey", "ForceRotate")
    request = UpdateClusterRequest(
        version=based_on(call),
        spec=spec,
        rotate_worker_token=call.flag("rotateWorkerToken"),
        rotate_manager_token=call.flag("rotateManagerToken"),
        rotate_unlock_key=call.flag("rotateManagerUnlockKey"),
        request_id=new_id(),
    )
    with conflicts_out_of_sequence():
        await call.ask(CONTROL.UpdateCluster, request)
    return empty_answer(HTTPStatus.OK)


@routes.get("/swarm/unlockkey", differs="The key is for `swarm-cli unlock`.")
async def unlock_key(call: Call) -> Response:
    """Return the key of autolock."""
    return json_answer({"UnlockKey": (await call.ask(CONTROL.GetUnlockKey, GetUnlockKeyRequest())).unlock_key})
