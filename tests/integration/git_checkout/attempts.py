"""Attempts against a manager that only records what it is sent."""

# ruff: noqa: N802 - the names of RPCs

import contextlib
from pathlib import Path

import grpc
from swarm_api import builds_pb2, builds_pb2_grpc, control_pb2, control_pb2_grpc
from swarm_api.releases import RELEASE
from swarm_manager.git_checkout import Remote, deploy_head

POINTER = f"version https://git-lfs.github.com/spec/v1\noid sha256:{'0' * 64}\nsize 8\n"
WEB = "services:\n  web:\n    image: web\n"


def over_ssh(server, **changes):
    return Remote(
        **{"url": server.ssh_url, "login": server.deploy_key.encode(), "host_keys": server.host_key} | changes
    )


def over_https(server, **changes):
    return Remote(**{"url": server.https_url, "login": server.token.encode()} | changes)


def processes_of(*groups):
    """Return the folders in /proc of the living processes that have one of these groups."""
    found = []
    for folder in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            status = status_of(folder)
            if int(status["Gid"][0]) in groups and status["State"][0] != "Z":
                found.append(folder)
    return found


def status_of(process):
    lines = (line.partition(":") for line in (process / "status").read_text().splitlines())
    return {name: values.split() for name, _, values in lines}


class Attempt(control_pb2_grpc.ControlServicer, builds_pb2_grpc.BuildsServicer):
    """One call of `deploy_head`, and the manager behind its socket."""

    def __init__(self):
        self.commits = []
        self.log = ""
        self.requests = []
        self.builds = []
        self.folder = None

    async def run(self, remote, path="", variables=None):
        return await deploy_head(remote, "shop", path, variables or {}, self._serve, self._on_commit, self._on_output)

    async def while_deploying(self, context):
        """Do nothing. Tests replace this, to look at the process that waits for the answer."""

    async def GetAccess(self, request, context):
        return control_pb2.GetAccessResponse(cluster_version=str(RELEASE))

    async def DeployStack(self, request, context):
        await self.while_deploying(context)
        request.ClearField("request_id")
        self.requests.append(request)
        change = control_pb2.StackChange(name="shop_web", action=control_pb2.StackChange.ACTION_CREATED)
        return control_pb2.DeployStackResponse(changes=[change])

    async def BuildImage(self, requests, context):
        async for request in requests:
            if request.HasField("start"):
                self.builds.append(request.start)
            elif not request.context:
                break
        yield builds_pb2.BuildImageResponse(node="node1")
        yield builds_pb2.BuildImageResponse(output="Step 1 of 1\n")
        yield builds_pb2.BuildImageResponse(digest="sha256:" + "a" * 64)

    async def NoteImage(self, request, context):
        return builds_pb2.NoteImageResponse()

    @contextlib.asynccontextmanager
    async def _serve(self, socket):
        self.folder = socket.parent
        server = grpc.aio.server()
        control_pb2_grpc.add_ControlServicer_to_server(self, server)
        builds_pb2_grpc.add_BuildsServicer_to_server(self, server)
        server.add_insecure_port(f"unix:{socket}")
        await server.start()
        try:
            yield
        finally:
            await server.stop(None)

    async def _on_commit(self, commit, subject):
        self.commits.append((commit, subject))

    def _on_output(self, text):
        self.log += text
