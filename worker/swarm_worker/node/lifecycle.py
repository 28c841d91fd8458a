"""What this machine is, nothing yet or a node, and how it becomes the one or the other."""

import asyncio
import contextlib
import socket
from collections.abc import Callable
from datetime import datetime
from functools import partial
from math import inf

import grpc
import structlog
from google.protobuf.timestamp_pb2 import Timestamp
from swarm_api._kept_data import is_kept, why_kept
from swarm_api._machine_copies import about_this_copy
from swarm_api.addresses import split_address
from swarm_api.node_file import NodeFile
from swarm_api.node_pb2 import (
    InitRequest,
    InitResponse,
    JoinRequest,
    JoinResponse,
    OverlayEncryption,
    RecoverRequest,
    RecoverResponse,
    RejoinRequest,
    RejoinResponse,
    RestoreRequest,
    RestoreResponse,
    StatusResponse,
)
from swarm_api.runtime._restarts import keep_running, recent_failures
from swarm_api.types_pb2 import NodeRole

from swarm_worker.config import Config
from swarm_worker.core.assignments import AssignmentSet
from swarm_worker.errors import ManagerError, NodeStateError, StateError, WorkerError
from swarm_worker.manager_link.contact import CONTACT_FILE, last_contact_s
from swarm_worker.net.encryption.support import missing_support
from swarm_worker.node import address_watch, join, last_machine, manager_command, preflight, rejoin
from swarm_worker.node.address_watch import AddressState, AddressWatch, address_towards, has_its_address
from swarm_worker.node.addresses import complete, complete_addresses, is_on_this_machine
from swarm_worker.node.hardware import Hardware, read_hardware
from swarm_worker.node.identity import NodeIdentity
from swarm_worker.node.machine_copy import MachineCopy, can_ask_original, original_answers
from swarm_worker.node.quorum_check import has_leader, refuse_if_quorum
from swarm_worker.node.services import EngineFactory, NodeServices
from swarm_worker.node.storage import NodeStore
from swarm_worker.proxy.service import Proxy
from swarm_worker.tasks.files import TaskFiles

LEAD_S = 60.0  # for the first manager to lead: a busy machine loads Python's modules for long
CONNECT_S = 5.0  # how long the response to `join` waits for the node to be connected
DRAIN_S = 60.0  # for all containers of a node that leaves
POLL_INTERVAL_S = 1.0  # of this machine's address

log = structlog.get_logger(__name__)


