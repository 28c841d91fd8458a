"""A trace from its first stage to its last.

The source's node probes all endpoints in one call.  Only the paths to a few are then followed, one node after the
other: to those that failed, or else to one that works.  So a trace costs the same in a cluster of any size.
"""

import re
from collections.abc import AsyncGenerator, AsyncIterator, Mapping, Sequence
from ipaddress import ip_address
from typing import TypeVar

from google.protobuf.message import Message
from swarm_api.addresses import is_ip, is_ipv6, join_address
from swarm_api.objects_pb2 import Network, Service, Task
from swarm_api.trace_pb2 import (
    InspectPathEndRequest,
    InspectVirtualIpRequest,
    LookUpNameRequest,
    NameLookup,
    PathEndState,
    Probe,
    ProbeAddressesRequest,
    ProbeAddressesResponse,
    TraceNetworkRequest,
    TraceStep,
    VirtualIpState,
)
from swarm_api.types_pb2 import Remedy

from swarm_manager.core.state.snapshot import View
from swarm_manager.dispatcher.tunnels import NodeCalls, ask_node
from swarm_manager.errors import BadRequestError, ManagerError, UnavailableError
from swarm_manager.relay.trace import steps
from swarm_manager.relay.trace.path import Path
from swarm_manager.relay.trace.scope import Scope
from swarm_manager.store.lookup import first_few

M = TypeVar("M", bound=Message)

MAX_PROBED = 64  # addresses of a name, endpoints of a virtual IP
MAX_FOLLOWED = 3  # paths that fail
_ANSWER_TIMEOUT_S = 60.0
_NAME = re.compile(r"(?=.{1,254}$)[\w-]{1,63}(\.[\w-]{1,63})*\.?", re.ASCII)


