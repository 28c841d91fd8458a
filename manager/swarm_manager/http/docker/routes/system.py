"""What clients ask first: ping, version and info."""

import platform
import time

from aiohttp import web
from swarm_api.control_pb2 import GetClusterRequest, GetInfoRequest, ListRequest
from swarm_api.releases import VERSION

from swarm_manager.http.docker.answers import Response, json_answer
from swarm_manager.http.docker.call import Call
from swarm_manager.http.docker.errors import no_such
from swarm_manager.http.docker.routing import Routes
from swarm_manager.http.docker.rpcs import CONTROL
from swarm_manager.http.docker.swarm_lookups import unless_denied
from swarm_manager.http.docker.translate.info import info_json
from swarm_manager.http.docker.translate.swarm_objects import cluster_json
from swarm_manager.http.docker.translate.times import format_ns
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


@routes.get("/info", differs="Sums up the cluster, and counts its tasks as containers. Has no settings of engines.")
async def info(call: Call) -> Response:
    """Describe the cluster as one engine."""
    found = await call.ask(CONTROL.GetInfo, GetInfoRequest(stale=True))
    nodes = (await call.ask(CONTROL.ListNodes, ListRequest(stale=True))).nodes
    machine = {
        "Architecture": platform.machine(),
        "KernelVersion": platform.release(),
        "SystemTime": format_ns(time.time_ns()),
    }
    cluster = None
    with unless_denied():
        cluster = cluster_json((await call.ask(CONTROL.GetCluster, GetClusterRequest(stale=True))).cluster)
    return json_answer(info_json(found, nodes, cluster) | machine)


@routes.get("/plugins/{name:.+}/json", differs="Finds none: plugins belong to the engine of each node.")
async def inspect_plugin(call: Call) -> Response:
    """Find no plugin. `docker inspect` tries each kind of object, and stops at any other error."""
    raise no_such("plugin", call.path("name"))
