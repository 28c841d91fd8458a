"""Everything that runs while this machine is a node.

    agent         runs the tasks                     session       exchanges assignments and reports with the leader
    certificates  keeps the certificate valid        supervisor    keeps the manager running, on a manager node

A node's role changes with its certificate: the leader names the role it wants, the node fetches a certificate with that
role, and then starts a manager.  Before it takes a worker's certificate, it stops its manager and removes the data,
unless the leader is behind them (`swarm_api/_kept_data.py`).
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine
from contextlib import aclosing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import grpc
import structlog
from swarm_api import node_doctor_pb2, node_readings_pb2, transfers_pb2
from swarm_api._kept_data import Progress, is_kept, why_kept
from swarm_api.epochs import epoch_of
from swarm_api.files._presence import is_there
from swarm_api.metrics.endpoint import Endpoint
from swarm_api.node_file import NodeFile
from swarm_api.raft_pb2 import RaftLeaveRequest
from swarm_api.raft_pb2_grpc import RaftMembershipStub
from swarm_api.runtime._restarts import Work, contained, keep_running
from swarm_api.specs_pb2 import NodeSpec

from swarm_worker.config import Config, metrics_endpoint
from swarm_worker.errors import ManagerError
from swarm_worker.floating.service import FloatingAddresses
from swarm_worker.log_drain.service import LogDrainService
from swarm_worker.logs.access import AccessLog
from swarm_worker.logs.access_files import AccessFiles
from swarm_worker.logs.keeper import LogKeeper
from swarm_worker.logs.store import KeptLogs
from swarm_worker.manager_link.channels import ChannelPool, open_session_channel, open_tunnel_channel
from swarm_worker.manager_link.docker_view import DockerView
from swarm_worker.manager_link.session import Session
from swarm_worker.manager_link.tunnels import Tunnels, call_method
from swarm_worker.net.dns.process import given_addresses
from swarm_worker.net.reconciler import Network
from swarm_worker.node.addresses import dial_address
from swarm_worker.node.certificates import Certificates, RenewalError
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.images import IMAGE_RPCS, Images
from swarm_worker.node.listener_watch import ListenerWatch, has_clients
from swarm_worker.node.manager_command import manager_command
from swarm_worker.node.readings import NodeReadings
from swarm_worker.node.route_probes import RouteProbes
from swarm_worker.node.shutting_down import end_tasks
from swarm_worker.node.storage import NodeStore
from swarm_worker.node.supervisor import STOP_GRACE_S, Supervisor
from swarm_worker.proxy.service import Proxy
from swarm_worker.proxy.sockets import ADMIN_SOCKET
from swarm_worker.proxy.traffic import Traffic
from swarm_worker.rpc.kept_commands import take_over
from swarm_worker.tasks.agent import Agent
from swarm_worker.tasks.assignments_file import AssignmentsFile
from swarm_worker.tasks.files import TaskFiles
from swarm_worker.tasks.runtime import Runtime
from swarm_worker.transfers.service import Transfers

if TYPE_CHECKING:
    from swarm_worker.images.service import ImageService
    from swarm_worker.rpc.service import ContainerService

LEAVE_RAFT_S = 10.0
NEW_ROLE_S = 5.0  # for a node whose manager has left Raft to become a worker
MANAGER_START_S = 20.0  # until this node's manager listens: a busy machine loads Python's modules for long
KEPT_POLL_S = 1.0  # for a person to decide about the data of a manager that are kept
LAST_REPORTS_S = 2.0
_READY_POLL_S = 0.5
PROBLEM_POLL_S = 2.0  # for parts that have failed, and for why the manager does not run
_DOCTOR = node_doctor_pb2.DESCRIPTOR.services_by_name["NodeDoctor"]
_DRAIN = node_readings_pb2.DESCRIPTOR.services_by_name["NodeDrain"]
_READINGS = node_readings_pb2.DESCRIPTOR.services_by_name["NodeReadings"]
_ROUTES = node_readings_pb2.DESCRIPTOR.services_by_name["NodeRoutes"]
_TRANSFERS = transfers_pb2.DESCRIPTOR.services_by_name["Transfers"]
_FAST_RETRY = (("grpc.initial_reconnect_backoff_ms", 50), ("grpc.max_reconnect_backoff_ms", 100))

#: Makes the container runtime and the networking of a node.
EngineFactory = Callable[[Config, NodeFile], tuple[Runtime, Network]]

log = structlog.get_logger(__name__)


class NodeServices:
    """The services of one node. They belong to the event loop that calls `run`."""

    def __init__(self, config: Config, store: NodeStore, identity: NodeIdentity, engine: EngineFactory) -> None:
        self.identity = identity
        self._config = config
        self._store = store
        node = identity.node
        runtime, network = engine(config, node)
        self._transfers = Transfers(
            lambda: identity.credentials,
            lambda: [dial_address(identity.node, address) for address in identity.manager_addresses()],
            config.transfer_bytes_per_s,
        )
        self._images = Images(config, self._transfers, self._open_to_leader, self._describe)
        files = TaskFiles(config.run_dir)
        self._docker_view = DockerView(files.docker_view, self._leader_first, self._open_tunnel)
        self.agent = Agent(
            runtime,
            network,
            AssignmentsFile(config.state_dir),
            files,
            node_id=node.node_id,
            cluster_id=node.cluster_id,
            provide_image=self._images.provide,
            provide_by_pull=self._images.provide_by_pull,
            pin_copy=self._images.pin_copy,
            identify_images=self._images.identify,
            takes_registry_copies=config.registry_copies == "on",
            web_problem=self._web_problem,
            manager_problem=lambda: self.manager_problem,
            log_drain_problem=lambda: self._log_drain.problem.text,
            on_programmed=lambda items, position: self.proxy.follow(items, position),
            keep_log=self._keep_log,
            has_clients=has_clients,
            run_dir=config.run_dir,
        )
        self._listener_watch = ListenerWatch(self.agent, partial(given_addresses, config.run_dir))
        self._log_keeper = LogKeeper(runtime, KeptLogs(config.kept_logs_dir), self.agent.assignments, self.agent.record)
        self._log_drain: LogDrainService = LogDrainService(config, node.node_id, self.agent.assignments, self._describe)
        self._access_log = AccessLog(AccessFiles(config.kept_logs_dir), self.agent.assignments)
        self._traffic = Traffic(config.proxy_dir / ADMIN_SOCKET, self._access_log)
        self.proxy: Proxy = Proxy(config, self.agent.assignments, self._on_proxy, before_reload=self._traffic.track)
        self._probes = RouteProbes(
            self.agent.assignments, self.proxy.servers, self._traffic.counters, self.agent.record
        )
        self._readings = NodeReadings(
            node.node_id,
            lambda: self.agent.records,
            lambda: self.agent.description.disk.folder,
            take_requests=lambda: self._traffic.take_points(self.agent.assignments.routes()),
        )
        self._containers: ContainerService | None = None
        self._tunnels = Tunnels(self._open_tunnel, self._answer)
        self._floating = FloatingAddresses(
            self.agent.assignments,
            hook=config.floating_address_hook,
            node_address=node.overlay_address,
            hears_leader=self._hears_leader,
            on_reports=self.agent.has_updates.set,
        )
        self.session = Session(
            self.agent,
            ChannelPool(
                lambda address: open_session_channel(dial_address(identity.node, address), identity.credentials)
            ),
            tuple(identity.manager_addresses()),
            node_address=node.overlay_address,
            on_managers=self._on_managers,
            on_node=self._on_node,
            trusted_ca=lambda: identity.trusted_ca,
            on_trusted_ca=self._on_trusted_ca,
            on_dial=self._tunnels.dial,
            on_assignments=self._on_assignments,
            floating_reports=lambda: self._floating.reports,
            load=lambda: self._readings.load,
        )
        self.supervisor: Supervisor | None = None
        self._certificates = Certificates(identity, self._on_renewed, self._on_demoted)
        self._group = asyncio.TaskGroup()
        self._session_task: asyncio.Task[None] | None = None
        self._supervising: asyncio.Task[None] | None = None
        self._stopping_manager = asyncio.Lock()
        self._is_dismissing = False  # its manager is being stopped, and the data removed

    def _web_problem(self) -> str:
        """Return why this node's manager cannot open the web page's port, if it cannot."""
        try:
            return self._config.web_problem_file.read_text() if self.supervisor else ""
        except OSError:
            return ""

    @property
    def manager_state(self) -> str:
        """The state of this node's manager, for people; empty when there is none."""
        if self.manager_is_locked:
            return "locked: run 'swarm-cli unlock' on this machine"
        return self.supervisor.state if self.supervisor else ""

    @property
    def manager_problem(self) -> str:
        """Why this node's manager does not run, and the remedy, in whole sentences; `status` and `doctor` show it."""
        if self.supervisor is None:
            return ""
        if not self.manager_is_locked:
            return self.supervisor.problem
        locked = "It is locked: run 'swarm-cli unlock' on its machine."
        failure = self.supervisor.last_failure  # each one locks it again, so none is ever repeated
        return f"{locked} Its last run failed. {failure}" if failure else locked

    def _manager_listens(self) -> bool:
        """Return whether the manager's socket takes a connection; one that has crashed leaves the file behind."""
        if self.manager_is_locked:
            return False  # it listens for the key alone
        with socket.socket(socket.AF_UNIX) as trial:
            trial.setblocking(False)
            return trial.connect_ex(str(self._config.manager_socket)) == 0

    async def _report_problems(self) -> None:
        while True:
            await asyncio.sleep(PROBLEM_POLL_S)
            self.session.notice_failures()
            if self.manager_problem != self.agent.description.manager_problem:
                await self.agent.describe()

    @property
    def manager_is_locked(self) -> bool:
        """Whether the manager on this node waits for the unlock key."""
        return self.supervisor is not None and self._config.locked_mark.exists()

    async def run(self) -> None:
        """Run the services until cancelled. Containers, the proxy and the manager keep running."""
        try:
            async with self._group:
                self._match_role()
                for command in self._config.commands_dir.glob("*"):  # their users were the last worker's
                    self._spawn("end of commands", take_over(command, self.session.is_revoked))
                self._end_interrupted_restores()
                for note in self._config.backup_notes_dir.glob("*.json"):  # likewise
                    self._spawn("end of backups", self._resume_after_backup(note))
                self._group.create_task(self.agent.run(), name="agent")  # keeps its own loops running
                for part, loop in self._loops().items():  # the agent has loaded the assignments when these begin
                    self._keep_running(part, loop)
                self._session_task = self._keep_running("session", self.session.run)
                if endpoint := metrics_endpoint(self._config):
                    self._keep_running("metrics", partial(self._serve_metrics, endpoint))
        finally:
            await self._tunnels.close()

    def _loops(self) -> dict[str, Work]:
        return {
            "docker view": self._docker_view.run,
            "proxy": self.proxy.run,
            "certificates": self._certificates.run,
            "floating addresses": self._floating.run,
            "unused images": self._images.collect_garbage,
            "room for images": self._images.keep_room,
            "kept logs": self._log_keeper.run,
            "readings": self._readings.run,
            "log drain": self._log_drain.run,
            "traffic": self._traffic.run,
            "access log": self._access_log.run,
            "listeners": self._listener_watch.run,
            "problem reports": self._report_problems,
        }

    def _keep_running(self, part: str, loop: Work) -> asyncio.Task[None]:
        return self._group.create_task(keep_running(part, loop))

    async def _serve_metrics(self, endpoint: Endpoint) -> None:
        from swarm_worker.node.metrics import serve  # most nodes do without, and it takes 10 MB

        await serve(endpoint, self._config, self.agent, self.session, self._traffic.counters, self._log_drain)

    async def _answer(self, rpc: str, requests: AsyncIterator[bytes]) -> AsyncGenerator[bytes, None]:
        """This node's answers to an RPC that came through a tunnel."""
        if method := _DOCTOR.methods_by_name.get(rpc):
            from swarm_worker.node.checkup import NodeDoctor  # most nodes are never asked

            answers = call_method(NodeDoctor(self._config, self.identity, self.manager_problem), method, requests)
        elif rpc == "ReadRouteLogs":
            from swarm_worker.rpc.route_logs import READ_ROUTE_LOGS, AccessLogRpcs  # most nodes have no routes

            answers = call_method(AccessLogRpcs(self._traffic, self._access_log), READ_ROUTE_LOGS, requests)
        elif rpc == "ReadAnswers":
            from swarm_worker.rpc.task_answers import AnswerRpcs  # most nodes have no routes

            answers = call_method(AnswerRpcs(self._traffic, self._access_log), _ROUTES.methods_by_name[rpc], requests)
        elif rpc == "ListKeptLogs":
            from swarm_worker.logs.listing import LIST_KEPT_LOGS, LogListing  # only readers of logs need it

            answers = call_method(LogListing(self._config.kept_logs_dir, self.agent.records), LIST_KEPT_LOGS, requests)
        elif rpc in IMAGE_RPCS:
            answers = self._images.answer(rpc, requests)
        elif method := _READINGS.methods_by_name.get(rpc):
            answers = call_method(self._readings, method, requests)
        elif method := _DRAIN.methods_by_name.get(rpc):
            answers = call_method(self._log_drain, method, requests)
        elif method := _ROUTES.methods_by_name.get(rpc):
            answers = call_method(self._probes, method, requests)
        elif method := _TRANSFERS.methods_by_name.get(rpc):
            answers = call_method(self._transfers, method, requests)
        else:
            answers = (await self._container_service()).answer(rpc, requests)
        async with aclosing(answers):
            async for message in answers:
                yield message

    async def _container_service(self) -> "ContainerService":
        if self._containers is None:
            loaded = await asyncio.to_thread(self._load_containers, self._images.service)
            self._containers = self._containers or loaded  # calls that came together must share its locks
        return self._containers

    def _end_interrupted_restores(self) -> None:
        """Put the old files back before any task starts."""
        notes = list(self._config.restores_dir.glob("*"))
        if notes or is_there(self._config.swaps_dir):
            from swarm_worker.volumes.swap import undo_swaps  # most nodes never need it

            if undo_swaps(self._config.swaps_dir) and notes:
                self._spawn("end of restores", self._clear_restores(notes))

    async def _clear_restores(self, notes: list[Path]) -> None:
        await (await self._container_service()).clear_restores(notes)

    async def _resume_after_backup(self, note: Path) -> None:
        await (await self._container_service()).resume_noted(note)

    def _on_assignments(self) -> None:
        self._floating.notice_assignments()
        self._log_drain.notice_assignments()

    def _on_proxy(self, problem: str) -> None:
        self.agent.on_proxy(problem)
        self._traffic.notice_proxy()

    def _hears_leader(self) -> bool:
        return self.session.hears_leader()

    def _leader_first(self) -> list[str]:
        return sorted(self.identity.manager_addresses(), key=lambda address: address != self.session.leader)

    def _open_to_leader(self) -> grpc.aio.Channel:
        address = self.session.leader or self.identity.manager_addresses()[0]
        return self._open_tunnel(address)

    def _open_tunnel(self, address: str) -> grpc.aio.Channel:
        return open_tunnel_channel(dial_address(self.identity.node, address), self.identity.credentials)

    async def _keep_log(self, container_id: str, task_id: str) -> None:
        await self._log_keeper.keep(container_id, task_id)

    async def _describe(self) -> None:
        await self.agent.describe()

    def _load_containers(self, images: "ImageService") -> "ContainerService":
        # Imported here, not above: aiohttp takes several megabytes.
        from swarm_worker.rpc.service import container_service

        return container_service(
            self._config.docker_host,
            self.agent,
            self._config,
            self._transfers,
            images,
            self._log_keeper,
            self.session.is_revoked,
        )

    # --------------------------------------------------------------------------------------------- role

    def _on_managers(self, addresses: tuple[str, ...]) -> None:
        self._spawn("saved managers", asyncio.to_thread(self.identity.learn_managers, addresses))

    def _on_node(self, spec: NodeSpec) -> None:
        self._certificates.want_role(spec.role)

    def _on_trusted_ca(self, wanted: str) -> None:
        if wanted != self.identity.trusted_ca:
            log.info("the cluster's CA is being replaced")
            self._certificates.renew_now()

    def _on_renewed(self) -> None:
        self._match_role()
        self._tunnels.renew()
        self.session.renew()

    def _match_role(self) -> None:
        """Have a manager running if the certificate is a manager's."""
        if self.identity.node.is_manager and self.supervisor is None:
            config = self._config
            command = manager_command(config, "run")
            self.supervisor = Supervisor(
                command, config.manager_log_file, config.manager_pid_file, self._manager_listens
            )
            self._supervising = self._keep_running("manager's supervisor", self.supervisor.run)

    async def _on_demoted(self, leader: Progress) -> None:
        """Stop the manager and remove its data; RenewalError if they stay.

        No renewal runs meanwhile, so a node that is promoted again gets a new manager only after the data are gone.
        """
        if await self._dismiss_manager(leader):
            log.info("this node is not a manager any more")
            return
        log.error("this node stays a manager", reason=why_kept(self._config), leader=leader)
        self._match_role()  # the manager does not start, and says why
        epoch = leader.epoch
        while is_kept(self._config) and epoch_of(self.agent.assignments.term) <= epoch:  # noqa: ASYNC110 - a file
            await asyncio.sleep(KEPT_POLL_S)
        raise RenewalError("its manager's data were kept")

    async def _dismiss_manager(self, leader: Progress) -> bool:
        self._is_dismissing = True
        try:
            await self.stop_manager()
            return await asyncio.to_thread(self._store.dismiss_manager, leader)
        except OSError as error:
            raise RenewalError(f"the data in {self._config.manager_dir} cannot be checked: {error}") from error
        finally:
            self._is_dismissing = False

    def renew_certificate(self) -> None:
        """Get another certificate from the managers, which the cluster's state then knows of."""
        self._certificates.renew_now()

    async def stop_manager(self) -> None:
        """Stop this node's manager, if it has one. A second caller waits too, because it may delete the data next."""
        async with self._stopping_manager:
            supervisor, task = self.supervisor, self._supervising
            self.supervisor = self._supervising = None
            if task:
                task.cancel()
            if supervisor:
                await supervisor.stop()

    def _spawn(self, part: str, work: Coroutine[Any, Any, object]) -> None:
        async def run_once() -> None:
            with contained(part):
                await work

        self._group.create_task(run_once())

    # -------------------------------------------------------------------------------------------- leaving

    async def announce_restart(self) -> None:
        """Have the leader keep this node's tasks while the daemon is away."""
        if self._session_task:
            await self._floating.keep_through_restart()
            await self.session.report_leaving(LAST_REPORTS_S, comes_back=True)
            self._session_task.cancel()  # another session would say that the daemon is back

    async def end_with_machine(self, ask_for_time: Callable[[float], None]) -> None:
        """Give up the floating addresses, stop the tasks, and let the proxy finish its requests."""
        await self._floating.leave()
        await end_tasks(self.agent, self.session, ask_for_time)
        await self.proxy.leave()

    async def leave_raft(self, *, may_wait: bool) -> None:
        """Remove this node's manager from Raft. ManagerError says why that is impossible.

        The removal stops our manager, perhaps before the answer has passed through it. With `may_wait`, the node's
        demotion takes the place of the answer.
        """
        if not self.identity.node.is_manager:
            return
        async with self._open_to_own_manager() as channel:
            request = RaftLeaveRequest(node_id=self.identity.node.node_id)
            try:
                await RaftMembershipStub(channel).Leave(request, timeout=LEAVE_RAFT_S)
            except grpc.aio.AioRpcError as error:
                if may_wait and error.code() != grpc.StatusCode.FAILED_PRECONDITION:
                    await self._certificates.await_demotion(NEW_ROLE_S)
                    if self._is_dismissing:
                        await self._certificates.await_demotion(STOP_GRACE_S + NEW_ROLE_S)
                if self.identity.node.is_manager:
                    raise ManagerError(error.details() or error.code().name) from error

    async def wait_for_manager(self) -> None:
        """Wait until this node's manager, if it has one, accepts commands; at most MANAGER_START_S."""
        if not self.identity.node.is_manager:
            return
        try:
            async with asyncio.timeout(MANAGER_START_S), self._open_to_own_manager() as channel:
                while self.identity.node.is_manager and not await _becomes_ready(channel):
                    pass  # a former manager of a restored cluster becomes a worker instead
        except TimeoutError:
            log.warning("the manager does not accept commands yet", state=self.manager_state)

    def _open_to_own_manager(self) -> grpc.aio.Channel:
        return grpc.aio.insecure_channel(f"unix:{self._config.manager_socket}", _FAST_RETRY)

    async def unlock_manager(self, unlock_key: str) -> None:
        """Unlock this node's manager as soon as it listens; no error when it turns out not to be locked.

        Having a session does not prove that this node's own manager works: another one may lead.
        ManagerError: the manager does not start, or the key is wrong.
        """
        # Imported here, not above: the managers' whole API takes 3 MB, and few workers ever call it.
        from swarm_api.control_pb2 import UnlockRequest
        from swarm_api.control_pb2_grpc import ControlStub

        try:
            async with asyncio.timeout(MANAGER_START_S), self._open_to_own_manager() as channel:
                await ControlStub(channel).Unlock(UnlockRequest(unlock_key=unlock_key), wait_for_ready=True)
        except TimeoutError:
            raise ManagerError(
                f"The manager does not start within {MANAGER_START_S:.0f} s ({self.manager_state})."
            ) from None
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.FAILED_PRECONDITION or self.manager_is_locked:
                raise ManagerError(error.details() or error.code().name) from error

    async def leave_locally(self, timeout_s: float) -> bool:
        """Do `leave_tasks` in place of `run`, so without a manager or a session."""
        async with asyncio.TaskGroup() as group:
            agent = group.create_task(self.agent.run(), name="agent")
            drained = await self.leave_tasks(timeout_s)
            agent.cancel()
        return drained

    async def leave_tasks(self, timeout_s: float) -> bool:
        """Stop and remove all tasks, report that to the leader, and remove the networks; False: some tasks are left."""
        self._log_keeper.close()  # the kept logs go with the node
        self._access_log.close()
        await self._floating.leave()
        await self.proxy.leave()
        drained = await self.agent.drain(timeout_s)
        await self.session.report_leaving(LAST_REPORTS_S)
        if self._session_task:
            self._session_task.cancel()
        await self.agent.leave_networks()
        return drained


async def _becomes_ready(channel: grpc.aio.Channel) -> bool:
    """Return whether the channel connects within a moment."""
    try:
        await asyncio.wait_for(channel.channel_ready(), _READY_POLL_S)
    except TimeoutError:
        return False
    return True
