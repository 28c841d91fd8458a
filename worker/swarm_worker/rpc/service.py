"""The Containers service of a node: takes the calls that come through tunnels to the methods that answer them."""

from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

import grpc
from swarm_api import (
    builds_pb2,
    containers_pb2,
    images_pb2,
    node_backups_pb2,
    node_restores_pb2,
    node_volumes_pb2,
    registries_pb2,
    trace_pb2,
    volumes_pb2,
)
from swarm_api.containers_pb2 import ReadLogsRequest, ReadLogsResponse
from swarm_api.node_paths import NodePaths
from swarm_api.streams.heap import reuse_large_buffers

from swarm_worker.engine.api import DockerApi
from swarm_worker.engine.http import EngineHttp
from swarm_worker.errors import CallError
from swarm_worker.images.service import ImageService
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.manager_link.tunnels import call_method
from swarm_worker.rpc.archives import ArchiveRpcs
from swarm_worker.rpc.backups import BackupRpcs
from swarm_worker.rpc.base import Tasks
from swarm_worker.rpc.builds import BuildRpcs
from swarm_worker.rpc.commands import CommandRpcs
from swarm_worker.rpc.file_previews import FilePreviewRpcs
from swarm_worker.rpc.images import ImageRpcs
from swarm_worker.rpc.kept_commands import IsRevoked, never_revoked
from swarm_worker.rpc.logs import LogRpcs
from swarm_worker.rpc.mount_sources import MountSourceRpcs
from swarm_worker.rpc.node_logs import read_node_log
from swarm_worker.rpc.ports import PortRpcs
from swarm_worker.rpc.registries import RegistryRpcs
from swarm_worker.rpc.restores import RestoreRpcs
from swarm_worker.rpc.storage import StorageRpcs
from swarm_worker.rpc.trace import TraceRpcs
from swarm_worker.rpc.usage import UsageRpcs
from swarm_worker.rpc.volumes import VolumeRpcs
from swarm_worker.tasks.runtime import EngineError, NotFoundError, UnavailableError
from swarm_worker.transfers.service import Transfers

_SERVICES = (
    builds_pb2.DESCRIPTOR.services_by_name["Builds"],
    registries_pb2.DESCRIPTOR.services_by_name["Registries"],
    containers_pb2.DESCRIPTOR.services_by_name["Containers"],
    images_pb2.DESCRIPTOR.services_by_name["Images"],
    trace_pb2.DESCRIPTOR.services_by_name["NetworkProbes"],
    volumes_pb2.DESCRIPTOR.services_by_name["Volumes"],
    node_volumes_pb2.DESCRIPTOR.services_by_name["NodeVolumes"],
    node_backups_pb2.DESCRIPTOR.services_by_name["NodeBackups"],
    node_restores_pb2.DESCRIPTOR.services_by_name["NodeRestores"],
)
_RPCS = {method.name: method for service in _SERVICES for method in service.methods}
_CODES = {NotFoundError: grpc.StatusCode.NOT_FOUND, UnavailableError: grpc.StatusCode.UNAVAILABLE}


def container_service(
    docker_host: str,
    tasks: Tasks,
    paths: NodePaths,
    transfers: Transfers,
    images: ImageService,
    log_keeper: LogKeeper | None = None,
    is_revoked: IsRevoked = never_revoked,
) -> "ContainerService":
    """The service for the tasks on this engine."""
    reuse_large_buffers()
    return ContainerService(EngineHttp(DockerApi(docker_host)), tasks, paths, transfers, images, log_keeper, is_revoked)


class ContainerService(
    ArchiveRpcs,
    RestoreRpcs,
    BackupRpcs,
    BuildRpcs,
    CommandRpcs,
    FilePreviewRpcs,
    ImageRpcs,
    LogRpcs,
    MountSourceRpcs,
    PortRpcs,
    RegistryRpcs,
    StorageRpcs,
    TraceRpcs,
    UsageRpcs,
    VolumeRpcs,
):
    """Every RPC of these services that a node answers."""

    def ReadNodeLogs(self, requests: AsyncIterator[ReadLogsRequest]) -> AsyncIterator[ReadLogsResponse]:
        """What Raftswarm's own programs log on this node."""
        return read_node_log(requests, self._paths.manager_log_file)

    async def answer(self, name: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        """The serialized answers of an RPC; CallError when it fails."""
        rpc = _RPCS.get(name)
        if rpc is None:
            raise CallError(grpc.StatusCode.UNIMPLEMENTED, f"This node runs a version of Raftswarm without {name}.")
        try:
            async with aclosing(call_method(self, rpc, requests)) as answers:
                async for answer in answers:
                    yield answer
        except EngineError as error:
            code = _CODES.get(type(error), grpc.StatusCode.FAILED_PRECONDITION)
            raise CallError(code, str(error), error.reason) from error