class NodeLifecycle:
    """Turns this machine into a node and back, and runs the node's services in between."""

    def __init__(
        self,
        config: Config,
        engine: EngineFactory,
        refuse_unfit: preflight.RefuseUnfit,
        refuse_unprivileged: Callable[[], None] = lambda: None,
        hardware: Callable[[], Hardware] = read_hardware,
    ) -> None:
        self._hardware = hardware()
        self._refuse_unprivileged = refuse_unprivileged
        self._refuse_unfit = refuse_unfit
        self._config = config
        self._engine = engine
        self._store = NodeStore(config.state_dir)
        self._changing = asyncio.Lock()
        self.services: NodeServices | None = None
        self._running: asyncio.Task[None] | None = None
        self._damage = ""  # why the identity on disk cannot be used
        self._waiting: NodeIdentity | None = None  # until this machine has its address
        self._doubt_ends_s = inf  # a node that waits on other hardware is a copy from then on
        self._copy: MachineCopy | None = None  # runs in place of the services

    def start(self, *, may_wait: bool = False, is_redirected: bool = False) -> None:
        """Run the node's services, if this machine is a node. `status` tells what is wrong with its identity.

        With `may_wait`, a node whose address this machine does not have (yet) is left to `follow_address`, unless
        it may have to stop tasks before that wait is over. `NodeIdentity` explains `is_redirected`.
        """
        self._damage = ""
        try:
            identity = NodeIdentity.load(self._store)
            original_address = self._store.load_original_address()
        except StateError as error:
            self._damage = str(error)
            log.error("this node cannot work", reason=self._damage)  # noqa: TRY400 - no traceback for people
            return
        if identity is None:
            log.info("not part of a cluster: waiting for 'swarm-cli init' or 'swarm-cli join'")
        elif original_address:
            self._start_copy(identity, original_address)
        elif self._is_on_another_machine():
            self._waiting, self._doubt_ends_s = identity, asyncio.get_running_loop().time() + address_watch.GRACE_S
            log.warning(
                "this is other hardware, and it lacks the node's address", address=identity.node.advertise_address
            )
        elif may_wait and self._must_wait(identity.node):
            self._waiting = identity
            log.warning("waiting for this machine to have its address", address=identity.node.advertise_address)
        else:
            identity.is_redirected = is_redirected
            self._start_services(identity)

    async def stop(self) -> None:
        """Stop the services and the manager. Containers keep running."""
        self._waiting = self._copy = None
        task, services, self._running, self.services = self._running, self.services, None, None
        if services:
            await services.stop_manager()
        if task:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
        if services:
            await asyncio.to_thread(services.identity.close)

    def status(self) -> StatusResponse:
        """What this machine is and does at the moment."""
        if self.services is not None:
            return _status_of(self.services)
        if self._copy is not None:
            status = _status_without_services(self._copy.identity, self._copy.explanation)
            status.is_copy = True
            return status
        if self._waiting and self._is_on_another_machine():
            return _status_on_another_machine(self._waiting)
        return _status_while_waiting(self._waiting) if self._waiting else StatusResponse(last_error=self._damage)

    # ----------------------------------------------------------------------------------------- becoming a node

    async def init(self, request: InitRequest) -> InitResponse:
        """Make a new cluster with this machine as its first manager."""
        async with self._changing:
            self._refuse_if_node()
            await asyncio.to_thread(self._refuse_unprivileged)
            await asyncio.to_thread(complete_addresses, request)
            request.overlay_encryption = await asyncio.to_thread(_decided, request.overlay_encryption)
            warnings = await asyncio.to_thread(
                self._refuse_unfit, preflight.first_manager(self._config, request), request.ignored_checks
            )
            failure = "The cluster could not be made"
            made = await manager_command.run(self._config, "init", request, InitResponse, failure)
            made.warnings.extend(warnings)
            self.start()
            await self._wait_until_serving()
            return made

    async def restore(self, request: RestoreRequest) -> RestoreResponse:
        """Make a cluster of one manager, this machine as a new node, from a backup."""
        async with self._changing:
            self._refuse_if_node()
            await asyncio.to_thread(self._refuse_unprivileged)
            await asyncio.to_thread(complete_addresses, request)
            failure = "The cluster could not be restored"
            made = await manager_command.run(self._config, "restore", request, RestoreResponse, failure)
            self.start()
            await self._wait_until_serving()
            return made

    async def join(self, request: JoinRequest) -> JoinResponse:
        """Become a node of the cluster the token is for."""
        async with self._changing:
            self._refuse_if_node()
            await asyncio.to_thread(self._refuse_unprivileged)
            self._store.refuse_manager_data()
            managers = [complete(address, "manager address") for address in request.remote_addresses]
            await asyncio.to_thread(complete_addresses, request, managers[0] if managers else "")
            warnings: list[str] = []

            async def check(channel: grpc.aio.Channel) -> None:
                nonlocal warnings
                machine = await preflight.joiner(self._config, request, channel)
                warnings = await asyncio.to_thread(self._refuse_unfit, machine, request.ignored_checks)

            issued = await join.join(request.token, managers, socket.gethostname(), request.availability, check)
            node = issued.node_file(request.advertise_address, request.listen_address, request.data_path_address)
            await asyncio.to_thread(self._store.save_new_node, issued.credentials, node)
            self.start()
            await self._wait_until_usable()
            answer = issued.answer
            return JoinResponse(
                node_id=answer.node_id, cluster_id=answer.cluster_id, role=answer.role, warnings=warnings
            )

    def _refuse_if_node(self) -> None:
        if self.services is not None or self._store.load_node() is not None:
            raise NodeStateError("This machine is a node already: run 'swarm-cli leave' first, then try again.")

    async def _wait_until_serving(self) -> None:
        await self._wait_until_connected(LEAD_S)
        services = self.services
        if services and not services.session.connected.is_set():
            words = services.supervisor.last_words() if services.supervisor else services.session.last_error
            raise ManagerError(
                f"The cluster was made, but its manager does not lead after {LEAD_S:.0f} s ({words}). 'swarm-cli info' "
                f"shows when it does; if it never does, see {self._config.manager_log_file}."
            )

    async def _wait_until_usable(self) -> None:
        """The user's next command needs this node's own manager, and the session may be with another one."""
        await self._wait_until_connected(CONNECT_S)
        if self.services:
            await self.services.wait_for_manager()

    async def _wait_until_connected(self, timeout_s: float) -> None:
        if self.services:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self.services.session.connected.wait()

    # -------------------------------------------------------------------------------------------- coming back

    async def rejoin(self, request: RejoinRequest) -> RejoinResponse:
        """Take this node back into its cluster; see rejoin.py. A refusal leaves the node as it was."""
        async with self._changing:
            await self._rejoin(request)
            await self._unlock(request.unlock_key)
            await self._wait_until_usable()
            await self._refuse_if_copy()
            status = self.status()
            reason = status.manager_state if status.locked else status.last_error
            return RejoinResponse(
                node_id=status.node_id,
                role=status.role,
                connected=status.connected,
                waiting_for="" if status.connected else reason,
                certificate_ends=status.certificate_ends,
            )

    async def _rejoin(self, request: RejoinRequest) -> None:
        identity = NodeIdentity.load(self._store)
        if identity is None:
            raise NodeStateError("This machine is not part of a cluster: 'swarm-cli join' makes it a node.")
        if self.services is None and await original_answers(self._config, identity):
            raise NodeStateError(
                f"This machine is a copy of the manager at {identity.node.advertise_address}, which still answers: "
                "switch that machine off first, or run 'swarm-cli leave' here."
            )
        prepared = await rejoin.prepare(identity, request)
        is_redirected = False
        await self.stop()
        try:
            if request.from_own_data:
                failure = "No certificate could be made"
                await manager_command.run(self._config, "reissue", request, RejoinResponse, failure)
            if prepared.demoted_by and not await asyncio.to_thread(self._store.dismiss_manager, prepared.demoted_by):
                raise NodeStateError(f"This node cannot become a worker: {why_kept(self._config)}.")
            await asyncio.to_thread(prepared.save, self._store)
            self._store.unmark_as_copy()
            is_redirected = bool(request.remote_addresses) and not request.from_own_data
        finally:
            self.start(is_redirected=is_redirected)
        if request.from_own_data and self.services:
            self.services.renew_certificate()

    async def recover(self, request: RecoverRequest) -> RecoverResponse:
        """Make this node's manager the only one of the cluster, with all it holds. A refusal leaves it as it was."""
        async with self._changing:
            identity = NodeIdentity.load(self._store)
            if identity is None or not identity.node.is_manager:
                raise NodeStateError("This machine runs no manager: recover on one that does.")
            if expired := identity.expiry_error():  # the others would not tell us whether they have a quorum, either
                raise NodeStateError(f"{expired} Recover after that.")
            if not request.even_with_quorum:
                await refuse_if_quorum(identity)
            await self.stop()
            try:
                was_dismissed = is_kept(self._config)
                failure = "The cluster could not be recovered"
                made = await manager_command.run(self._config, "recover", request, RecoverResponse, failure)
                if was_dismissed:  # the others believe no later epoch of it, and would dismiss it again
                    self._store.save_node(identity.node.with_managers((identity.node.advertise_address,)))
                self._store.unmark_as_copy()
            finally:
                self.start()
            await self._unlock(request.unlock_key)
            await self._wait_until_serving()
            return made

    async def _unlock(self, unlock_key: str) -> None:
        """Unlock the manager that was just started, if a key was given."""
        if self.services and unlock_key:
            await self.services.unlock_manager(unlock_key)

    # ------------------------------------------------------------------------------------------------ leaving

    async def leave(self, *, force: bool) -> None:
        """Stop this node's containers and manager, remove its identity."""
        async with self._changing:
            await self._notice_original()
            moved = self._waiting if self._waiting and self._is_on_another_machine() else None
            copied = self._copy.identity if self._copy else moved
            if copied and not force:
                await self._refuse_if_last_state(copied)
            if moved:
                await self._become_copy(moved, _host_of(moved))
            if self._copy is not None:
                await self._leave_as_copy(self._copy)
                return
            self._stop_waiting()
            services = self.services
            if services is None:
                await self._forget(force=force)
                return
            try:
                await services.leave_raft(may_wait=not force)
            except ManagerError as error:
                if not force:
                    raise ManagerError(f"{error} Use --force to leave anyway.") from error
                log.warning("leaving by force", reason=str(error))
            drained = await services.leave_tasks(DRAIN_S)
            if not drained:
                log.warning("left with containers that could not be removed")
            await self.stop()
            await asyncio.to_thread(TaskFiles(self._config.run_dir).close)
            await asyncio.to_thread(self._store.forget_everything)

    async def _forget(self, *, force: bool) -> None:
        """Remove an identity that cannot be used."""
        try:
            node = self._store.load_node()
        except StateError:
            if not force:
                raise
            node = None
        if node is None and not force:
            raise NodeStateError("This machine is not part of a cluster.")
        await Proxy(self._config, AssignmentSet(), lambda _: None).leave()
        await asyncio.to_thread(TaskFiles(self._config.run_dir).close)
        await asyncio.to_thread(self._store.forget_everything)
        self._damage = ""

    # ------------------------------------------------------------------------------------------------- a copy

    async def _notice_original(self) -> None:
        """Become a copy if the node has turned out to be alive on another machine; see machine_copy.py."""
        if self.services and self.services.session.original_address:
            await self._become_copy(self.services.identity, self.services.session.original_address)
        elif (waiting := self._waiting) and await original_answers(self._config, waiting):
            await self._become_copy(waiting, _host_of(waiting))

    def _is_on_another_machine(self) -> bool:
        last = last_machine.load(self._store.last_machine_file)
        return last is not None and last.is_elsewhere(self._hardware)

    async def _doubt_machine(self, identity: NodeIdentity) -> None:
        """Become a copy if the node's address has not come, but another one has; see last_machine.py."""
        is_due = asyncio.get_running_loop().time() >= self._doubt_ends_s
        if is_due and last_machine.own_address(identity.node):
            await self._become_copy(identity, _host_of(identity))

    async def _refuse_if_copy(self) -> None:
        await self._notice_original()
        if self._copy is not None:
            raise NodeStateError(
                f"This machine is a copy of the node at {self._copy.original_address}, which is still connected: "
                "switch that machine off first, or run 'swarm-cli leave' here."
            )

    async def _refuse_if_last_state(self, identity: NodeIdentity) -> None:
        """Keep a manager's data on a copy while the cluster answers nowhere else: this may be its only disk."""
        if not identity.node.is_manager:
            return
        if await original_answers(self._config, identity) or await has_leader(identity):
            return
        raise NodeStateError(
            f"This machine has the data of the manager at {_host_of(identity)}, and the cluster answers nowhere else, "
            "so they may be all that is left of it: go on with them by 'swarm-cli rejoin --advertise-address ADDRESS', "
            "or delete them with 'swarm-cli leave --force'."
        )

    async def _become_copy(self, identity: NodeIdentity, original_address: str) -> None:
        await self.stop()
        try:
            await asyncio.to_thread(self._store.mark_as_copy, original_address)
        except OSError as error:
            log.warning("this machine cannot remember that it is a copy", reason=str(error))
        self._start_copy(identity, original_address)
        await Proxy(self._config, AssignmentSet(), lambda _: None).leave()

    def _start_copy(self, identity: NodeIdentity, original_address: str) -> None:
        self._copy = MachineCopy(identity, original_address)
        log.error("this node cannot work", reason=self._copy.explanation)
        runtime, _ = self._engine(self._config, identity.node)
        self._running = asyncio.create_task(keep_running("copied machine", partial(self._copy.run, runtime)))

    async def _leave_as_copy(self, copy: MachineCopy) -> None:
        """Clear this machine only: the node and its place in Raft are the original's."""
        await self.stop()
        services = NodeServices(self._config, self._store, copy.identity, self._engine)
        if not await services.leave_locally(DRAIN_S):
            log.warning("left with containers that could not be removed")
        await self._forget(force=True)
        await copy.report_leaving()

    # -------------------------------------------------------------------------------------------- its address

    async def follow_address(self) -> None:
        """Move this node to the address its machine has, unless it is a copy, until cancelled; see address_watch.py."""
        watch = AddressWatch(asyncio.get_running_loop().time)
        while True:
            async with self._changing:
                try:
                    await self._notice_original()
                    await self._check_address(watch)
                except (WorkerError, OSError) as error:
                    log.warning("this node cannot move to another address", reason=str(error))
            await asyncio.sleep(POLL_INTERVAL_S)

    async def _check_address(self, watch: AddressWatch) -> None:
        identity = self.services.identity if self.services else self._waiting
        if identity is None:
            return
        if self._waiting and self._is_on_another_machine():
            await self._doubt_machine(identity)
            return
        state = watch.poll(identity.node)
        if state is AddressState.PRESENT:
            self._stop_waiting()
        elif state is AddressState.MISSING:
            watch.restart()
            try:
                await self._move(identity)
            finally:
                self._stop_waiting()

    async def _move(self, identity: NodeIdentity) -> None:
        """Take the address this machine has; a WorkerError leaves the node at the address others know."""
        node = identity.node
        managers = node.other_managers
        address = await asyncio.to_thread(address_towards, node, managers)
        if address is None:
            raise NodeStateError(
                f"This machine does not have the address {node.advertise_address} any more, and no way to another "
                "manager: run 'swarm-cli rejoin --advertise-address NEW' when it has one."
            )
        await self._rejoin(RejoinRequest(advertise_address=address, remote_addresses=managers))
        log.warning("this machine's address changed", old=node.advertise_address, new=address)

    def _must_wait(self, node: NodeFile) -> bool:
        """Return whether the node lacks its address, or must first ask who answers at its forwarded one."""
        is_in_doubt = not has_its_address(node) or can_ask_original(self._config, node)
        return is_in_doubt and not self._may_have_tasks_to_stop()

    def _may_have_tasks_to_stop(self) -> bool:
        """Say whether a task that stops on a disconnect may run. Heartbeats are confirmed only for such tasks."""
        return last_contact_s(self._config.run_dir / CONTACT_FILE) > -inf

    def _stop_waiting(self) -> None:
        identity, self._waiting = self._waiting, None
        if identity is not None:
            self._start_services(identity)

    # ----------------------------------------------------------------------------------------------- services

    def _start_services(self, identity: NodeIdentity) -> None:
        address = identity.node.advertise_address
        if not is_on_this_machine(address):
            log.warning(
                "this machine does not have the address that others know it by; unless something else forwards it, run "
                "'swarm-cli rejoin --advertise-address NEW'",
                address=address,
            )
        last_machine.record(self._store.last_machine_file, identity.node, self._hardware)
        self.services = NodeServices(self._config, self._store, identity, self._engine)
        self._running = asyncio.get_running_loop().create_task(self._run(self.services))

    async def _run(self, first: NodeServices) -> None:
        """Run the services. If they fail as a whole, start new ones, which adopt the containers."""
        services, have_run = first, False

        async def run_services() -> None:
            nonlocal services, have_run
            if services is not self.services:
                return  # `stop` has begun
            if have_run:
                services = self.services = NodeServices(self._config, self._store, services.identity, self._engine)
            have_run = True
            await services.run()

        await keep_running("node's services", run_services)


