"""`swarm-cli doctor` on this machine: for a manager, through a tunnel, or as `swarm-worker --check`."""

import asyncio
import secrets
import select
import socket
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from functools import partial

import grpc
from swarm_api.addresses import join_address, raft_address, split_address
from swarm_api.checks import check_list
from swarm_api.client.access import Credentials, Endpoint
from swarm_api.client.probe import ProbeOutcome, probe, quickest
from swarm_api.defaults import API_PORT, SYSTEMD_UNIT, WIREGUARD_PORT
from swarm_api.doctor_pb2 import Check, CheckList, PrepareJoinRequest
from swarm_api.doctor_pb2_grpc import DoctorStub
from swarm_api.node_doctor_pb2 import ExamineRequest, ExamineResponse, Prober, SendProbesRequest, SendProbesResponse
from swarm_api.node_pb2 import JoinRequest, StatusRequest, StatusResponse
from swarm_api.node_pb2_grpc import NodeControlStub
from swarm_api.security.identity import CLOCK_SKEW, load_certificate, utc_now
from swarm_api.security.renewal import overdue_warning
from swarm_api.trace_pb2 import Probe

from swarm_worker.config import Config
from swarm_worker.doctor.catalogue import about, examine
from swarm_worker.doctor.datagrams import ProbeReceiver, send_probes
from swarm_worker.doctor.distance import about_distance
from swarm_worker.doctor.findings import Findings, Machine, failure, listed, ok, warning
from swarm_worker.doctor.system import clock_before_certificate, synchronization
from swarm_worker.errors import CallError, JoinError, StateError
from swarm_worker.net.families import family_of
from swarm_worker.net.trace import probes
from swarm_worker.node import join
from swarm_worker.node.addresses import complete, complete_addresses, dial_address
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.preflight import joiner, machine_at
from swarm_worker.node.storage import NodeStore

_TRAVEL_S = 1.5  # for probes that were sent
_HANDSHAKES = 3
_ORDER_S = 8.0  # for those that a manager was only asked for


class NodeDoctor:
    """The service of node_doctor.proto."""

    def __init__(self, config: Config, identity: NodeIdentity, manager_problem: str = "") -> None:
        self._identity = identity
        machine = machine_at(config, identity.node, is_manager=identity.node.is_manager)
        self._machine = replace(machine, manager_problem=manager_problem)

    async def Examine(self, requests: AsyncIterator[ExamineRequest]) -> AsyncIterator[ExamineResponse]:  # noqa: N802 - gRPC's
        """Listen for probes until the second request; then check everything."""
        await anext(requests)
        with closing(_receiver(self._machine)) as receiver:
            ready = ExamineResponse()
            ready.now.GetCurrentTime()
            yield ready
            if (request := await anext(requests, None)) is None:
                return
            machine = replace(self._machine, cluster=request.cluster, clock_ahead_s=request.clock_ahead_s)
            machine = await _probed(machine, request.probers, receiver, _TRAVEL_S)
        yield ExamineResponse(checks=await _of_node(machine, self._identity))

    async def SendProbes(self, request: SendProbesRequest) -> SendProbesResponse:  # noqa: N802 - gRPC's
        """Probe the ports that this node uses on another: only managers use Raft's."""
        send_probes(
            self._machine.overlay_address,
            request.data_path_address,
            (request.vxlan_port, WIREGUARD_PORT),
            request.nonce,
        )
        response = SendProbesResponse()
        if api := request.manager_address:
            for host, port in map(split_address, (api, raft_address(api)) if self._machine.is_manager else (api,)):
                response.connections[port] = await asyncio.to_thread(probes.connect, host, port)
        return response


async def check_this_machine(config: Config, request: JoinRequest) -> CheckList:
    """The checks before this request to join; if it names no manager, those of this node, or those before `init`."""
    found = await _checks(config, request)
    if all(check.subject != Check.SUBJECT_CLOCK for check in found):
        found.append(about(Check.SUBJECT_CLOCK, synchronization()))
    return check_list(socket.gethostname(), found)


