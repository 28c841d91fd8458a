"""What clients ask first: ping, version and info."""

import platform

from aiohttp import web
from swarm_api.control_pb2 import GetInfoRequest
from swarm_api.releases import VERSION

from swarm_manager.http.docker.answers import Response, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.translate.versions import ENGINE_VERSION, NEWEST, OLDEST, format_version

routes = Routes()

_ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64", "armv7l": "arm"}


@routes.get("/_ping")
@routes.head("/_ping")
async def ping(_call: Call) -> Response:
    """Answer without asking the cluster."""
    return web.Response(text="OK", headers={"Builder-Version": "1", "Swarm": "active/manager"})


@routes.get("/version", differs="`Version` is the release of Docker whose API is served; Raftswarm's is a component.")
async def version(_call: Call) -> Response:
    """Name the versions, and this manager's platform."""
    details = {
        "ApiVersion": format_version(NEWEST),
        "MinAPIVersion": format_version(OLDEST),
        "Os": "linux",
        "Arch": _ARCHITECTURES.get(platform.machine(), platform.machine()),
        "KernelVersion": platform.release(),
        "GoVersion": "",
        "GitCommit": "",
    }
    components = [
        {"Name": "Engine", "Version": ENGINE_VERSION, "Details": details},
        {"Name": "Raftswarm", "Version": VERSION},
    ]
    return json_answer(
        {"Platform": {"Name": "Raftswarm"}, "Version": ENGINE_VERSION, "Components": components} | details
    )


@routes.get("/info", differs="Describes the whole cluster.")
async def info(call: Call) -> Response:
    """Describe the cluster as one engine."""
    found = await call.ask(CONTROL.GetInfo, GetInfoRequest(stale=True))
    swarm = {"NodeID": found.node_id, "LocalNodeState": "active", "ControlAvailable": True, "Nodes": found.nodes}
    return json_answer({"ID": found.cluster_id, "Name": found.cluster_name, "OSType": "linux", "Swarm": swarm})
