"""Makes HAProxy serve the node's assignments.

Files are written first, so that a restart or a reload at any moment finds the newest state.  The running process then
gets the same changes as commands.  Where there is no command for a change, or one fails, HAProxy is reloaded.
"""

import contextlib
import os
import resource
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace

import structlog
from swarm_api.dispatcher_pb2 import Assignment
from swarm_api.node_paths import NodePaths
from swarm_api.routing_pb2 import RoutingConfig

from swarm_worker.core.grouped_assignments import GroupedAssignments
from swarm_worker.core.proxy.build import blamed_keys, inputs_of, make_plan
from swarm_worker.core.proxy.changes import Command, commands_between, server_commands
from swarm_worker.core.proxy.plan import CONFIG_FILE, Machine, Plan
from swarm_worker.net.kernel.host import listening_ports
from swarm_worker.net.kernel.sysctl import has_ipv6
from swarm_worker.proxy.folder import ProxyFolder
from swarm_worker.proxy.leaving import Leftovers, sweep
from swarm_worker.proxy.process import LoadError, ProxyProcess
from swarm_worker.proxy.program import Program, find_program
from swarm_worker.proxy.sockets import ADMIN_SOCKET, ProxyError, ask
from swarm_worker.tasks.runtime import RefusedError

_MAX_SILENCE_S = 30.0  # after which HAProxy is replaced
_LOST_AFTER_S = 3.0  # until then, requests that are still connecting move to other tasks

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class Status:
    """The proxy after a call of `apply`."""

    pid: int | None = None
    is_healthy: bool = False  # it answers, and has both ports
    has_failed: bool = False  # it does not serve the latest assignments
    problem: str = ""
    busy_tasks: frozenset[str] = frozenset()  # they get no new requests, but still have some