async def _checks(config: Config, request: JoinRequest) -> list[Check]:
    try:
        identity = NodeIdentity.load(NodeStore(config.state_dir))
    except StateError as error:
        return [about(Check.SUBJECT_CERTIFICATE, failure(str(error)))]
    if identity:
        machine = machine_at(config, identity.node, is_manager=identity.node.is_manager)
        status = await _daemon_status(config)
        if status and not status.locked:  # that is the daemon's finding
            machine = replace(machine, manager_problem=status.manager_problem)
        return [about(Check.SUBJECT_NODE, _about_daemon(status)), *await _of_node(machine, identity, is_alone=True)]
    if request.remote_addresses:
        machine, found = await _before_join(config, request)
    else:
        with suppress(JoinError):  # the check `address` says so
            complete_addresses(request)
        machine, found = machine_at(config, request, is_manager=True), []
    return [*found, *await asyncio.to_thread(examine, machine)]


# ------------------------------------------------------------------------------------------------ a node


async def _of_node(machine: Machine, identity: NodeIdentity, *, is_alone: bool = False) -> list[Check]:
    certificate = about(Check.SUBJECT_CERTIFICATE, about_certificate(identity, is_alone=is_alone))
    found = _managers(identity, machine.manager_problem)
    managers = await asyncio.to_thread(lambda: [about(Check.SUBJECT_MANAGERS, one) for one in found])
    return [certificate, *managers, *await asyncio.to_thread(examine, machine)]


def about_certificate(identity: NodeIdentity, *, is_alone: bool) -> Check:
    """Whether the node's certificate is valid. A manager that asks adds by itself that the renewal is overdue."""
    if expired := identity.expiry_error():
        return failure(expired)
    begins = load_certificate(identity.credentials.certificate_pem).not_valid_before_utc
    now, ends = utc_now(), identity.certificate_ends
    if now < begins:
        return clock_before_certificate((begins - now).total_seconds(), "its own")
    left_s, validity_s = (ends - now).total_seconds(), (ends - begins - CLOCK_SKEW).total_seconds()
    if is_alone and (overdue := overdue_warning("This node's", left_s, validity_s)):
        return warning(overdue)
    return ok(f"Valid until {ends:%Y-%m-%d %H:%M} UTC.")


def _managers(identity: NodeIdentity, own_problem: str) -> Findings:
    own, addresses = identity.credentials, identity.manager_addresses()
    if own_problem:
        yield failure(f"This node's manager does not run. {own_problem}")
        addresses = [address for address in addresses if address != identity.node.advertise_address]
    credentials = Credentials(own.ca_pem, own.certificate_pem, own.key_pem)
    for address in addresses:
        found = probe(Endpoint(dial_address(identity.node, address), credentials), join.CONNECT_S)
        if found.outcome is not ProbeOutcome.ANSWERS:
            detail = f" ({found.detail})" if found.detail and found.outcome.is_final else ""
            yield failure(f"The manager at {address} {found.outcome.value}{detail}: run 'swarm-cli doctor' there, too.")
        elif round_trip_s := _round_trip_s(dial_address(identity.node, address)):
            yield from about_distance(address, round_trip_s, is_manager=identity.node.is_manager)
    if addresses:
        yield ok(f"This node is admitted at {listed(addresses)}.")


def _round_trip_s(address: str) -> float | None:
    """Return the quickest of a few TCP handshakes: a lost packet or a busy moment is no distance."""
    handshakes = (quickest([address], time.monotonic() + join.CONNECT_S) for _ in range(_HANDSHAKES))
    return min((found.connect_s for found in handshakes if found), default=None)


async def _daemon_status(config: Config) -> StatusResponse | None:
    try:
        async with grpc.aio.insecure_channel(f"unix:{config.node_socket}") as channel:
            return await NodeControlStub(channel).Status(StatusRequest(), timeout=join.CONNECT_S)
    except grpc.aio.AioRpcError:
        return None