def _decided(wanted: OverlayEncryption.ValueType) -> OverlayEncryption.ValueType:
    """Return ON, unless the admin has said OFF. Raises NodeStateError when this machine cannot encrypt."""
    if wanted == OverlayEncryption.OVERLAY_ENCRYPTION_OFF:
        return wanted
    if error := missing_support():
        raise NodeStateError(
            f"This machine cannot encrypt the traffic between nodes. {error} Or, if you trust everyone on the nodes' "
            "network, add --overlay-encryption off."
        )
    return OverlayEncryption.OVERLAY_ENCRYPTION_ON


def _status_of(services: NodeServices) -> StatusResponse:
    """The status of a node whose services run."""
    node = services.identity.node
    return StatusResponse(
        node_id=node.node_id,
        cluster_id=node.cluster_id,
        role=_role(node),
        connected=services.session.connected.is_set(),
        leader_address=services.session.leader,
        manager_state=services.manager_state,
        manager_problem=services.manager_problem or None,
        locked=services.manager_is_locked,
        engine_error=services.agent.description.engine_error,
        managers=node.managers,
        tasks=services.agent.task_count,
        last_error=services.identity.expiry_error() or services.session.last_error or _why_no_session(services),
        certificate_ends=_timestamp(services.identity.certificate_ends),
    )


