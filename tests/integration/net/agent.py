"""Runs in a testbed host as the worker would: a NodeNetwork on the host's real engine, driven over stdin.

Each line in is one call (a JSON document), each line out its result. The end of stdin is the end of the worker.
"""

from __future__ import annotations

import base64
import json
import sys
import time
from pathlib import Path
from typing import Any

from swarm_api.dispatcher_pb2 import SessionMessage
from swarm_api.objects_pb2 import Task
from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.networks import DockerNetworks
from swarm_worker.net.network import NodeNetwork
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.resolv_conf import resolv_conf

STATE_DIR, RUN_DIR = Path("/var/lib/raftswarm"), Path("/run/raftswarm")
SKIPPED_S: list[float] = []


def clock() -> float:
    return time.monotonic() + sum(SKIPPED_S)


def do(network: NodeNetwork, call: dict[str, Any]) -> Any:
    if call["do"] == "apply":
        message = SessionMessage.FromString(base64.b64decode(call["message"]))
        started, used = time.monotonic(), time.process_time()
        problems = network.apply(message.set, confirmed=message.full)
        took = {"seconds": time.monotonic() - started, "cpu_s": time.process_time() - used}
        return {"problems": [str(problem) for problem in problems], **took}
    if call["do"] == "key":
        description = network.describe()
        assert not description.overlay_key_error, description.overlay_key_error
        return base64.b64encode(description.overlay_key).decode()
    if call["do"] == "resolv_conf":  # as tasks/executor.py does
        task = Task.FromString(base64.b64decode(call["task"]))
        text = resolv_conf(network.container_dns(task), task.spec.container.dns_config)
        (mount,) = TaskFiles(RUN_DIR).write_resolv_conf(task, text)
        return str(mount.source)
    if call["do"] == "skip":
        return SKIPPED_S.append(call["seconds"])
    if call["do"] == "invalidate":
        return network.invalidate()
    if call["do"] == "leave":
        return [str(problem) for problem in network.leave()]
    assert call["do"] == "ready"
    return network.ready(call["network"])


def main() -> None:
    node_id, node_address = sys.argv[1:]
    networks = DockerNetworks(DockerApi("unix:///var/run/docker.sock"))
    network = NodeNetwork(networks, node_id, node_address, STATE_DIR, RUN_DIR, clock=clock)
    for line in sys.stdin:
        print(json.dumps(do(network, json.loads(line))), flush=True)
    network.close()


if __name__ == "__main__":
    main()
