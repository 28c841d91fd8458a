"""The cluster as `docker info` shows an engine."""

from collections.abc import Sequence

from swarm_api.control_pb2 import GetInfoResponse
from swarm_api.objects_pb2 import Node
from swarm_api.text._simulation import SIMULATED_NOTICE
from swarm_api.types_pb2 import NODE_STATE_READY

from swarm_manager.http.docker.translate.fields import Json
from swarm_manager.http.docker.translate.versions import ENGINE_VERSION

# Clients warn of each that is false. A node whose kernel lacks one says so when a container needs it.
_ABILITIES = (
    *("MemoryLimit", "SwapLimit", "CpuCfsPeriod", "CpuCfsQuota", "CPUShares", "CPUSet", "PidsLimit", "OomKillDisable"),
    *("IPv4Forwarding", "BridgeNfIptables", "BridgeNfIp6tables"),
)


def info_json(info: GetInfoResponse, nodes: Sequence[Node], cluster: Json | None) -> Json:
    """Return the answer of /info. CPUs, memory and images are those of all nodes that are ready."""
    ready = [node.description for node in nodes if node.status.state == NODE_STATE_READY]
    own = next((node for node in nodes if node.id == info.node_id), Node())
    warnings = [*info.warnings, SIMULATED_NOTICE] if own.description.simulated else info.warnings
    return {
        "ID": info.cluster_id,
        "Name": own.description.hostname,
        "ServerVersion": ENGINE_VERSION,
        "OperatingSystem": f"Raftswarm {info.version}",
        "OSType": "linux",
        "Containers": info.tasks,
        "ContainersRunning": info.tasks_running,
        "ContainersPaused": 0,
        "ContainersStopped": info.tasks - info.tasks_running,
        "Images": len({image.id for node in ready for image in node.images}),
        "NCPU": sum(node.resources.nano_cpus for node in ready) // 10**9,
        "MemTotal": sum(node.resources.memory_bytes for node in ready),
        "Driver": "raftswarm",
        "DriverStatus": [],
        "Plugins": {"Volume": ["local"], "Network": ["overlay", "macvlan", "host"], "Log": []},
        "IndexServerAddress": "https://index.docker.io/v1/",  # the key of Docker Hub's login in a client's settings
        "Labels": [],
        "SecurityOptions": [],
        "Debug": False,
        "ExperimentalBuild": False,
        **dict.fromkeys(_ABILITIES, True),
        "Swarm": {
            "NodeID": info.node_id,
            "NodeAddr": own.status.address,
            "LocalNodeState": "active",
            "ControlAvailable": True,
            "Error": "" if info.leader_id else "The cluster has no leader.",
            "RemoteManagers": [{"NodeID": manager.node_id, "Addr": manager.address} for manager in info.managers],
            "Nodes": info.nodes,
            "Managers": len(info.managers),
            "Cluster": cluster,
        },
        "Warnings": [f"WARNING: {warning}" for warning in warnings],
    }
