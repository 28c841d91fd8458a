"""The node that `init` or `join` would make of this machine, for the doctor's checks."""

import time
from collections.abc import Callable, Collection
from dataclasses import replace

import grpc
from swarm_api.checks import clock_ahead_s
from swarm_api.doctor_pb2 import ClusterFacts, PrepareJoinRequest
from swarm_api.doctor_pb2_grpc import DoctorStub
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import InitRequest, JoinRequest, OverlayEncryption
from swarm_api.spec.web import web_port

from swarm_worker.config import Config
from swarm_worker.doctor.catalogue import Subject
from swarm_worker.doctor.findings import Machine
from swarm_worker.node.join import ISSUE_S

#: Raises JoinError if a machine fails other checks than these, and returns the warnings.
RefuseUnfit = Callable[[Machine, Collection[Subject]], list[str]]


def machine_at(config: Config, at: InitRequest | JoinRequest | NodeFile, *, is_manager: bool) -> Machine:
    """This machine with these addresses."""
    machine = Machine(config, is_manager, False, at.advertise_address, at.listen_address, at.data_path_address)
    return replace(machine, is_node=True, managers=at.other_managers) if isinstance(at, NodeFile) else machine


def first_manager(config: Config, request: InitRequest) -> Machine:
    """This machine in the cluster that the request makes."""
    encrypts = request.overlay_encryption == OverlayEncryption.OVERLAY_ENCRYPTION_ON
    cluster = ClusterFacts(vxlan_port=request.vxlan_port, uses_vxlan_port=not encrypts, uses_wireguard_port=encrypts)
    cluster.web_port = web_port(request.web)
    return replace(machine_at(config, request, is_manager=True), cluster=cluster)


async def joiner(config: Config, request: JoinRequest, channel: grpc.aio.Channel) -> Machine:
    """This machine in the cluster of the manager to which a token has opened `channel`. Raises AioRpcError."""
    asked_s = time.time()
    answer = await DoctorStub(channel).PrepareJoin(PrepareJoinRequest(), timeout=ISSUE_S)
    machine = machine_at(config, request, is_manager=answer.as_manager)
    return replace(machine, cluster=answer.cluster, clock_ahead_s=-clock_ahead_s(asked_s, answer.now, time.time()))