class Driver:
    """The state of this node's HAProxy. Methods block, and run one at a time."""

    def __init__(self, paths: NodePaths, before_reload: Callable[[], object], bind_address: str = "") -> None:
        self._folder = ProxyFolder(paths.proxy_dir)
        self._admin_socket = paths.proxy_dir / ADMIN_SOCKET
        self._process = ProxyProcess(paths)
        self._before_reload = before_reload
        self._bind_address = bind_address
        self._lock = threading.Lock()
        self._program: Program | None = None
        self._running: Plan | None = None  # None: not known
        self._inputs: tuple[GroupedAssignments, Machine] | None = None  # of `_running`, if all of it was loaded
        self._assignments = GroupedAssignments()  # the latest, of all networks
        self._rejected: dict[str, Assignment] = {}  # what HAProxy refused is left out until it changes
        self._taken_ports: frozenset[int] = frozenset()
        self._leftovers = Leftovers()
        self._ended_at: dict[str, float] = {}  # by the id of a busy task
        self._answered_at = time.monotonic()

    @property
    def running(self) -> Plan | None:
        """What HAProxy has loaded, if that is known."""
        return self._running

    def apply(self, assignments: GroupedAssignments | None) -> Status:
        """Start, change or end HAProxy. With None, for assignments that are not known yet, only keep it running."""
        others = assignments.others if assignments else ()
        config = next((item.proxy.config for item in others if item.HasField("proxy")), None)
        with self._lock:
            failure = ""
            try:
                was_outdated = self._process.is_outdated()
                if assignments is None:
                    self._revive()
                elif config is None:
                    self._remove()
                else:
                    self._serve(assignments, config, is_outdated=was_outdated)
                if was_outdated and self._process.is_outdated():  # a change may have reloaded it
                    log.info("HAProxy or one of its libraries was updated")
                    self._reload_process()
            except (ProxyError, RefusedError) as error:
                failure = str(error)
            except OSError as error:
                failure = f"The proxy cannot be set up: {error}."
            except Exception:  # the node's tasks and networks must not depend on the proxy
                log.exception("the proxy failed unexpectedly")
                failure = "The proxy failed unexpectedly: see 'swarm-cli node logs'."
            return self._status(failure)

    def _revive(self) -> None:
        if not self._process.pid and (self._folder.path / CONFIG_FILE).exists():
            self._start(find_program())

    def _start(self, program: Program) -> None:
        self._process.start(program)
        self._answered_at = time.monotonic()

    def _remove(self) -> None:
        self._process.stop()
        self._folder.remove()
        self._running = self._inputs = None
        self._assignments = GroupedAssignments()
        self._rejected, self._taken_ports, self._leftovers = {}, frozenset(), Leftovers()

    def _serve(self, assignments: GroupedAssignments, config: RoutingConfig, *, is_outdated: bool) -> None:
        self._assignments = assignments
        if not self._process.pid:
            self._program = self._running = self._inputs = None
        elif is_outdated:
            with contextlib.suppress(ProxyError):  # the running one must get its tasks, whatever is installed
                self._program = find_program()  # another version may need other files
        self._program = self._program or find_program()
        machine = self._machine(self._program, config)
        inputs = inputs_of(assignments)
        if (inputs, machine) == self._inputs:
            return
        self._inputs, self._leftovers = None, replace(self._leftovers, exist=True)
        self._rejected = {item.key: item for item in inputs.others if self._rejected.get(item.key) == item}
        while plan := make_plan(inputs, machine, frozenset(self._rejected), self._running):
            try:
                self._load(plan, self._program)
                break
            except LoadError as error:
                blamed = set(blamed_keys(plan, error.output)) - self._rejected.keys()
                culprits = {item.key: item for item in inputs.others if item.key in blamed}
                if not culprits:
                    raise
                self._rejected |= culprits
        self._inputs = inputs, machine

    def _machine(self, program: Program, config: RoutingConfig) -> Machine:
        """Describe this machine. HAProxy would refuse all ports if one were taken, so such ports are left out."""
        in_use = listening_ports()
        self._taken_ports = frozenset(port for port in (config.http_port, config.https_port) if ("tcp", port) in in_use)
        return Machine(
            directory=str(self._folder.path),
            admin_socket=str(self._admin_socket),
            version=program.version,
            features=program.features - {"QUIC"} if ("udp", config.https_port) in in_use else program.features,
            ipv6=has_ipv6(),
            max_open_files=resource.getrlimit(resource.RLIMIT_NOFILE)[1],
            memory_bytes=os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"),
            cores=len(os.sched_getaffinity(0)),
            bind_address=self._bind_address,
            taken_ports=self._taken_ports,
        )

    def _load(self, plan: Plan, program: Program) -> None:
        is_loaded = self._folder.is_loaded(plan.files)
        self._folder.write(plan.files)
        running, self._running = self._running, None
        if not self._process.pid:
            self._start(program)
        elif not is_loaded:
            commands = commands_between(running, plan) if running else None
            if commands is None:
                self._reload(plan, running)
            elif not all(map(self._send, commands)):
                self._reload(plan, None)
        self._running = plan
        self._folder.mark_loaded()

    def _reload(self, plan: Plan, running: Plan | None) -> None:
        """Load the plan's files. If HAProxy refuses them, the routes that it has still get the plan's servers."""
        try:
            self._reload_process()
        except LoadError:
            if running and all(map(self._send, server_commands(running, plan))):
                self._running = replace(running, servers={name: plan.servers.get(name, {}) for name in running.servers})
            raise

    def _reload_process(self) -> None:
        """The master executes the installed program, and would end with all its processes if that is broken."""
        if self._process.is_outdated():
            try:
                find_program()
            except ProxyError as error:
                raise LoadError(str(error)) from error
        self._before_reload()
        self._process.reload()

    def _send(self, command: Command) -> bool:
        answer = ask(self._admin_socket, command.text)
        if not command.succeeded(answer):
            log.warning("the proxy refused a command", command=command.text.splitlines()[0], answer=answer.strip())
        return command.succeeded(answer)

    def _status(self, failure: str) -> Status:
        answers = False
        if self._process.pid:
            try:
                self._check()
                answers = True
            except ProxyError as error:
                failure = failure or str(error)
        else:
            self._leftovers = Leftovers()
        taken = [
            f"Another program listens on port {port}: stop it, or choose other ports or nodes with "
            "'swarm-cli route config'."
            for port in sorted(self._taken_ports)
        ]
        left_out = sorted(self._running.problems.values()) if self._running else []
        problem = " ".join([failure, *taken, *(f"{text[0].upper()}{text[1:]}." for text in left_out)]).strip()
        return Status(self._process.pid, answers and not taken, bool(failure), problem, self._leftovers.busy_tasks)

    def _check(self) -> None:
        """Raise ProxyError unless HAProxy answers. One that hangs is ended, so that the next call starts another."""
        try:
            ask(self._admin_socket, "show version")
        except ProxyError:
            if time.monotonic() - self._answered_at > _MAX_SILENCE_S:
                self._process.stop()
            raise
        self._answered_at = time.monotonic()
        with contextlib.suppress(OSError):
            self._process.trim_log()
        if self._running and self._leftovers.exist:
            self._leftovers = sweep(self._process, self._running.servers, self._lost_tasks())

    def _lost_tasks(self) -> set[str]:
        """Return the tasks that still have requests although they ended a while ago."""
        if self._inputs is None:
            return set()
        now, busy = time.monotonic(), self._leftovers.busy_tasks
        ended = busy - {endpoint.task_id for endpoint in self._assignments.endpoints_of(busy)}
        self._ended_at = {task_id: self._ended_at.get(task_id, now) for task_id in ended}
        return {task_id for task_id, ended_at in self._ended_at.items() if now - ended_at > _LOST_AFTER_S}
