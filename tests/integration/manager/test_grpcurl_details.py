"""grpcurl, which has Go's gRPC library and none of our files, shows an error's detail."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.unit.served_cluster import ServedCluster, Server

pytestmark = pytest.mark.integration
GRPCURL = shutil.which("grpcurl", path=f"{sys.prefix}/grpc-clients/grpcurl/bin") or shutil.which("grpcurl")


@pytest.mark.skipif(not GRPCURL, reason="Debian has no grpcurl: install it, or micromamba for scripts/setup")
def test_grpcurl_shows_the_remedy(tmp_path: Path) -> None:
    address = f"unix://{tmp_path}/m.sock"
    server = Server(ServedCluster(), address)
    command = [GRPCURL, "-plaintext", "-format-error", "-d", '{"id": "n1"}', address, "swarm.v1.Control/RemoveNode"]
    try:
        done = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
    finally:
        server.stop()
    status = json.loads(done.stderr)
    assert status["message"].startswith("Node n1 is a manager; demote it")
    (detail,) = status["details"]
    assert detail["@type"] == "type.googleapis.com/swarm.v1.ErrorDetail"
    assert detail["remedy"]["rpc"] == "UpdateNode"
