"""What the daemon's local API says when the operating system refuses something."""

import errno

import grpc
import pytest
from swarm_api.node_pb2 import InitRequest
from swarm_api.node_pb2_grpc import NodeControlStub
from swarm_worker.config import Config
from swarm_worker.node.control import serve
from swarm_worker.node.lifecycle import NodeLifecycle


async def test_an_error_of_the_system_comes_with_what_was_being_done(tmp_path):
    def fail(*_):
        raise OSError(errno.EROFS, "Read-only file system", "/var/lib/x")

    server = await serve(NodeLifecycle(Config(state_dir=tmp_path), fail, fail, fail), tmp_path / "s")
    try:
        async with grpc.aio.insecure_channel(f"unix:{tmp_path}/s") as channel:
            with pytest.raises(grpc.aio.AioRpcError) as raised:
                await NodeControlStub(channel).Init(InitRequest())
    finally:
        await server.stop(0)
    assert raised.value.details().startswith("The cluster could not be made (/var/lib/x: Read-only file system)")