def _why_no_session(services: NodeServices) -> str:
    """Name the parts that have failed, if the managers cannot."""
    if services.session.connected.is_set():
        return ""
    return "; ".join(f"its part '{part}' has failed ({error})" for part, error in sorted(recent_failures().items()))


def _host_of(identity: NodeIdentity) -> str:
    return split_address(identity.node.advertise_address)[0]


def _status_on_another_machine(identity: NodeIdentity) -> StatusResponse:
    status = _status_without_services(identity, about_this_copy(_host_of(identity)))
    status.is_copy = True
    return status


def _status_while_waiting(identity: NodeIdentity) -> StatusResponse:
    """The status of a node that waits for its machine to have its address."""
    here = _host_of(identity)
    return _status_without_services(
        identity,
        f"This machine does not have its address {here}: the node waits for it a little, then looks for its "
        "managers from the address that there is.",
    )


def _status_without_services(identity: NodeIdentity, reason: str) -> StatusResponse:
    node = identity.node
    return StatusResponse(
        node_id=node.node_id,
        cluster_id=node.cluster_id,
        role=_role(node),
        managers=node.managers,
        last_error=reason,
        certificate_ends=_timestamp(identity.certificate_ends),
    )


def _role(node: NodeFile) -> NodeRole.ValueType:
    return NodeRole.NODE_ROLE_MANAGER if node.is_manager else NodeRole.NODE_ROLE_WORKER


def _timestamp(moment: datetime) -> Timestamp:
    stamp = Timestamp()
    stamp.FromDatetime(moment)
    return stamp