def _about_daemon(status: StatusResponse | None) -> Check:
    if status is None:
        return failure("The daemon (swarm-worker) does not answer.", f"systemctl restart {SYSTEMD_UNIT}")
    if status.locked:
        return failure("This node's manager is locked.", "swarm-cli unlock")
    if not status.connected:
        return failure(f"The daemon has no session with a leader. {status.last_error}".strip())
    return ok(f"The daemon has a session with the leader at {status.leader_address}.")


# ------------------------------------------------------------------------------------------- before join


async def _before_join(config: Config, request: JoinRequest) -> tuple[Machine, list[Check]]:
    """The steps of `join`, up to the one that would change something."""
    manager = complete(request.remote_addresses[0], "manager address")
    await asyncio.to_thread(complete_addresses, request, manager)
    machine = replace(machine_at(config, request, is_manager=False), managers=[manager])
    try:
        if request.token:
            ask = partial(_probed_by_manager, config, request)
            _, machine = await join.ask_with_token([manager], join.parse_token(request.token), ask)
            return machine, [about(Check.SUBJECT_MANAGERS, ok(f"The manager at {manager} accepts the token."))]
        await asyncio.to_thread(join.read_ca, manager, None)
    except join.EarlyClockError as error:
        return machine, [about(Check.SUBJECT_CLOCK, error.check)]
    except JoinError as error:
        return machine, [about(Check.SUBJECT_MANAGERS, failure(str(error)))]
    rest = warning(
        "Only with the join token does the manager probe this machine, and compare clocks, subnets and versions.",
        f"swarm-cli doctor --before-join {manager} --token TOKEN",
    )
    return machine, [
        about(Check.SUBJECT_MANAGERS, ok(f"A manager answers at {manager}.")),
        about(Check.SUBJECT_REACHABLE, rest),
    ]


async def _probed_by_manager(config: Config, request: JoinRequest, channel: grpc.aio.Channel) -> Machine:
    machine = await joiner(config, request, channel)
    if not machine.cluster.data_path_address:
        return machine
    prober = Prober(name="the manager", data_path_address=machine.cluster.data_path_address, nonce=secrets.randbits(32))
    order = PrepareJoinRequest(data_path_address=machine.overlay_address, nonce=prober.nonce)
    with ExitStack() as opened:
        receiver = opened.enter_context(closing(_receiver(machine)))
        listeners = list(map(opened.enter_context, _stand_ins(machine)))
        order.advertise_address = machine.address if listeners else ""
        await DoctorStub(channel).PrepareJoin(order, timeout=join.ISSUE_S)
        machine = await _probed(machine, [prober], receiver, _ORDER_S)
        for listener in listeners:
            called, _, _ = await asyncio.to_thread(select.select, [listener], [], [], 2 * _TRAVEL_S)
            prober.connections[listener.getsockname()[1]] = (
                Probe.CONNECTION_ACCEPTED if called else Probe.CONNECTION_UNANSWERED
            )
    return machine


def _stand_ins(machine: Machine) -> Iterator[socket.socket]:
    """Sockets that listen where the manager will, if that is at the default ports: no others are probed."""
    if machine.advertise_address == join_address(machine.address, API_PORT):
        for host, port in machine.manager_listens_at:
            with suppress(OSError):  # the check `ports` says who has it
                yield socket.create_server((host, port), family=family_of(host).socket_family)


def _receiver(machine: Machine) -> ProbeReceiver:
    try:
        return ProbeReceiver(machine.overlay_address)
    except OSError as error:
        text = f"Probes cannot be received ({error.strerror}): swarm-worker needs the capability CAP_NET_RAW."
        raise CallError(grpc.StatusCode.FAILED_PRECONDITION, text) from error


async def _probed(machine: Machine, probers: Sequence[Prober], receiver: ProbeReceiver, timeout_s: float) -> Machine:
    expected = {(prober.nonce, port.number) for prober in probers for port in machine.tunnel_ports}
    return replace(machine, probers=probers, arrived=await asyncio.to_thread(receiver.wait_for, expected, timeout_s))