class Trace:
    """One trace, for the caller of the current RPC, who may enter the container of `source`."""

    def __init__(self, view: View, nodes: NodeCalls, source: Task, request: TraceNetworkRequest) -> None:
        """Raises BadRequestError for a destination that cannot be one."""
        host, port = request.host, request.port
        if "%" in host or not (is_ip(host) or _NAME.fullmatch(host)) or port >= 2**16:
            raise BadRequestError("the destination must be a name or an address, with or without a port: web, web:80")
        if request.ipv6 and is_ip(host) and not is_ipv6(host):
            raise BadRequestError(
                f"{host} is not an IPv6 address:", Remedy(action="Trace it over IPv4.", cli="leave out --ipv6")
            )
        self.destination = join_address(host, port) if port else host
        self._host, self._port = host, port
        self._nodes = nodes
        self._source = source
        self._scope = Scope(view, source, ipv6=request.ipv6 or is_ipv6(host))

    async def steps(self) -> AsyncGenerator[TraceStep]:
        """The steps as they are found.  Raises ManagerError when the source's node cannot do its part."""
        scope = self._scope
        if is_ip(self._host):
            addresses = [str(ip_address(self._host))]
        else:
            question = LookUpNameRequest(task_id=self._source.id, name=self._host, ipv6=scope.ipv6)
            found = await self._ask(self._source, "LookUpName", question, NameLookup)
            yield steps.of_name(scope, self._host, found)
            addresses = sorted(set(found.addresses))
        if len(addresses) > MAX_PROBED:
            yield steps.warning(steps.NAME, f"Only {MAX_PROBED} of {len(addresses)} addresses are tried.")
        owners = {address: scope.owner(address) for address in addresses[:MAX_PROBED]}
        for network in {owner.network.id: owner.network for owner in owners.values() if owner}.values():
            holders = {address: owner.holder for address, owner in owners.items() if owner and owner.network is network}
            async for step in self._in_network(network, holders):
                yield step
        if others := [address for address, owner in owners.items() if owner is None]:
            probes = await self._probe(others)
            for address in others:
                yield steps.of_other_address(scope, address, self._port, probes[address])

    async def _in_network(self, network: Network, holders: Mapping[str, Service | Task]) -> AsyncIterator[TraceStep]:
        scope = self._scope
        if not scope.is_joined(network):
            yield steps.not_shared(scope, f"the address {first_few(list(holders))}", [network])
            return
        yield steps.ok(steps.NETWORK, f"{scope.task(self._source)} and {self._host} are in {scope.network(network)}.")
        for address, holder in holders.items():
            if isinstance(holder, Service):
                async for step in self._through_virtual_ip(network, holder, address):
                    yield step
        if tasks := [holder for holder in holders.values() if isinstance(holder, Task)]:
            yield steps.of_endpoints(scope, tasks[0].service_annotations.name, tasks)
            async for step in self._to_endpoints(network, self._serving(network, tasks)):
                yield step

    async def _through_virtual_ip(self, network: Network, service: Service, address: str) -> AsyncIterator[TraceStep]:
        scope = self._scope
        # During an update that adds the network, the older tasks serve only elsewhere.
        tasks = [task for task in scope.tasks(service) if scope.address(task, network) or not scope.serves(task)]
        if serving := self._serving(network, tasks):
            question = InspectVirtualIpRequest(network_id=network.id, address=address)
            state = await self._ask(self._source, "InspectVirtualIp", question, VirtualIpState)
            yield (step := steps.of_virtual_ip(scope, address, serving, state))
            if steps.is_broken(step):
                return
        yield steps.of_endpoints(scope, service.spec.annotations.name, tasks)
        all_work = bool(serving)
        async for step in self._to_endpoints(network, serving):
            all_work &= not steps.is_broken(step)
            yield step
        if all_work and not steps.works(probe := (await self._probe([address]))[address]):
            yield steps.of_failing_virtual_ip(scope, address, probe)

    def _serving(self, network: Network, tasks: Sequence[Task]) -> dict[str, Task]:
        """The tasks that serve, by address; those on other nodes first, because their paths have all stages."""
        serving = sorted(filter(self._scope.serves, tasks), key=lambda task: task.node_id == self._source.node_id)
        return {self._scope.address(task, network): task for task in serving}

    async def _to_endpoints(self, network: Network, tasks: Mapping[str, Task]) -> AsyncIterator[TraceStep]:
        tried = list(tasks)[:MAX_PROBED]
        if not tried:
            return
        probes = await self._probe(tried)
        failed = [address for address in tried if not steps.works(probes[address])]
        if failed and len(tried) > 1:
            names = first_few([self._scope.task(tasks[address]) for address in failed])
            yield steps.warning(steps.ENDPOINT, f"Probes fail for {len(failed)} of {len(tried)} tasks: {names}.")
        if len(tasks) > len(tried):
            yield steps.warning(steps.ENDPOINT, f"Only {len(tried)} of {len(tasks)} tasks were tried.")
        for address in failed[:MAX_FOLLOWED] or tried[:1]:
            for step in await self._follow(network, tasks[address], probes[address]):
                yield step

    async def _follow(self, network: Network, target: Task, probe: Probe) -> list[TraceStep]:
        scope = self._scope

        async def inspect(own: Task, peer: Task, *, ping_node: bool) -> PathEndState:
            question = InspectPathEndRequest(
                network_id=network.id,
                encrypted=scope.is_encrypted(network),
                own=scope.end(own, network),
                peer=scope.end(peer, network),
                ping_node=ping_node,
            )
            return await self._ask(own, "InspectPathEnd", question, PathEndState)

        near = await inspect(self._source, target, ping_node=not steps.is_answered(probe))
        try:
            far = await inspect(target, self._source, ping_node=False)
        except ManagerError as error:
            verdict, how = (steps.warning, "answers, but") if steps.works(probe) else (steps.broken, "fails, and")
            finding = f"{scope.task(target)} {how} cannot be inspected: {error}"
            return [verdict(steps.ENDPOINT, finding, "Check its node in 'swarm-cli node ls', and trace again.")]
        return list(Path(scope, network, target, self._port, probe, near, far).steps())

    async def _probe(self, addresses: Sequence[str]) -> Mapping[str, Probe]:
        request = ProbeAddressesRequest(task_id=self._source.id, addresses=addresses, port=self._port)
        return (await self._ask(self._source, "ProbeAddresses", request, ProbeAddressesResponse)).probes

    async def _ask(self, task: Task, rpc: str, request: Message, answer_type: type[M]) -> M:
        """The answer of a task's node to an RPC of NetworkProbes."""
        try:
            return await ask_node(self._nodes, task.node_id, rpc, request, answer_type, _ANSWER_TIMEOUT_S)
        except TimeoutError:
            raise UnavailableError(f"Node {self._scope.node(task)} did not answer in time.") from None
