"""The description of this machine: from the engine when it answers, else from the kernel."""

import os
import platform
import socket
from collections.abc import Iterator
from typing import Any

from swarm_api.defaults import MAX_LISTENING_PORTS
from swarm_api.images.reports import MAX_REPORT_BYTES, report_of
from swarm_api.images_pb2 import Image
from swarm_api.naming import TASK_ID_LABEL
from swarm_api.objects_pb2 import NodeDescription, ReportedImage
from swarm_api.releases import VERSION

from swarm_worker import procfs
from swarm_worker.engine import parse
from swarm_worker.engine.api import SHORT_TIMEOUT_S, DockerApi
from swarm_worker.engine.folders import Storage, storage_of
from swarm_worker.net.kernel.host import LastingPorts, listening_ports, routed_ipv6_subnets, routed_subnets
from swarm_worker.tasks.runtime import EngineError

NANO = 1_000_000_000


def describe(api: DockerApi, program_ports: LastingPorts, timeout_s: int = SHORT_TIMEOUT_S) -> NodeDescription:
    """Host name, processors, memory, engine, and what other programs use of the machine's network.

    `engine_error` says why the engine does not answer.
    """
    description = _from_kernel()
    listening = listening_ports()
    try:
        with api.call(timeout_s) as client:
            info: dict[str, Any] = client.info()
            tasks = client.containers(filters={"label": [TASK_ID_LABEL]})
    except EngineError as problem:
        description.engine_error = str(problem)
        return description
    storage = storage_of(api, info)
    description.MergeFrom(NodeDescription(images=_images(api, storage, timeout_s), disk=storage.fullest_disk()))
    description.engine.CopyFrom(parse.engine_description(info))
    description.platform.os = info.get("OSType") or description.platform.os
    description.platform.architecture = parse.architecture(info.get("Architecture") or platform.machine())
    description.resources.generic.update(parse.generic_resources(info))
    description.resources.nano_cpus = int(info.get("NCPU") or 0) * NANO or description.resources.nano_cpus
    description.resources.memory_bytes = int(info.get("MemTotal") or 0) or description.resources.memory_bytes
    ports = sorted(program_ports.update(listening - parse.host_ports(tasks)))
    description.tcp_ports.extend([port for protocol, port in ports if protocol == "tcp"][:MAX_LISTENING_PORTS])
    description.udp_ports.extend([port for protocol, port in ports if protocol == "udp"][:MAX_LISTENING_PORTS])
    return description


def _images(api: DockerApi, storage: Storage, timeout_s: int) -> Iterator[ReportedImage]:
    """The newest images that have names, as many as fit. An engine that is slow to list them still takes tasks."""
    try:
        with api.call(timeout_s) as client:
            listed = client.images()
    except EngineError:
        return
    room_bytes = MAX_REPORT_BYTES
    for image in sorted(listed, key=lambda one: (-one["Created"], one["Id"])):
        names, digests = parse.image_names(image, "RepoTags"), parse.image_names(image, "RepoDigests")
        named = report_of(Image(id=storage.id_of(image["Id"]), engine_id=image["Id"], names=names, digests=digests))
        if named.names and named.ByteSize() <= room_bytes:
            room_bytes -= named.ByteSize()
            yield named


def _from_kernel() -> NodeDescription:
    description = NodeDescription(hostname=socket.gethostname(), raftswarm_version=VERSION, version_is_running=True)
    description.boot_id = procfs.boot_id()
    description.platform.os = platform.system().lower()
    description.platform.architecture = parse.architecture(platform.machine())
    description.resources.nano_cpus = (os.cpu_count() or 1) * NANO
    description.resources.memory_bytes = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
    description.routes.extend(routed_subnets())
    description.ipv6_routes.extend(routed_ipv6_subnets())
    return description
